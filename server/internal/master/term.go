package master

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/master/arrival"
	"lock_gulmd/server/internal/master/batch"
	"lock_gulmd/server/internal/master/expiry"
	"lock_gulmd/server/internal/master/fencing"
	"lock_gulmd/server/internal/master/logloss"
	"lock_gulmd/server/internal/master/pinning"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/master/voters"
	"lock_gulmd/server/internal/master/waiters"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/reason"
)

// term is one period in which this server is the master, from its takeover on.
type term struct {
	*tenure.Tenure
	m      *Master
	cancel context.CancelFunc
	done   chan struct{}
	// taken is closed when the takeover is done, and replaced when the next term of this server begins.
	taken, replaced chan struct{}

	batches  *batch.Batcher
	arrivals *arrival.Arrivals
	expiry   *expiry.Expiry
	fencing  *fencing.Fencing
	doubt    *logloss.Doubt
	pins     *pinning.Pins
	arranger *voters.Arranger
	waiters  *waiters.Waiters
	// founded: the cluster was founded in this term, without knowing the levels of all servers.
	founded bool
	raising atomic.Pointer[raising] // nil if the level is not to be raised
}

// beginTerm starts a term; done is closed when all its goroutines have ended.
func (m *Master) beginTerm(parent context.Context, number uint64) *term {
	t := &term{m: m, done: make(chan struct{}), taken: make(chan struct{}), replaced: make(chan struct{})}
	ctx, cancel := context.WithCancel(parent)
	t.cancel = cancel
	t.Tenure = tenure.New(ctx, tenure.Config{
		Source: parts{&m.cfg}, Leader: t, Lasting: m.lasting, Server: m.cfg.Server, Number: number, Log: m.cfg.Log, Metrics: m.cfg.Metrics,
	})
	t.arrivals = arrival.New(t.Tenure, timing.Later(m.cfg.Replica.OtherLed(), m.served))
	t.doubt = logloss.New(t.Tenure, t.arrivals, parts{&m.cfg}, m.devices)
	t.expiry = expiry.New(t.Tenure, t.arrivals, m.cfg.Hub, m.cfg.Replica.SuspectsItself)
	t.fencing = fencing.New(t.Tenure, t.arrivals, t.doubt, m.devices, &m.reports)
	t.pins = pinning.New(t.Tenure, &m.heeds)
	t.waiters = waiters.New(t.Tenure, t.deny, m.cfg.Machine.Clone)
	t.batches = batch.New(batch.Config{
		MaxBatch: m.cfg.MaxBatch, MaxInFlight: m.cfg.MaxInFlight, MaxQueued: m.cfg.MaxQueued, Machine: m.cfg.Machine, Metrics: m.cfg.Metrics,
		Propose:  func(entry []byte) (*replica.Future, error) { return m.cfg.Replica.Propose(entry) },
		CallBack: m.cfg.Hub.CallBack, Applied: t.waiters.Applied,
	})
	t.arranger = voters.New(t.Tenure, parts{&m.cfg}, m.cfg.FollowConfiguration)

	close(m.newest.Swap(t).replaced)
	go func() {
		defer close(t.done)
		if err := t.run(); err != nil && t.Ctx.Err() == nil {
			t.Log.Warn("term ended early", "err", err)
			timing.Sleep(t.Ctx, termPause)
		}
	}()
	return t
}

// hasEnded reports whether all goroutines of the term have ended.
func (t *term) hasEnded() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// run takes over and serves until the context ends or something fails.
func (t *term) run() error {
	if err := t.takeover(); err != nil {
		return fmt.Errorf("takeover: %w", err)
	}
	t.Beats.RecordPulse() // a long takeover is no stall
	t.doubt.Begin()

	g, ctx := errgroup.WithContext(t.Ctx)
	for _, loop := range []func(context.Context) error{
		t.batches.Propose, t.batches.Finish,
		t.expiry.Acknowledge, t.expiry.WatchStalls, t.expiry.ExpireLate, t.expiry.EndLeases, t.arrivals.WatchBoots, t.arrivals.RecordHeard,
		t.fencing.FenceExpired, t.fencing.UnblockLogins, t.fencing.RehearseNodes, t.fencing.PowerOnNodes, t.pins.FollowWatchdogs,
		t.watchAgreement, t.waiters.DenyTimedOut, t.waiters.DenyDeadlocks, t.waiters.ContinueReleases, t.shedLocks, t.enterWhenAllowed,
		t.writeClock, t.endHolds, t.forgetHosts, t.doubt.ResolveDoubt, t.arranger.ArrangeServers, t.raiseLevel, t.next,
	} {
		g.Go(func() error { return loop(ctx) })
	}
	t.m.serving.Store(t)
	close(t.taken)
	t.Log.Info("master")
	<-ctx.Done()
	t.m.serving.CompareAndSwap(t, nil) // at once: other loops may be waiting for a slow commit
	err := g.Wait()

	// Streams must end, since the outcome of their pending requests is unknown.
	t.m.served = time.Now()
	t.m.cfg.Hub.CloseAll(gulmerr.NotMaster("", ""))
	if t.Ctx.Err() != nil {
		return nil
	}
	return err
}

// takeover brings the state up to date and begins the term in it. The grace period
// of all nodes starts when it is done.
func (t *term) takeover() error {
	if err := t.m.cfg.Replica.Barrier(t.Ctx); err != nil {
		return err
	}
	t.m.cfg.FollowConfiguration(t.Ctx)
	t.FixSettings()

	firstTerm, stayedUp := t.m.cfg.Replica.FirstTerm(), t.isEntered()
	servers, startIndex := t.Servers().Peers, t.m.cfg.Machine.StartIndex()
	var await time.Duration
	var booted bool
	t.m.cfg.Machine.View(func(s *state.State) {
		t.Before, await, booted = s.Index(), t.arrivals.Begin(s, firstTerm, stayedUp), t.arrivals.FindBoot(s, servers)
		if await == 0 {
			t.arrivals.FindHeard(s, startIndex)
		}
	})
	begin := state.BeginTerm{
		Term: t.Number, Server: t.m.cfg.Server, Limits: LimitsOf(t.m.cfg.Cluster()), Await: await.Milliseconds(),
		Expiry: t.Settings.Expiry.Milliseconds(),
	}
	if codec.Level(begin) > t.m.cfg.Machine.ClusterLevel() {
		begin.Expiry = 0
	}
	begin.Booted = booted && codec.Level(state.BeginTerm{Booted: true}) <= t.m.cfg.Machine.ClusterLevel()
	result, err := t.Do(t.Ctx, begin)
	if err != nil {
		return err
	}
	if result.Reason != reason.None {
		// The log holds a newer term, of a master that this server has forgotten.
		var newest uint64
		t.m.cfg.Machine.View(func(s *state.State) { newest = s.Term() })
		t.m.cfg.Replica.StepDown(newest)
		return fmt.Errorf("term %d is refused, the state is in term %d: %v", t.Number, newest, result.Reason)
	}
	if err := t.foundCluster(); err != nil {
		return err
	}
	if err := t.leaveOldLevel(begin); err != nil {
		return fmt.Errorf("raise the level to %d: %w", codec.Oldest, err)
	}
	if err := t.awaitAgreement(t.Before); err != nil {
		return err
	}
	t.m.cfg.Machine.View(func(s *state.State) { t.ClockAtStart = s.Clock() })
	return t.enterServers()
}

// Do commits one command and returns its result, which may be a refusal.
func (t *term) Do(ctx context.Context, c state.Command) (state.Result, error) {
	result, _, err := t.commit(ctx, c)
	return result, err
}

// commit commits one command and returns its place in the log. During an upgrade a command that
// not all servers know yet is refused, as if the state had done it.
//
// ctx counts only until the entry is proposed. An entry commits even if its caller gives up, so only its result or the end of the
// term ends the wait for it. Otherwise the caller would release or skip what that result needs.
func (t *term) commit(ctx context.Context, c state.Command) (state.Result, uint64, error) {
	if err := ctx.Err(); err != nil {
		return state.Result{}, 0, err
	}
	if t.Ctx.Err() != nil { // a handler can outlast its term, and this server may lead again by now
		return state.Result{}, 0, gulmerr.NotMaster("", "")
	}
	began := time.Now()
	f, err := t.batches.Write(ctx, c)
	if errors.Is(err, codec.ErrLevel) {
		t.Log.Debug("command not written", "err", err)
		return state.Result{Reason: reason.Level}, 0, nil
	}
	if err != nil {
		return state.Result{}, 0, batch.Translate(err)
	}
	value, index, err := f.Wait(t.Ctx)
	if errors.Is(err, context.Canceled) {
		err = replica.ErrUnknownOutcome
	}
	if err != nil {
		return state.Result{}, 0, batch.Translate(err)
	}
	t.Rounds.Record(time.Since(began))
	t.applied(value)

	result, ok := value.(state.Result)
	if !ok {
		return state.Result{}, 0, errors.New("the state did not answer")
	}
	return result, index, nil
}

// applied wakes the loops for which a command has left something to do; value is its result.
func (t *term) applied(value any) {
	t.waiters.Applied(value)
	t.batches.Nudge()
}

func (t *term) Verify(ctx context.Context) error {
	return batch.Translate(t.m.cfg.Replica.VerifyLeader(ctx))
}

func (t *term) Transfer(ctx context.Context, avoid ...string) error {
	return t.m.cfg.Replica.TransferLeadership(ctx, avoid...)
}

func (t *term) Offer(ctx context.Context, server string) error {
	// The successor counts on from the clock in the log, so leases would otherwise end up to a step late.
	if _, err := t.Do(ctx, state.ClockAdvanced{Term: t.Number, Clock: t.Clock()}); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil { // a handover that fails at once would block the next one
		return err
	}
	return t.m.cfg.Replica.OfferLeadership(ctx, server)
}

// deny proposes a denial, and reports whether it took effect: otherwise it came after the end of the wait.
func (t *term) deny(ctx context.Context, d state.Deny) (denied bool, err error) {
	f, err := t.batches.Write(ctx, d)
	if err != nil {
		return false, batch.Translate(err)
	}
	value, _, err := f.Wait(ctx)
	if err != nil {
		return false, batch.Translate(err)
	}
	t.applied(value)
	r, ok := value.(state.Result)
	return ok && r.Reason == reason.None, nil
}
