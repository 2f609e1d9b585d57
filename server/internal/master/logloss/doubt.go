package logloss

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"lock_gulmd/fence"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/reason"
)

// Logs says what the lock servers have shown of their logs.
type Logs interface {
	ShownLog(server string) (replica.LogEnd, bool)
	HasMajority(former []string) bool
}

// attendance says whether nodes have come back after a start of the whole cluster, and what their reboots prove.
type attendance interface {
	NodesBack(*state.State) bool
	WhyNoProof(hardware string) string
	WhyNoProofFor(s *state.State, node string) string
}

// Doubt is what a term knows about the machines after a possible loss.
type Doubt struct {
	*tenure.Tenure
	arrivals attendance
	logs     Logs
	devices  devices

	// waitsSince is the end of the takeover, from which the waits of a doubt count. It is never before Began.
	waitsSince time.Time
	// attached is when refuseRenewals first found each node. Only it uses this.
	attached map[string]time.Time
	// pause is used only by expireForgotten.
	pause tenure.PauseWatch
	// plans are those that assessPlans has last found, by node. canFence reads them with and without mu.
	plans atomic.Pointer[map[string]fence.Plan]

	// judging is held from a decision on a refused node until its command has a result, so that a reboot and an expiry are never both
	// accepted. It is taken before the state's lock.
	judging *semaphore.Weighted

	// mu is taken after the state's lock, and before that of Beats.
	mu sync.Mutex
	// over is closed and replaced whenever a doubt has ended.
	over chan struct{}
	// cleared are the sessions that have shown a position in this log, and nodeDaemons those of them that belong to one.
	cleared, nodeDaemons map[uint64]bool
	// reported are the nodes that have shown such a position with a login or logout.
	reported map[string]bool
	// accounted are the nodes that had only cleared sessions at some moment, and those of accountExpired. None of them is refused.
	accounted map[string]bool
	// unrecorded are the machines that are ahead where the state cannot record that; see recordsAhead.
	unrecorded map[string]state.Machine
	// refused has the same nodes as Beats refuses: both change only under mu.
	refused map[string]refusal
	// answering are the lock servers that answer, as of the last look. daemons are those that cannot speak for their
	// machines, because a node daemon runs there, or a process there has seen lost entries.
	answering, daemons map[string]bool
	// majority is when a majority of the servers first took part, as of the last look.
	majority time.Time
	// leasesFrom is the running time after which no lost lease was renewed, as of the last look, and renewed the newest
	// message that may have renewed one; see outwaitLeases.
	leasesFrom time.Duration
	renewed    time.Time
}

// New returns the Doubt of a term. It has work only if the state has an open doubt, or a machine reveals a loss.
func New(t *tenure.Tenure, a attendance, l Logs, d devices) *Doubt {
	return &Doubt{
		Tenure: t, arrivals: a, logs: l, devices: d, waitsSince: time.Now(), attached: map[string]time.Time{}, over: make(chan struct{}),
		cleared: map[uint64]bool{}, nodeDaemons: map[uint64]bool{}, reported: map[string]bool{}, accounted: map[string]bool{},
		unrecorded: map[string]state.Machine{}, refused: map[string]refusal{}, judging: semaphore.NewWeighted(1),
	}
}

// Begin lets the waits of a doubt count from now, the end of the takeover.
func (t *Doubt) Begin() { t.waitsSince = time.Now() }

// Ended returns a channel that is closed when the open doubt has ended, or at once if there is none.
func (t *Doubt) Ended() <-chan struct{} {
	t.mu.Lock()
	over := t.over // first, or it could be the one for the next doubt
	t.mu.Unlock()
	if t.current().Open() {
		return over
	}
	none := make(chan struct{})
	close(none)
	return none
}

// current returns the doubt of the state without the lists that change in place.
func (t *Doubt) current() *state.Doubt {
	var d state.Doubt
	t.View(func(s *state.State) { d = *s.Doubt() })
	d.Settled, d.Ahead, d.Gaps = nil, nil, nil
	return &d
}

// ResolveDoubt ends each doubt as soon as nothing that is lost can matter, until ctx ends.
func (t *Doubt) ResolveDoubt(ctx context.Context) error {
	if d := t.current(); d.Open() && t.Cluster().LeasesOnly() {
		t.Log.Error("committed entries may be lost: nothing is granted until every machine has reported, or the cluster's lease has passed",
			"index", d.BeforeIndex, "servers", d.Absent)
	} else if d.Open() {
		t.Log.Error("committed entries may be lost: nothing is granted until every node has attached, rebooted, or is fenced",
			"index", d.BeforeIndex, "servers", d.Absent)
	}
	for timing.Sleep(ctx, t.LookPeriod()) {
		if err := t.expireRefused(ctx); err != nil {
			return err
		}
		if d := t.current(); d.Open() {
			if err := t.look(ctx, d); err != nil {
				return err
			}
		}
	}
	return nil
}

// look ends an open doubt, or does the next thing that it waits for.
func (t *Doubt) look(ctx context.Context, d *state.Doubt) error {
	t.noteServers()
	t.excuseSilence()
	if err := t.spareServers(ctx); err != nil {
		return err
	}
	t.outwaitLeases()
	why := t.nothingLost(d)
	if why == "" {
		return t.expireForgotten(ctx)
	}

	result, err := t.closeDoubt(ctx, d, why)
	if err != nil || result.Reason == reason.InUse { // a machine was found ahead meanwhile
		return err
	}
	if err := tenure.Refused(result.Reason, "end of possible log loss"); err != nil {
		return err
	}
	t.Log.Warn("locks are granted again", "reason", why, "dur", time.Since(t.waitsSince))
	t.spareUnknown()
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.over)
	t.over = make(chan struct{})
	return nil
}

// nothingLost returns why a doubt can end, "" if it cannot yet. Unless all Logs are known it lasts for
// one expiry at least: a node that hears of an earlier master only has given up its locks by then.
func (t *Doubt) nothingLost(d *state.Doubt) string {
	var l diagnosis.LogLoss
	t.View(func(s *state.State) { l = t.Awaited(s) })
	leasesOnly := t.Cluster().LeasesOnly()
	switch {
	case len(l.Ahead) == 0 && t.allLogsShown(d):
		return "the missing lock servers have no later entries"
	case l.Incomplete, l.Left >= 0:
	case leasesOnly && len(l.Unreported) == 0:
		return "every machine has reported"
	case leasesOnly && l.LeaseLeft == 0:
		return "the cluster's lease has passed"
	case !leasesOnly && len(l.Ahead)+len(l.Nodes) == 0:
		return "every node is accounted for"
	}
	return ""
}

// allLogsShown reports whether this server opened the doubt, and every server that was absent has
// shown since, before it took anything, that its log had no entry that is not in this one.
func (t *Doubt) allLogsShown(d *state.Doubt) bool {
	for _, server := range d.Absent {
		end, shown := t.logs.ShownLog(server)
		if !shown || !end.Ours || end.Index >= d.Index {
			return false
		}
	}
	return d.Opened == t.Number && len(d.Absent) > 0
}

// closeDoubt commits the end of a doubt. Nothing shows what a machine wrote or mounted that has failed since. So only the logs of
// the missing servers keep the value blocks valid. The blocks are invalidated first, since the end of the doubt grants locks.
func (t *Doubt) closeDoubt(ctx context.Context, d *state.Doubt, why string) (state.Result, error) {
	end := state.CloseDoubt{Term: t.Number, Reason: why}
	if !t.allLogsShown(d) {
		if err := t.invalidateValues(ctx); err != nil {
			return state.Result{}, err
		}
		end.MountsLost = true
	}
	return t.Do(ctx, end)
}

// invalidateValues commits that no value block is valid.
func (t *Doubt) invalidateValues(ctx context.Context) error {
	result, err := t.Do(ctx, state.InvalidateValues{Term: t.Number})
	if err != nil {
		return err
	}
	return tenure.Refused(result.Reason, "invalidation of the value blocks")
}
