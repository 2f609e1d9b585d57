package session

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/logpos"
	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/internal/stream"
	"lock_gulmd/client/internal/watchdog"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
)

// loginIDBytes is the length of a login ID.
const loginIDBytes = 16

// abandonTimeout bounds the attempt to log out of a session that Dial cannot use.
const abandonTimeout = 2 * time.Second

// Node is one logged-in process of a node.
type Node struct {
	cfg           Config
	log           *slog.Logger
	servers       *route.Locator
	loginID       []byte
	session       uint64
	incarnation   uint64
	heartbeatRate time.Duration // as at the login
	lease         time.Duration // see ClusterLease

	live   *live.Liveness
	health *live.Health
	stream *stream.Keeper
	jobs   *job.Session
	family *job.Family
	events *stream.EventQueue[Event]
	// settledSilences is live.Silences as it was when settleLeases last found no expired lease.
	settledSilences atomic.Uint64

	machine Machine
	driver  Driver

	// ctx ends all goroutines, and running waits for them.
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	// replays waits for calls of MountOptions.OnRecover.
	replays sync.WaitGroup
	// ended is closed when err is set.
	ended chan struct{}
	// leaving is closed by beginLeaving, when Logout waits for replies. From then on no lock is requested.
	leaving chan struct{}
	// firstLogout is nil until Logout is called, and is closed when that logout has ended.
	firstLogout atomic.Pointer[chan struct{}]
	// drained: a logout has stopped waiting for earlier calls, so no lock may change any more. The node's lock protects it.
	drained bool
	// dropped is set once, before ended is closed.
	dropped unconfirmed

	mu       sync.Mutex
	err      error // what ended the session
	pipe     stream.Pipeline
	seen     logpos.Position // the greatest log index that a server has sent
	seenTerm uint64          // that of seen, but an attach during a doubt does not change it
	seenMore bool            // see gulmv1.Attach
	// toldExpiry is gulmv1.Attached.ExpiryMs of the newest stream, 0 during a doubt.
	toldExpiry time.Duration
	order      lockstate.Stream
	lastLock   uint64
	// firstLock is above the numbers of an earlier process of this session, 0 if there was none.
	firstLock uint64
	// usesPersistent: a request has had the flag Persistent.
	usesPersistent bool
	// lastOwner is the newest number of NewRangeOwner.
	lastOwner uint64
	locks     map[uint64]*claim
	ranges    map[uint64]*rangeCall
	spaces    map[string]*Lockspace
	callbacks callbackQueue
	// forgotten are locks whose contexts ended when the locks were in doubt for the time with the number
	// forgottenAt.
	forgotten   []*claim
	forgottenAt uint64
	roundTrip   chan struct{} // closed with the answer to the round trip probe, nil if none waits
	progress    chan struct{} // closed by noteProgress, nil unless someone waits for that
	taking      int           // calls between beginTaking and its done
}

// Dial logs in and returns when a master has acknowledged the first heartbeat.
func Dial(ctx context.Context, cfg Config) (*Node, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	defer cfg.flushLog()
	guard, err := cfg.openGuard()
	if err != nil {
		return nil, err
	}
	defer guard.EndLogin()
	waits := route.NewWaitLog(cfg.route(), cfg.loginCall())
	pause := route.Pauses{Min: cfg.PauseMin, Max: cfg.PauseMax}
	for {
		n, again, err := attemptLogin(ctx, &cfg, guard)
		if !again || ctx.Err() != nil {
			return n, err
		}
		waits.Report(err)
		if !pause.Wait(ctx) {
			return nil, fmt.Errorf("%w; waited for: %w", context.Cause(ctx), err)
		}
	}
}

// attemptLogin is Dial with one login ID. again says that another one may succeed where this one has failed.
func attemptLogin(ctx context.Context, cfg *Config, guard *watchdog.Guard) (_ *Node, again bool, _ error) {
	if cfg.local {
		if err := checkDaemon(ctx, cfg); err != nil {
			return nil, cfg.stands && errors.Is(err, ErrUnavailable), err
		}
	}
	n, err := newNode(cfg, guard)
	if err != nil {
		n.closeFiles()
		return nil, false, err
	}
	n.servers.UseMemory(transport.MemoryOf(ctx))
	n.family.LogOutFormer(ctx, n.logOutLogin)
	master, reply, err := n.login(ctx)
	if err != nil {
		n.closeFiles()
		return nil, cfg.local && stream.EndsSession(err), err // the node daemon logs in again
	}
	if err := n.start(ctx, master, reply); err != nil {
		// The servers may have expired the node before it could send a heartbeat. Once it has armed a
		// watchdog, that is about to reset the machine.
		return nil, !guard.Armed() && stream.EndsSession(err), fmt.Errorf("node %s: %w", cfg.Node, err)
	}
	return n, false, nil
}

// newNode returns a node that is not logged in. cfg has its defaults.
func newNode(cfg *Config, guard *watchdog.Guard) (*Node, error) {
	n := &Node{
		cfg: *cfg, log: cfg.Log.With("node", cfg.Node),
		loginID: make([]byte, loginIDBytes), events: stream.NewEventQueue(func(e *Event) *int { return &e.Missed }), ended: make(chan struct{}), leaving: make(chan struct{}),
		locks: map[uint64]*claim{}, ranges: map[uint64]*rangeCall{}, spaces: map[string]*Lockspace{},
		callbacks: newCallbackQueue(),
	}
	n.machine.node, n.machine.guard, n.driver.Node = n, guard, n
	_, _ = rand.Read(n.loginID) // never fails
	err := n.machine.openRecord()
	routes := cfg.route()
	if n.machine.record != nil {
		routes.Intercept = n.machine.record.Intercept
	}
	n.servers = route.New(routes)
	if cfg.RunDir != "" && err == nil {
		err = n.machine.keepLogin()
		if expiry := n.servers.Recall(n.machine.takesOver.Load()); n.machine.takesOver.Load() {
			n.servers.SetExpiry(cmp.Or(expiry, timing.DefaultExpiry))
		}
	}
	n.family = job.NewFamily(n.loginID, n.log)
	if cfg.replaceable {
		n.family.ShowLogin(cfg.Cluster, cfg.Node, cfg.BootID)
	}
	return n, err
}

// loginCall names the login in errors and logs. A program does not know the name of its node, but where it looks for the
// node daemon.
func (c *Config) loginCall() string {
	if c.local {
		return "log in at " + c.Socket
	}
	return "log in node " + c.Node
}

// login logs in, and tries again after errors that may pass.
func (n *Node) login(ctx context.Context) (master route.Link, reply *gulmv1.LoginReply, err error) {
	unsure := false // whether an attempt may have left a session, or a record in the node daemon
	master, err = n.servers.WithMasterInTime(ctx, n.cfg.loginCall(), n.servers.Expiry(), func(ctx context.Context, conn *grpc.ClientConn) error {
		err := n.servers.CheckLevel(ctx, conn)
		if err != nil {
			return err
		}
		var reached peer.Peer
		began := time.Now()
		if reply, err = gulmv1.NewCoreServiceClient(conn).Login(ctx, n.loginRequest(), grpc.Peer(&reached)); err == nil {
			n.servers.NoteLatency(time.Since(began))
		}
		if n.cfg.local {
			unsure = unsure || reached.Addr != nil
		} else {
			unsure = unsure || ctx.Err() != nil
			// Each attempt has a deadline, which the server can report before the timer of ctx has fired.
			if deadline, _ := ctx.Deadline(); !time.Now().Before(deadline) {
				unsure = true
			}
		}
		n.machine.noteRejection(err)
		return err
	})
	if err != nil && unsure {
		n.abandonLogin(ctx)
	} else if err != nil {
		err = errors.Join(err, n.family.HideLogin())
	}
	return master, reply, err
}

func (n *Node) loginRequest() *gulmv1.LoginRequest {
	if n.cfg.local {
		return &gulmv1.LoginRequest{
			LoginId: n.loginID, Process: n.cfg.Process, Locked: n.cfg.Locked, Job: n.cfg.job, Run: n.cfg.run, First: n.cfg.first,
			Program: &gulmv1.Program{OnEnd: gulmv1.ProgramEnd(n.cfg.OnEnd), LeaseMs: n.cfg.Lease.Milliseconds()},
		}
	}
	return &gulmv1.LoginRequest{
		Cluster: n.cfg.Cluster, Node: n.cfg.Node, BootId: n.cfg.BootID, LoginId: n.loginID, Process: n.cfg.Process,
		Unimportant: n.cfg.Unimportant, Locked: n.cfg.Locked, Container: n.cfg.Container != nil && *n.cfg.Container,
		Replaces: n.machine.replaces, Hardware: n.cfg.hardware, TakesOver: n.machine.takesOver.Load(), WatchdogUse: n.machine.guard.FirstUse(), Job: n.cfg.job,
		PlannedWatchdogMs: n.machine.guard.Planned(),
	}
}

// abandonLogin logs out of a session that may exist.
func (n *Node) abandonLogin(ctx context.Context) {
	if n.cfg.local {
		n.localLogout().SendWithin(n.grace())
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.servers.Allow(abandonTimeout, 3))
	defer cancel()
	err := n.logOutLogin(ctx, n.loginID)
	if err == nil {
		err = n.family.HideLogin()
	}
	if err != nil {
		n.log.Warn("could not log out of a login that was given up", "err", err)
	}
}

// start starts the node's goroutines and waits for the first acknowledged heartbeat. It takes over the link.
func (n *Node) start(ctx context.Context, master route.Link, reply *gulmv1.LoginReply) error {
	d, err := live.DeadlinesOf(reply)
	if err != nil {
		master.Release()
		n.abandonLogin(ctx)
		n.closeFiles()
		return err
	}
	n.session, n.incarnation = reply.GetSession(), reply.GetIncarnation()
	n.heartbeatRate = time.Duration(reply.GetHeartbeatRateMs()) * time.Millisecond
	n.lease = time.Duration(reply.GetClusterLeaseMs()) * time.Millisecond
	n.servers.SetExpiry(time.Duration(reply.GetExpiryMs()) * time.Millisecond)
	n.servers.Learn(reply.GetServers()...)
	n.servers.Remember()

	inFlight := n.cfg.MaxInFlight
	if most := reply.GetMaxInFlight(); most > 0 {
		inFlight = min(inFlight, int(most))
	}
	n.pipe = stream.NewPipeline(inFlight, n.cfg.BatchLimit)
	firstUsed := n.pipe.SetFirst(reply.GetFirst())
	n.live = live.New(d, n.reportState)
	if err := n.machine.openProof(reply); err != nil {
		master.Release()
		n.closeFiles()
		n.abandonLogin(ctx)
		return err
	}

	n.health = live.NewHealth(n.log, n.live, func(why error) { n.stream.Cut(why) })
	n.stream = stream.New(stream.Config{Session: streamSession{n}, Servers: n.servers, Live: n.live, Health: n.health, Log: n.log, Local: n.cfg.local})
	n.jobs = &job.Session{
		Node: n.cfg.Node, LoginID: n.loginID, Local: n.cfg.local, Socket: n.cfg.Socket, Servers: n.servers, Family: n.family, Log: n.log,
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.running.Go(func() { n.live.Run(n.ctx) })
	n.running.Go(func() {
		select {
		case <-firstUsed:
		case <-n.ctx.Done():
		}
		n.stream.Run(n.ctx, master)
	})
	n.running.Go(func() { n.servers.ShowRenewed(n.ctx) })
	n.running.Go(func() { n.servers.WatchPaths(n.ctx) })
	n.running.Go(func() { n.family.WatchFormer(n.ctx, n.Expiry()/4, n.logOutLogin) })
	go n.runCallbacks(n.ctx, &n.callbacks) // a callback may wait for all others in Logout
	awaitProbes := n.startProbes()

	if err := n.awaitHeartbeat(ctx); err != nil {
		if ctx.Err() != nil || n.cfg.local {
			n.abandonLogin(ctx)
		}
		_ = n.Close()
		return fmt.Errorf("logged in, but no heartbeat was acknowledged: %w", err)
	}
	err = awaitProbes(ctx)
	if err == nil {
		err = n.machine.startWatchdog(ctx, reply.GetWatchdog())
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTimeout)
		defer cancel()
		// Logout would announce a shutdown, which ends the sessions of the programs that a node daemon has just taken over.
		lost, logoutErr := n.logout(ctx, logoutMinimum, func(ctx context.Context) error { return n.sendLogoutFor(ctx, false) })
		return errors.Join(err, lost.addTo(logoutErr))
	}
	n.log.Info("node logged in", "peer", master.Addr, "incarnation", n.incarnation)
	return nil
}

// quietFirstHeartbeat is how long a login waits for its first heartbeat before the log says so.
const quietFirstHeartbeat = 5 * time.Second

// awaitHeartbeat logs a long wait, since a slow network can keep a session alive whose acknowledgements are all too late.
func (n *Node) awaitHeartbeat(ctx context.Context) error {
	waits := route.NewWaitLog(n.cfg.route(), n.cfg.loginCall())
	late := time.AfterFunc(quietFirstHeartbeat, func() {
		waits.Report(gulmerr.New(ErrUnavailable, "logged in, but no heartbeat is acknowledged in time; see gulm_tool status"))
	})
	defer late.Stop()
	return n.live.Wait(ctx)
}

// stateEvents has the event for each new state.
var stateEvents = [...]EventKind{StateSafe: EventSafe, StateJeopardy: EventJeopardy, StateLost: EventLost, StateExpired: EventExpired}

// reportState puts a change of the state into the channel of events and into the log.
func (n *Node) reportState(c live.Change) {
	e := Event{Kind: stateEvents[c.To], At: c.At, Err: c.Err}
	n.events.Put(e)
	switch e.Kind {
	case EventSafe:
		n.log.Info("locks are safe")
	case EventJeopardy:
		n.log.Warn("locks are in jeopardy", "err", e.Err)
	case EventLost:
		n.log.Error("locks are lost", "err", e.Err)
	case EventExpired:
		n.log.Error("session is over", "err", e.Err)
	}
}

// Name returns the node's name.
func (n *Node) Name() string { return n.cfg.Node }

// Session returns the number of the session.
func (n *Node) Session() uint64 { return n.session }

// Incarnation returns the number of the node's incarnation.
func (n *Node) Incarnation() uint64 { return n.incarnation }

// Expiry returns the time after which the servers expire a silent node.
func (n *Node) Expiry() time.Duration { return n.servers.Expiry() }

// ClusterLease returns the longest JoinOptions.Lease that a leases-only cluster permits, and 0 in a cluster that fences.
func (n *Node) ClusterLease() time.Duration { return n.lease }

// Master returns the address of the server with the stream, or "" if there is no stream at the moment.
func (n *Node) Master() string {
	return n.stream.Master()
}

// State returns the node's state at this moment.
func (n *Node) State() State {
	state, _ := n.live.Current()
	return State(state)
}

// Err returns nil while the session lasts, in every state.
func (n *Node) Err() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

// Valid returns nil if the node's locks are held at this moment, ErrLost if they are in doubt, ErrLeaseExpired while it has any whose
// lease has run out, or what ended the session.
func (n *Node) Valid() error {
	if err := n.live.Check(); err != nil {
		return err
	}
	return n.checkLeases()
}

// Lost returns a channel that is closed when the locks are in doubt, or the session ends.
func (n *Node) Lost() <-chan struct{} {
	_, alive := n.live.Current()
	if err := n.checkLeases(); err != nil {
		alive = endedContext(alive, err)
	}
	return alive.Done()
}

// Events returns the channel of the node's events, always the same one.
func (n *Node) Events() <-chan Event { return n.events.Chan() }

// EventsAs is Events for package client, which has its own type of event.
func EventsAs[E any](n *Node, convert func(Event) E, missedIn func(*E) *int) <-chan E {
	return stream.Mirror(n.events, convert, missedIn)
}

// Close ends the node without telling the servers, like a crash: they expire the node with all its processes after its expiry time,
// retain its locks, and fence it.
func (n *Node) Close() error {
	if n.isLeaving() && n.Err() == nil {
		return nil
	}
	n.warnOfClose()
	n.closeSession()
	if n.cfg.Lease == 0 && n.cfg.OnEnd != FenceNode { // else the node daemon still has to act on this process
		n.dropExpired()
	}
	return nil
}

// closeSession ends the node without telling the servers.
func (n *Node) closeSession() {
	_ = n.end(StateClosed, ErrClosed)
	n.stop()
	n.cfg.flushLog()
}

// stop ends all goroutines, and waits for those that call no callbacks.
func (n *Node) stop() {
	n.cancel()
	n.running.Wait()
	n.machine.guard.Close()
	n.closeFiles()
	n.events.Close()
}

// closeFiles closes the files that the node shares with the node daemon.
func (n *Node) closeFiles() {
	n.machine.closeFiles()
	n.family.Close()
}

// expire ends the node when the servers have ended its session.
func (n *Node) expire(why error) {
	_ = n.end(StateExpired, why)
	n.machine.forgetLogin(false)
	n.cancel()
}

// end sets the final state and ends all requests, locks and lockspaces with the error why. It returns
// the earlier error if the session had ended before.
func (n *Node) end(state State, why error) error {
	n.live.End(live.State(state), why)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.err != nil {
		return n.err
	}
	n.err, n.dropped = why, n.unconfirmed()
	close(n.ended)

	n.pipe.FailAll(why)
	for _, l := range n.locks {
		l.endWithSession(why)
	}
	clear(n.locks)
	for _, c := range n.ranges {
		c.end(0, why)
	}
	for _, ls := range n.spaces {
		ls.endWithSession(why)
	}
	clear(n.spaces)
	return nil
}
