package state

import (
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
)

// Command is one entry of the log: one of the types of this file.
type Command interface{ command() }

// BeginTerm is the first command of a new master.
type BeginTerm struct {
	Term   uint64
	Server string
	Limits Limits
	// Await is how long, milliseconds, nodes have to come back if this master found that the
	// whole cluster has started; 0 if it has not.
	Await int64
	// Expiry is the expiry time of the term in milliseconds, to which it raises that of live sessions. It is 0 below level 5.
	Expiry int64
	// Booted: the whole cluster has booted since the term before; see ClusterBoot. It is false below level 6.
	Booted bool
}

// Fields lists the command.
func (b *BeginTerm) Fields(c *record.Coder) {
	record.Uint(c, 1, &b.Term)
	record.String(c, 2, &b.Server)
	record.Nested(c, 3, &b.Limits)
	record.Int(c, 4, &b.Await)
	c.Since(liveExpiryLevel)
	record.Int(c, 5, &b.Expiry)
	c.Since(bootLevel)
	record.Bool(c, 6, &b.Booted)
}

// ContinueRelease releases the next of the locks that wait for nothing any more; see Result.Releasing.
type ContinueRelease struct{}

// Fields lists nothing.
func (ContinueRelease) Fields(*record.Coder) {}

// Batch carries the requests of many sessions.
type Batch struct{ Groups []Group }

// Fields lists the command.
func (b *Batch) Fields(c *record.Coder) { record.List(c, 1, &b.Groups) }

// Group is what one session sent: requests in order of Seq, and the confirmation
// that all replies up to Confirmed have arrived.
type Group struct {
	Session   uint64
	Confirmed uint64
	Requests  []Request
}

// Fields lists the group.
func (g *Group) Fields(c *record.Coder) {
	record.Uint(c, 1, &g.Session)
	record.Uint(c, 2, &g.Confirmed)
	record.List(c, 3, &g.Requests)
}

// Login starts a session.
type Login struct {
	member.LoginRequest
	// Configuration is the version that was found to have the node.
	Configuration uint64
	// TakesOver: another process goes on with the session, and does not know the requests of the former one.
	TakesOver bool
	// BarsLogin: an earlier attempt of this program may still be on its way, and must start no session if this one finds no room.
	BarsLogin bool
	// MayPredateFence: the request may have been sent before the node's fence, so it does not show that the machine has survived that.
	MayPredateFence bool
	// First are the first requests of a new session: a join, and perhaps a request in that lockspace. Their Seq and Lockspace are implied.
	First []Request
}

// Fields lists the command.
func (l *Login) Fields(c *record.Coder) {
	l.LoginRequest.Fields(c)
	record.Uint(c, 30, &l.Configuration)
	record.Bool(c, 31, &l.TakesOver)
	c.Since(6)
	record.Bool(c, 32, &l.BarsLogin)
	record.Bool(c, 47, &l.MayPredateFence)
	c.Since(FirstLevel)
	record.List(c, 48, &l.First)
}

// Logout ends a session; its locks are released.
type Logout struct {
	Session uint64
	// Shutdown: the session is that of a node daemon whose machine shuts down. Programs of it that
	// did not want their locks to be released leave them behind.
	Shutdown bool
	// Ended: the program has ended without a logout, so that Program.OnEnd counts.
	Ended bool
	// HoldUntil is the Clock until which the locks of a finished job are retained, 0 for no minimum hold.
	HoldUntil int64
	// Clock is as in ClockAdvanced, and set with HoldUntil.
	Clock int64
	// BarsLogin: a login of this program may still be on its way; see member.Registry.BarLogin.
	BarsLogin bool
	// StaysArmed: the process has stopped feeding its watchdog, and does not disarm it.
	StaysArmed bool
	// Run becomes the last run of the session's job.
	Run RunEnd
}

// Fields lists the command.
func (l *Logout) Fields(c *record.Coder) {
	record.Uint(c, 1, &l.Session)
	record.Bool(c, 2, &l.Shutdown)
	record.Bool(c, 3, &l.Ended)
	c.Since(3)
	record.Int(c, 4, &l.HoldUntil)
	record.Int(c, 5, &l.Clock)
	c.Since(5)
	record.Bool(c, 6, &l.BarsLogin)
	c.Since(6)
	record.Bool(c, 10, &l.StaysArmed)
	c.Since(LastRunLevel)
	record.Nested(c, 20, &l.Run)
}

// Expire declares that a node has failed: its locks are retained and its fence is wanted.
type Expire struct {
	Term uint64
	// NodeID names the incarnation. While a doubt is open, 0 is one that the servers may have
	// forgotten: the node is not logged in.
	member.NodeID
	// Session is the one that was silent; 0 for the whole node.
	Session uint64
	// Seen is the log index of the newest sign of life, of the session or of the
	// node, that the master knew of.
	Seen uint64
	// Silent is for how long the node was silent, milliseconds, for display.
	Silent int64
	Reason string
	// Operator is who asked for it; empty if the master found the node silent,
	// which is refused while fencing is paused.
	Operator string
	// Heard is at which State.Clock the node gave its last sign of life. Its leases count from
	// then.
	Heard int64
	// Alive: the node sends heartbeats, and learns only from this that its locks are lost.
	Alive bool
	// Unknown: the node may hold something that the servers have lost, so a watchdog that is fed while it
	// is idle proves nothing.
	Unknown bool
	// Revocable: all sessions of the node were silent, and it has nothing but leases, or nothing at all. See NodeReturn.
	Revocable bool
	// Number is for a node that the state does not know yet.
	Number member.Numbering
}

// Fields lists the command.
func (e *Expire) Fields(c *record.Coder) {
	record.Uint(c, 1, &e.Term)
	record.Nested(c, 2, &e.NodeID)
	record.Uint(c, 3, &e.Session)
	record.Uint(c, 4, &e.Seen)
	record.Int(c, 5, &e.Silent)
	record.String(c, 6, &e.Reason)
	record.String(c, 7, &e.Operator)
	record.Int(c, 8, &e.Heard)
	record.Bool(c, 9, &e.Alive)
	c.Since(2)
	record.Bool(c, 10, &e.Unknown)
	c.Since(4)
	record.Bool(c, 11, &e.Revocable)
	c.Since(5)
	record.Nested(c, 12, &e.Number)
}

// FenceBegin notes the intent to run the fence methods of an expired node from
// the first. An agent may be started only after it is committed.
type FenceBegin struct {
	Term uint64
	member.NodeID
}

// Fields lists the command.
func (f *FenceBegin) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.Nested(c, 2, &f.NodeID)
}

// FenceAttempted records one run of an agent.
type FenceAttempted struct {
	Term uint64
	member.NodeID
	member.Attempt
}

// Fields lists the command.
func (f *FenceAttempted) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.Nested(c, 2, &f.NodeID)
	record.Nested(c, 3, &f.Attempt)
}

// FenceReported corrects an attempt whose end was not recorded in time: the master that began it
// had lost its term, or the fence was over. Attempt.Start is that of the FenceStarted.
type FenceReported struct {
	Term uint64
	member.NodeID
	member.Attempt
}

// Fields lists the command.
func (f *FenceReported) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.Nested(c, 2, &f.NodeID)
	record.Nested(c, 3, &f.Attempt)
}

// FenceSucceeded reports that the fence of a failed node has succeeded: locks that waited for
// it are released.
type FenceSucceeded struct {
	Term uint64
	member.NodeID
	// By is "method/device".
	By string
	// Power: the fence cut the machine's power.
	Power bool
	// StayOff are the methods whose power-on is cancelled. It needs level 2.
	StayOff Boxed[string]
}

// Fields lists the command.
func (f *FenceSucceeded) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.Nested(c, 2, &f.NodeID)
	record.String(c, 3, &f.By)
	record.Bool(c, 4, &f.Power)
	c.Since(2)
	f.StayOff.code(func(list *[]string) { record.Strings(c, 5, list) })
}

// FenceAcknowledged reports that an operator has acknowledged that a failed node is gone.
type FenceAcknowledged struct {
	Term uint64
	member.NodeID
	Operator string
}

// Fields lists the command.
func (f *FenceAcknowledged) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.Nested(c, 2, &f.NodeID)
	record.String(c, 3, &f.Operator)
}

// FenceStarted notes that an agent that may cut an expired node off is about to
// be started. It may be started only after this is committed.
type FenceStarted struct {
	Term uint64
	member.NodeID
	Method, Device, Agent string
	// Start is unix milliseconds.
	Start int64
	// PowerOn are the feeds that are owed from now on. It needs level 2.
	PowerOn Boxed[member.Feed]
}

// Fields lists the command.
func (f *FenceStarted) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.Nested(c, 2, &f.NodeID)
	record.String(c, 3, &f.Method)
	record.String(c, 4, &f.Device)
	record.String(c, 5, &f.Agent)
	record.Int(c, 6, &f.Start)
	c.Since(2)
	f.PowerOn.code(func(list *[]member.Feed) { record.List(c, 7, list) })
}

// FenceSeen notes what fence devices said of a node's power.
type FenceSeen struct {
	Term uint64
	Node string
	// Alive is the incarnation that gave a sign of life after they were asked, 0
	// for none.
	Alive   uint64
	Outlets []member.Outlet
}

// Fields lists the command.
func (f *FenceSeen) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.String(c, 2, &f.Node)
	record.Uint(c, 3, &f.Alive)
	record.List(c, 4, &f.Outlets)
}

// FenceReleased lets a fenced node that is held log in again.
type FenceReleased struct {
	Term uint64
	member.NodeID
}

// Fields lists the command.
func (f *FenceReleased) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.Nested(c, 2, &f.NodeID)
}

// FenceManual notes a fence that an operator ran by hand.
type FenceManual struct {
	Node string
	member.ManualFence
	// PowerOn are the feeds that it has left off, NotBefore is as in member.PowerOn, and StayOff as in
	// FenceSucceeded. They need level 2.
	PowerOn   []member.Feed
	NotBefore int64
	StayOff   []string
}

// Fields lists the command.
func (f *FenceManual) Fields(c *record.Coder) {
	record.String(c, 1, &f.Node)
	record.Nested(c, 2, &f.ManualFence)
	c.Since(2)
	record.List(c, 3, &f.PowerOn)
	record.Int(c, 4, &f.NotBefore)
	record.Strings(c, 5, &f.StayOff)
}

// Check carries the digest that the master had after an index, for the replicas
// to compare. The state itself ignores it.
type Check struct{ Index, Digest uint64 }

// Fields lists the command.
func (k *Check) Fields(c *record.Coder) {
	record.Uint(c, 1, &k.Index)
	record.Uint(c, 2, &k.Digest)
}

// ServerLeft notes that a lock server logged out cleanly.
type ServerLeft struct{ Server string }

// Fields lists the command.
func (l *ServerLeft) Fields(c *record.Coder) { record.String(c, 1, &l.Server) }

// ServerEntered notes that a lock server has started. With a boot id it is judged
// from now on like a node; without one it is not.
type ServerEntered struct {
	Server string
	BootID string
	// Replaces, Flags, Hardware and Number as in member.LoginRequest.
	Replaces uint64
	Flags    member.SessionFlags
	Hardware string
	Number   member.Numbering
	// Follows: the server has answered to the log of the present term, so that what it did
	// as an earlier master is over.
	Follows bool
	// MayPredateFence as in Login.
	MayPredateFence bool
}

// Login returns the login of the server's session.
func (e *ServerEntered) Login() member.LoginRequest {
	return member.LoginRequest{
		Node: e.Server, BootID: e.BootID, LoginID: member.ServerLogin(), Process: "lock_gulmd", Flags: e.Flags | member.Server,
		Replaces: e.Replaces, Hardware: e.Hardware, Number: e.Number,
	}
}

// Fields lists the command.
func (e *ServerEntered) Fields(c *record.Coder) {
	record.String(c, 1, &e.Server)
	record.String(c, 2, &e.BootID)
	record.Uint(c, 3, &e.Replaces)
	record.Uint(c, 4, &e.Flags)
	record.Bool(c, 5, &e.Follows)
	record.String(c, 6, &e.Hardware)
	record.Nested(c, 7, &e.Number)
	c.Since(6)
	record.Bool(c, 8, &e.MayPredateFence)
}

func (BeginTerm) command()         {}
func (*Batch) command()            {}
func (Login) command()             {}
func (Logout) command()            {}
func (Expire) command()            {}
func (FenceBegin) command()        {}
func (FenceAttempted) command()    {}
func (FenceSucceeded) command()    {}
func (FenceAcknowledged) command() {}
func (Check) command()             {}
func (ContinueRelease) command()   {}
func (ServerLeft) command()        {}
func (ServerEntered) command()     {}
func (Deny) command()              {}
func (FenceStarted) command()      {}
func (FenceSeen) command()         {}
func (FenceReleased) command()     {}
func (FenceManual) command()       {}
func (FenceReported) command()     {}

// Op is what a request asks for. The numbers stand in the log.
type Op uint8

// The operations, as in gulm.v1.Op.
const (
	OpLock Op = iota + 1
	OpConvert
	OpUnlock
	OpCancel
	OpJoin
	OpLeave
	OpPurge
	OpRangeLock
	OpRangeUnlock
	OpRangeTest
	OpRangeClose
	OpInUse
)

// The operations on mounts and journals.
const (
	OpMount Op = iota + 24
	OpMounted
	OpRecovered
	OpUnmount
	OpWithdraw
)

// The operations on what others hold or left.
const (
	OpQuery Op = iota + 16
	OpDrop
)

// The operations on views.
const (
	OpEnterView Op = iota + 32
	OpConfirmView
	OpLeaveView
)

// OpAdmit reserves room for so many reports as Request.Owner says; see lock.Table.Admit.
const OpAdmit Op = 40

// Request is one request of a session.
type Request struct {
	Seq       uint64
	Op        Op
	Lock      lock.ID
	Lockspace uint32
	// Name is not kept by Apply.
	Name []byte
	Mode lock.Mode
	// Flags are the lock engine's, or those below for OpJoin and OpLeave.
	Flags  lock.Flags
	Policy retained.Policy
	// Lease is for OpJoin, milliseconds; see lock.JoinRequest.
	Lease uint32
	// Value is written by OpConvert and OpUnlock; not kept by Apply.
	Value []byte
	// ValueLen is for OpJoin.
	ValueLen uint8
	// Journals is how many the file system has, for OpMount; JID is the journal
	// of OpRecovered, whose Value says why it failed.
	Journals, JID uint32
	// WaitOptions are for OpLock and OpConvert, the Owner also for OpQuery. For OpAdmit, Owner is the number of reports.
	lock.WaitOptions
	// Node is for OpDrop; not kept by Apply.
	Node []byte
	// Range is for the operations on byte ranges.
	Range Range
	// View and Phase are what OpConfirmView confirms; JID is the session's journal then.
	View  uint64
	Phase view.Phase
	// Announces is for OpLock: the session states that it announces the value Announced, or none if that is empty. Both need
	// level 6. Announced is not kept by Apply.
	Announces bool
	Announced []byte
}

// Fields lists the request. Those that most requests have come first: the numbers up to
// 15 take one byte less.
func (r *Request) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Seq)
	record.Uint(c, 2, &r.Op)
	record.Uint(c, 3, &r.Lock)
	record.Uint(c, 4, &r.Lockspace)
	record.Bytes(c, 5, &r.Name)
	record.Uint(c, 6, &r.Mode)
	record.Uint(c, 7, &r.Flags)
	record.Bytes(c, 8, &r.Value)
	record.Uint(c, 9, &r.Owner)
	record.Uint(c, 10, &r.Timeout)
	record.Nested(c, 11, &r.Range)
	record.Bytes(c, 12, &r.Node)
	record.Uint(c, 13, &r.Policy)
	record.Uint(c, 14, &r.Lease)
	record.Uint(c, 15, &r.ValueLen)
	record.Uint(c, 16, &r.Journals)
	record.Uint(c, 17, &r.JID)
	record.Uint(c, 18, &r.View)
	record.Uint(c, 19, &r.Phase)
	c.Since(member.AnnounceLevel)
	record.Bool(c, 20, &r.Announces)
	record.Bytes(c, 21, &r.Announced)
}

// Range is what requests for byte ranges have beside others; Lock names the
// request, Name the file, and Mode is PR to read, EX to write.
type Range struct {
	Owner      uint64
	Start, End uint64
	// After and Skip are for OpRangeTest; see lock.RangeRequest. After needs level 6.
	After byterange.Position
	Skip  uint64
}

// Fields lists the range.
func (r *Range) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Owner)
	record.Uint(c, 2, &r.Start)
	record.Uint(c, 3, &r.End)
	record.Uint(c, 4, &r.Skip)
	c.Since(byterange.BoundedLevel)
	record.Uint(c, 5, &r.After.Start)
	record.Uint(c, 6, &r.After.Token)
}

// Flags of OpJoin and OpLeave, as in gulm.v1.
const (
	JoinExclusive  lock.Flags = 1
	JoinExisting   lock.Flags = 2
	JoinKeepValues lock.Flags = 4
	JoinFairRanges lock.Flags = 8
	LeaveForce     lock.Flags = 1
)

// Limits bound the state; 0 means no limit. They come with BeginTerm, so that
// every replica decides alike.
type Limits struct {
	Locks, Resources, Lockspaces uint64
	Sessions                     uint64
	// InFlight is how many unconfirmed replies a session may have.
	InFlight uint64
}

// Fields lists the limits.
func (l *Limits) Fields(c *record.Coder) {
	record.Uint(c, 1, &l.Locks)
	record.Uint(c, 2, &l.Resources)
	record.Uint(c, 3, &l.Lockspaces)
	record.Uint(c, 4, &l.Sessions)
	record.Uint(c, 5, &l.InFlight)
}
