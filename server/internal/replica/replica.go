package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/link"
	"lock_gulmd/server/internal/replica/roster"
	"lock_gulmd/server/internal/replica/storage"
	"lock_gulmd/server/internal/replica/succession"
)

// logCache is how many of the newest entries are kept in memory for followers.
const logCache = 128

// quiesceLimit bounds how long Close waits for commands under way.
const quiesceLimit = 5 * time.Second

// Replica is one server's copy of the machine and its part in the cluster. All
// methods may be called from any goroutine.
type Replica struct {
	cfg       Config
	log       *slog.Logger
	disk      *disk.Disk
	id        *disk.Identity
	registry  *roster.Registry
	ledger    *handshake.Ledger
	guard     *guard.Guard
	standing  *election.Standing
	pace      *election.Pace
	layer     *link.Layer
	transport *election.Transport
	catchUp   *catchUp
	fsm       *fsm
	raft      *raft.Raft

	failure   atomic.Pointer[error]
	fatalOnce sync.Once

	queue  chan *Future
	issued chan *Future
	// intake has one token, which is taken to give raft a command or a change of the servers. It is closed when the newest command has its answer.
	intake chan chan struct{}
	ops    opCount // what raft still owes an answer
	// verifying has an element for each of those that is a confirmation of the leader.
	verifying chan struct{}
	inflight  admission

	succession *succession.Succession
	caughtUp   atomic.Bool // see isReplaying
	// logSize: see LogSize.
	logSize atomic.Int64

	writes succession.WriteTimer

	leadership chan Leadership
	notify     chan bool
	stop       chan struct{} // closed when Close begins
	gone       chan struct{} // closed when raft has stopped
	wg         sync.WaitGroup
	closeOnce  sync.Once
	closeErr   error
}

// Open starts this server's replica. It refuses, without changing anything, when
// the configuration is wrong, the folder is in use (ErrLocked), belongs to
// another server, or holds data that cannot be trusted (ErrDamaged). A server with
// an empty folder runs, and waits until its cluster is founded, or until its disk is let
// in; Status.Waits says for what.
func Open(cfg Config, m Machine) (*Replica, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("replica configuration: %w", err)
	}

	opened := false
	defer func() {
		if !opened {
			_ = cfg.Stream.Close()
		}
	}()

	rl := link.NewRaftLogger(cfg.Log)
	d, err := disk.Open(cfg.forDisk(), rl)
	if err != nil {
		return nil, err
	}
	r, err := openOnDisk(cfg, m, d, rl)
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}

	opened = true
	return r, nil
}

func openOnDisk(cfg Config, m Machine, d *disk.Disk, rl *link.RaftLogger) (*Replica, error) {
	if cfg.hooks.faults != nil {
		cfg.hooks.faults(d)
	}

	id, err := disk.BindIdentity(cfg.forDisk(), d)
	if err != nil {
		return nil, err
	}
	peers, err := disk.OpenLedger(d)
	if err != nil {
		return nil, err
	}
	// From here on the doubts of the disk are complete.
	if err := d.RepairVote(cfg.Log, id); err != nil {
		return nil, err
	}

	// Before the long check of all data, so that a process killed meanwhile leaves a
	// mark of its start.
	st, err := disk.OpenStanding(cfg.forDisk(), d, id)
	if err != nil {
		return nil, err
	}
	if err := d.VerifyAndTidy(cfg.forDisk()); err != nil {
		return nil, errors.Join(err, st.Close())
	}

	r := &Replica{
		cfg:        cfg,
		log:        cfg.Log,
		disk:       d,
		id:         id,
		standing:   st,
		ledger:     peers,
		queue:      make(chan *Future, cfg.MaxInFlight+maxBarriers),
		issued:     make(chan *Future, cfg.MaxInFlight+maxBarriers),
		leadership: make(chan Leadership, 1),
		verifying:  make(chan struct{}, maxVerifying),
		notify:     make(chan bool, 8),
		stop:       make(chan struct{}),
		intake:     make(chan chan struct{}, 1),
		gone:       make(chan struct{}),
	}
	r.ops.init()
	r.inflight = admission{maxCount: cfg.MaxInFlight, maxBytes: cfg.MaxInFlightBytes}
	r.guard = guard.New(cfg.forGuard(), r.Fail)
	r.succession = r.newSuccession()
	st.Fail = r.guard.Poison
	r.guard.Room, r.guard.Leads = &st.Room, r.leads
	r.measureRoom()
	r.fsm = newFSM(r, m)

	if r.registry, err = roster.NewRegistry(cfg.forRoster(), d, id, st); err == nil {
		err = r.startRaft(rl)
	}
	if err != nil {
		return nil, errors.Join(err, st.Close())
	}
	return r, nil
}

// startRaft bootstraps an empty disk and starts raft behind its guards.
func (r *Replica) startRaft(rl *link.RaftLogger) error {
	conf := r.raftConfig(rl)
	stable := &election.MarkedStable{Stable: &guard.Stable{Guard: r.guard, Inner: r.disk.Stable}, Standing: r.standing}
	guarded := &guard.Log{Guard: r.guard, Inner: r.disk.Log}
	bare := &election.MarkedLog{Log: guarded, Standing: r.standing, End: r.disk.End, Begin: func(*raft.Log) {}, Removed: r.checkRemoved}
	snaps := raft.SnapshotStore(&storage.SnapStore{Inner: r.disk.Snaps})
	if r.cfg.hooks.noVerify {
		snaps = r.disk.Snaps
	}

	if err := r.resumeFounding(conf, bare, stable, snaps); err != nil {
		return err
	}

	r.layer = link.NewLayer(r.cfg.forLink(), r.registry, r.ledger, r.Fail, r.succession.Failover.ConnectionEnded)
	r.layer.Met = r.succession.Probes.ForgetEarlierStart
	settings := r.cfg.forElection()
	settings.Reach, settings.Closer = r.succession.Probes.ReachReport, r.succession.Probes.IsCloser
	r.transport = election.NewTransport(settings, r.layer, r.standing, rl, r.succession.Failover.LostLeaderAddress, r.succession.Failover.PromiseReachable)
	bare.Begin, r.guard.Writing = r.transport.BeginTerm, r.transport.SendAhead
	r.pace, r.catchUp = r.transport.Pace(), newCatchUp(r, r.transport.Ask)
	r.layer.Pace = r.pace
	r.succession.Links, r.succession.Transport, r.succession.Pace = r.layer, r.transport, r.pace

	logs, err := raft.NewLogCache(logCache, succession.TimedLog{MarkedLog: bare, Writes: &r.writes, Full: r.succession.Handover.StepAsideFull})
	if err == nil {
		votes := &storage.OrderedVotes{StableStore: succession.TimedStable{StableStore: stable, Writes: &r.writes, Pace: r.pace}}
		r.raft, err = newRaft(r.disk, conf, r.fsm, logs, votes, snaps, r.transport)
		r.succession.Raft = r.raft
	}
	if err == nil {
		// From here on a fault calls Fatal; one that came before is reported here.
		r.guard.Running.Store(true)
		err = r.guard.Poisoned()
	}

	if r.hasFailed() {
		err = *r.failure.Load()
	}

	if err != nil {
		if r.raft != nil {
			_ = r.raft.Shutdown().Error()
		}
		_ = r.transport.Close()
		return fmt.Errorf("%s: %w", r.disk.Name, err)
	}

	r.raft.RegisterObserver(raft.NewObserver(nil, false, r.succession.Leaders.Observe))
	r.transport.Attach(r.raft)
	r.registry.Bootstrap, r.layer.CommitIndex = r.bootstrap, r.raft.CommitIndex
	r.transport.Serve(r.catchUp.ask, r.catchUp.probeDisk)
	r.layer.Start()
	r.wg.Go(r.submitQueued)
	r.wg.Go(r.collectAnswers)
	r.wg.Go(r.watchLeadership)
	r.wg.Go(r.watchTrust)
	r.wg.Go(r.limitLog)
	r.wg.Go(r.watchRoom)
	r.wg.Go(r.measureDisk)
	r.wg.Go(r.followExpiry)
	r.succession.Start()

	r.log.Info("replica started", slog.String("server", r.cfg.Server), slog.Uint64("term", r.raft.CurrentTerm()), slog.Uint64("index", r.raft.LastIndex()))
	return nil
}

// newRaft turns the panics of raft.NewRaft into errors.
func newRaft(d *disk.Disk, conf *raft.Config, f raft.FSM, logs raft.LogStore, stable raft.StableStore, snaps raft.SnapshotStore, t raft.Transport) (r *raft.Raft, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = d.Damaged("the log cannot be replayed: %v", p)
		}
	}()
	return raft.NewRaft(conf, f, logs, stable, snaps, t)
}

func (r *Replica) raftConfig(rl *link.RaftLogger) *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(r.cfg.Server)
	conf.Logger = rl
	conf.HeartbeatTimeout, conf.ElectionTimeout = r.succession.RaftTimeouts(r.cfg.HeartbeatTimeout)
	conf.LeaderLeaseTimeout = r.cfg.LeaderLease
	conf.CommitTimeout = r.cfg.CommitTimeout
	conf.SnapshotInterval = r.cfg.SnapshotInterval
	conf.SnapshotThreshold = r.cfg.SnapshotThreshold
	conf.TrailingLogs = r.cfg.TrailingLogs
	conf.MaxAppendEntries = r.cfg.MaxAppendEntries
	conf.BatchApplyCh = true
	conf.ShutdownOnRemove = true
	conf.PreVoteDisabled = false // a server that was away must not depose a leader that serves
	conf.NoLegacyTelemetry = true
	conf.NotifyCh = r.notify
	return conf
}

func (r *Replica) hasFailed() bool { return r.failure.Load() != nil }

// Fail ends this replica's part in the cluster for good: it is cut off from its
// peers, nothing more is applied or proposed, and Config.Fatal is called. Only
// the first call counts. It returns when Fatal returns.
func (r *Replica) Fail(cause error) {
	r.end(cause, func() {
		r.log.Error("replica failed, the process must stop", slog.String("server", r.cfg.Server), slog.Any("err", cause))
	})
}

// end is Fail; report logs why.
func (r *Replica) end(cause error, report func()) {
	r.fatalOnce.Do(func() {
		r.failure.Store(&cause)
		if r.layer != nil {
			r.layer.SeverConnections(fmt.Errorf("%w: %w", ErrStopped, cause))
		}
		if !r.guard.Running.Load() {
			return // Open reports it
		}
		report()
		r.cfg.Fatal(cause)
	})
}

// Close stops the replica: commands under way get a few seconds to finish, then
// connections are cut, everything is stopped and the folder is unlocked. An error
// says that something still runs because the disk does not answer, or ctx ended.
func (r *Replica) Close(ctx context.Context) error {
	r.closeOnce.Do(func() { r.closeErr = r.close(ctx) })
	return r.closeErr
}

func (r *Replica) close(ctx context.Context) error {
	close(r.stop)
	r.inflight.close()
	r.guard.ReleaseParked()

	quiesce, cancel := context.WithTimeout(ctx, quiesceLimit)
	defer cancel()
	if r.raft.State() != raft.Shutdown {
		_ = r.ops.wait(quiesce)
	}

	r.layer.SeverConnections(ErrStopped)
	done := make(chan error, 1)
	go func() { done <- r.shutdown() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("replica not stopped: %w; end the process", ctx.Err())
	}
}

func (r *Replica) shutdown() error {
	err := r.raft.Shutdown().Error()
	close(r.queue)
	err = errors.Join(err, r.transport.Close(), r.layer.Close())
	r.catchUp.close()

	// raft drops what waits in its queues when it stops by itself, so calls that
	// are unanswered after a moment will never be answered.
	answered, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	unanswered := r.ops.wait(answered)
	close(r.gone)
	err = errors.Join(err, r.standing.Close())
	if unanswered != nil {
		return errors.Join(err, r.disk.Close(), errors.New("raft left commands unanswered"))
	}
	r.wg.Wait()
	r.leaveMark()
	return errors.Join(err, r.disk.Close())
}

// leads reports whether raft's main goroutine, on which this must be called, leads.
func (r *Replica) leads() bool { return r.raft.State() == raft.Leader }

// sleep waits for d, and reports false if the replica is closed meanwhile.
func (r *Replica) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-r.stop:
		return false
	}
}

// leaveMark keeps the mark of a clean stop where it outlives the loss of power. Without it
// the server must catch up after its next start.
func (r *Replica) leaveMark() {
	if r.hasFailed() || r.guard.Poisoned() != nil {
		return
	}
	m := r.standing.Stopped()
	if err := r.disk.Member.SaveMark(m.Encode()); err != nil {
		r.log.Warn("mark of a clean stop not kept", slog.String("server", r.cfg.Server), slog.Any("err", err))
	}
}
