package session

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

// Leader is what a watcher knows about an election.
type Leader struct {
	Token  uint64
	Node   string
	Value  string
	Unsure bool
}

// WatchLeader returns the leader of an election, and then each change.
func WatchLeader(ctx context.Context, name string, options ...RunOption) iter.Seq2[Leader, error] {
	r := newRun(options)
	r.config.job, r.config.OnEnd, r.config.Lease = gulmv1.JobWait_JOB_WAIT_UNSPECIFIED, ReleaseLocks, 0 // it protects no work
	// A lockspace that a watcher had created with the wrong policy would shut the candidates out.
	r.join = JoinOptions{Policy: r.join.Policy, Lease: r.join.Lease, Existing: true}
	observe := func(ctx context.Context, report func(job.Sighting)) error {
		return (&watcher{options: r, name: name, report: report}).run(ctx)
	}
	return func(yield func(Leader, error) bool) {
		err := job.FollowLeader(ctx, observe, job.AnswerTimeout, func(l job.Leader) bool { return yield(Leader(l), nil) })
		if err != nil {
			yield(Leader{Unsure: true}, fmt.Errorf("watch leader of %q in lockspace %q: %w", name, r.lockspace, err))
		}
	}
}

const (
	// A watcher asks so many times within the expiry time, and relies on an answer for two of these periods.
	looksPerExpiry = 3
	// Without a leader there is no lock to wait for. The pause between two looks then grows from vacancyMin to vacancyMax.
	vacancyMin = 10 * time.Millisecond
	vacancyMax = time.Second
)

// watcher makes the requests of WatchLeader. DESIGN.md describes the locks.
type watcher struct {
	options *run
	name    string
	report  func(job.Sighting)

	// node is the present session, and space what the present look has joined.
	node  *Node
	space *Lockspace
}

// run watches in one session after the other.
func (w *watcher) run(ctx context.Context) error {
	if err := checkDerivable(w.name); err != nil {
		return err
	}
	for {
		err := w.runSession(ctx)
		if !stream.EndsSession(err) && !errors.Is(err, ErrLimit) {
			return err
		}
		w.report(job.Sighting{Leader: job.Leader{Unsure: true}})
		if !timing.Sleep(ctx, limitPause) {
			return context.Cause(ctx)
		}
	}
}

func (w *watcher) runSession(ctx context.Context) error {
	n, err := Dial(ctx, w.options.config)
	if err != nil {
		return err
	}
	defer func() { _ = n.logoutOfRun(ctx) }() // the reason for the end says more
	w.node = n
	for pause := vacancyMin; ; pause = min(2*pause, vacancyMax, w.period()) {
		followed, err := w.look(ctx)
		if err != nil {
			return err
		}
		if followed {
			pause = vacancyMin
		} else if !timing.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}

func (w *watcher) period() time.Duration { return w.node.Expiry() / looksPerExpiry }

// saw reports the answer to a question that was asked at the given time.
func (w *watcher) saw(l job.Leader, asked time.Time) {
	w.report(job.Sighting{Leader: l, Until: asked.Add(2 * w.period())})
}

// look reports the present state. If there is a leader, it follows that one to its end, and returns true.
func (w *watcher) look(ctx context.Context) (followed bool, err error) {
	asked := time.Now()
	w.space, err = w.options.joinOn(ctx, w.node)
	if errors.Is(err, ErrNoLockspace) {
		w.saw(job.Leader{}, asked)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	holder, err := w.announcer(ctx)
	if holder != nil {
		asked, err = w.follow(ctx, holder)
	}
	if err != nil {
		return false, err
	}
	w.saw(job.Leader{}, asked)
	// A member would keep the lockspace, so that the next candidates could not change its lease.
	return holder != nil, w.space.Leave(ctx)
}

// announcer returns the holder of the election's lock, nil unless there is one whose announcement is complete.
func (w *watcher) announcer(ctx context.Context) (*gulmv1.Holder, error) {
	holder, err := w.holderOf(ctx, w.name)
	if holder == nil {
		return nil, err
	}
	return w.holderOf(ctx, names.Announced(w.name, holder.GetSession()))
}

// holderOf returns who has a lock in EX, nil for no one.
func (w *watcher) holderOf(ctx context.Context, name string) (*gulmv1.Holder, error) {
	holders, err := queryHolders(ctx, w.space, name, CR)
	if len(holders) == 0 {
		return nil, err
	}
	return holders[0], nil
}

// follow reports a leader again and again, until it has ended. It returns the time of its last question.
func (w *watcher) follow(ctx context.Context, holder *gulmv1.Holder) (asked time.Time, err error) {
	var waiter sync.WaitGroup
	defer waiter.Wait()
	leading, ended := context.WithCancel(ctx)
	defer ended()
	waiter.Go(func() {
		// This only makes the news faster, so an error does no harm. No leader requests this name again.
		if l, err := w.space.Lock(leading, names.Announced(w.name, holder.GetSession()), CR, WithOwner(names.StandbyOwner)); err == nil {
			l.giveUp()
			ended()
		}
	})

	leader, err := w.read(ctx, holder)
	if err != nil {
		return asked, err
	}
	for {
		// The first round also shows that the parts were read before the leader released them.
		asked = time.Now()
		loggedIn := w.isLoggedIn(ctx, holder)
		switch now, err := w.announcer(ctx); {
		case now.GetSession() != holder.GetSession():
			return asked, err
		case loggedIn && !now.GetRetained():
			w.saw(leader, asked)
		default:
			w.saw(job.Leader{Unsure: true}, asked)
		}
		if !timing.Sleep(leading, w.period()) {
			return asked, nil
		}
	}
}

// isLoggedIn reports whether the node of a holder is known to be. In a leases-only cluster, the locks of a failed node look like any
// others until their lease ends.
func (w *watcher) isLoggedIn(ctx context.Context, holder *gulmv1.Holder) bool {
	ctx, cancel := context.WithTimeout(ctx, w.node.Expiry())
	defer cancel()
	nodes := w.space.askMembers(ctx, "ask for the leader's node", holder.GetSession()).GetNodes()
	return slices.ContainsFunc(nodes, func(n *gulmv1.Node) bool {
		return n.GetName() == holder.GetNode() && n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN
	})
}

// read returns an announcement. It ignores ValueNotValid: the log has the writes before the grant that completes the announcement.
func (w *watcher) read(ctx context.Context, holder *gulmv1.Holder) (job.Leader, error) {
	var data []byte
	for part := 1; part <= job.MaxAnnouncementLen; part++ {
		l, err := w.space.Lock(ctx, names.JobPart(w.name, holder.GetSession(), part), NL, Value)
		if err != nil {
			return job.Leader{}, err
		}
		data = append(data, l.Value()...)
		l.giveUp()
		if token, value, complete := job.DecodeAnnouncement(data); complete {
			return job.Leader{Token: token, Node: holder.GetNode(), Value: value}, nil
		}
	}
	return job.Leader{Unsure: true}, nil
}
