// Package client is the library for applications that use the locks of lock_gulmd. All its names are for them, and these comments
// are their reference.
//
// Most programs need only these names:
//
//   - [RunLocked] runs a function under a lock, and [Command] starts a process within it. [WithSlots] lets several run at a time.
//   - [Lead] holds an election. The leader tells its address with [WithAnnounce], and others follow it with [WatchLeader].
//   - [Dial] logs in with a [Config], [Node.Join] joins a lockspace, and [Node.Logout] releases everything.
//   - [Lockspace.Lock] waits for a lock, in [EX] to write or [PR] to read. [Lockspace.TryLock] fails with [ErrTryFailed] instead.
//   - [Lock.Valid] and [Lock.Context] say whether it is still held, [Lock.Token] is its fencing token, and [Lock.Unlock] releases it.
//
// On a machine where the node daemon gulm_noded runs, a program needs no settings. A job under a lock is one
// call:
//
//	err := client.RunLocked(ctx, "backup", func(ctx context.Context) error {
//		return client.Command(ctx, "/usr/local/bin/backup").Run()
//	})
//
// For more than one lock at a time, use Dial, and end with Logout: Node.Close acts like a crash, and releases
// nothing. Nodes, lockspaces and locks survive lost connections
// and changes of the master. All methods may be called from several goroutines at once. The examples show
// the common uses.
//
// Further calls take byte ranges ([Lockspace.RangeLock]), keep a value with a lock ([Lock.SetValue]), request locks without
// waiting in a goroutine ([Lockspace.StartLock]), assign and recover journals ([Lockspace.Mount]), follow the nodes of the
// cluster ([Node.WatchNodes]), and serve programs that were written for GULM ([Lockspace.Gulm]).
//
// # The end of a program
//
// If a program ends in any way without Logout, the node daemon ends its session, and its locks are released at
// once. Config.OnEnd chooses otherwise. A stopped program keeps its locks. So do the child processes that
// were prepared with Node.Inherit or Command, until they have ended.
//
// A program without the node daemon logs in with the certificate of its machine: see Config.Cluster and
// TLSFiles. The lock servers cannot tell its end from that of the machine, so they fence the machine if it
// ends without Logout, unless it is in no lockspace, or another program of the same user logs in on the machine
// or is logged in there: that one says that the first has ended. Mounts always need the fence. A Logout that fails
// counts as none: to end during an outage of the lock servers without a fence, give it a context without a deadline.
//
// # What a holder must do
//
// A lock protects something only while the servers know that the machine of its holder is alive. The library
// keeps a deadline for that, which passes before the servers may expire the node:
//
//	EventJeopardy  no heartbeat acknowledged lately: start nothing new
//	EventLost      the locks are lost: stop writing to what they protect. Node.Lost
//	               is closed and the context of every lock has ended
//	EventSafe      a master has answered, and every lock is still held; get new contexts
//	EventExpired   the session has ended for good; log in again with Dial
//
// If the lock servers lose log entries that any process of this machine has seen, the session ends with
// EventExpired, and the machine is fenced.
//
// Call Lock.Valid right before every write. It also notices that the process was stopped for too long,
// when no event could be sent. Requests that wait do not fail in jeopardy or when the locks are lost:
// they are sent again when a master answers. Each is applied once and keeps its place in the queue.
//
// Grants, the callbacks OnGiveBack, OnBlocking and OnRecover, and the function of RunLocked are delayed while the locks are lost, and no
// Command starts. If the session ends meanwhile, the callbacks are dropped, the grants become errors, and RunLocked starts a new session.
// OnResult is still called for a failure or an unlock, unless that follows a delayed result.
//
// A conversion that fails may cost the lock its former mode. Lock.Valid and Lock.Context then report [ErrDemoted].
//
// # Deadlocks
//
// The lock servers cannot know which goroutine will release a lock, so a request waits until its context ends if its own
// goroutine holds the lock, or if two blocking callbacks each request the lock that the other is to release. Give the held
// lock and the request the same WithOwner, and one request of such a cycle fails with ErrDeadlock.
//
// # Locks that stay
//
// With JoinOptions.Cache a lock stays on the node after Unlock until others want it. Lock takes it again
// without a message, and callers of one process pass it on between them.
//
// # Names
//
// Names of resources are strings of 1 to 255 arbitrary bytes, names of lockspaces of 1 to 64 bytes.
// Names that contain "\x00gulm " are reserved for slots and announcements.
package client
