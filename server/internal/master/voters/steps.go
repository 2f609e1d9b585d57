package voters

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

const (
	// stepPeriod is how often the master looks whether the servers are as the state wants them.
	stepPeriod = 500 * time.Millisecond
	// catchUpLimit is for how long a new disk is brought up to date before the master looks
	// again what is to be done: that disk may be lost, too.
	catchUpLimit = 30 * time.Second
	// absentLimit is the silence of a server after which its disk may be lost.
	absentLimit = time.Second
	// answerPoll is the pause between two looks at the answers of the other servers.
	answerPoll = 20 * time.Millisecond
)

// List changes which servers take part in the replicated log.
type List interface {
	ShowDisk(server string) (replica.ShownDisk, error)
	Feed(ctx context.Context, server string) error
	Add(ctx context.Context, server string) error
	Remove(ctx context.Context, server string) error
	Dismiss(server string) error
}

// Arranger adds, replaces and removes lock servers.
type Arranger struct {
	*tenure.Tenure
	list                List
	followConfiguration func(context.Context)
	// stepWaits has what the next step with a lock server waits for, by server.
	stepWaits sync.Map
}

// New returns the Arranger of a term. followConfiguration returns when the term reads the newest configuration.
func New(t *tenure.Tenure, list List, followConfiguration func(context.Context)) *Arranger {
	return &Arranger{Tenure: t, list: list, followConfiguration: followConfiguration}
}

// DescribeSteps says what is still to be done. t is nil on a standby.
func DescribeSteps(r tenure.Reader, self string, t *Arranger) []*gulmv1.Wait {
	l := lineupOf(r, self)
	var out []*gulmv1.Wait
	for _, s := range l.steps() {
		f := l.describe(s)
		if t != nil {
			why, _ := t.stepWaits.Load(s.server)
			f.Report, _ = why.(string)
		}
		out = append(out, f.Wait())
	}
	return out
}

// ArrangeServers makes the lock servers those that the state wants, one step at a time. Each step
// follows from the state and from the servers that have a vote, so a new master goes on where the
// last one stopped.
func (t *Arranger) ArrangeServers(ctx context.Context) error {
	for timing.Sleep(ctx, stepPeriod) {
		t.followConfiguration(ctx)
		for t.takeStep(ctx) {
		}
	}
	return nil
}

// takeStep takes the first step that is possible, and reports whether there was one.
func (t *Arranger) takeStep(ctx context.Context) bool {
	l := lineupOf(t.Reader, t.Server)
	steps := l.steps()
	for _, s := range steps {
		err := t.carryOut(ctx, &l, s)
		if ctx.Err() != nil {
			return false
		}
		if err == nil {
			t.stepWaits.Delete(s.server)
			return true
		}
		if before, _ := t.stepWaits.Swap(s.server, err.Error()); before != err.Error() {
			t.Log.Warn("change of the lock servers waits", "peer", s.server, "reason", err.Error())
		}
	}
	return len(steps) == 0 && t.replaceLost(ctx, &l)
}

// carryOut takes one step. An error says what it waits for.
func (t *Arranger) carryOut(ctx context.Context, l *lineup, s step) error {
	switch s.kind {
	case handOver:
		return t.Transfer(ctx, slices.Concat(l.unwanted(), l.toFence)...) // those would hand over in turn
	case feed:
		return t.list.Feed(ctx, s.server)
	case giveVote:
		return t.giveVote(ctx, l, s.server)
	case replaceDisk:
		shown, err := t.list.ShowDisk(s.server)
		if err == nil && shown.Generation != s.disk.Generation {
			err = fmt.Errorf("server %s has a different disk from the one that was admitted: repeat gulm_tool server replace %s", s.server, text.Operands(s.server))
		}
		if err != nil {
			return err
		}
		return t.admit(ctx, s.disk.Disk)
	case admitDisk:
		shown, err := t.list.ShowDisk(s.server)
		if err != nil {
			return err
		}
		return t.admit(ctx, state.Disk{Server: s.server, Generation: shown.Generation})
	default:
		return t.remove(ctx, l, s.server)
	}
}

// giveVote gives a server that has no vote yet one when it has caught up.
func (t *Arranger) giveVote(ctx context.Context, l *lineup, server string) error {
	if p := l.peer(server); p.LastContact < 0 || p.LastContact >= tenure.ContactLimit {
		return fmt.Errorf("server %s does not answer", server)
	}
	if l.voters() == 1 && len(l.servers) > 2 && !l.incomplete {
		// Two servers are both needed, so a third one must be ready to follow at once.
		ready := 0
		for _, p := range l.peers {
			if !p.Voter && l.isReady(p) {
				ready++
			}
		}
		if ready < 2 {
			return errors.New("it waits for a second new server, since of two servers both would be needed")
		}
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpLimit)
	defer cancel()
	return t.list.Add(ctx, server)
}

// remove takes a server out of the cluster for good.
func (t *Arranger) remove(ctx context.Context, l *lineup, server string) error {
	if l.peer(server).Voter && l.voters() <= len(l.servers) {
		return errors.New("the servers that are to be added come first")
	}
	if err := t.takeVote(ctx, server); err != nil {
		return err
	}
	result, err := t.Do(ctx, state.RemoveDisk{Term: t.Number, Server: server})
	if err == nil {
		err = tenure.Refused(result.Reason, "removal of server %s", server)
	}
	if err != nil {
		return err
	}
	return t.list.Dismiss(server)
}

// takeVote takes the vote of a server, if it has one and the others can do without it.
func (t *Arranger) takeVote(ctx context.Context, server string) error {
	if err := t.Departure.Begin(ctx); err != nil {
		return err
	}
	defer t.Departure.End()
	l, err := t.confirmWithout(ctx, server)
	if err != nil {
		return err
	}

	// Without its logout the server would be expired and its machine fenced, since it is
	// not heard of any more.
	loggedIn := false
	t.View(func(s *state.State) {
		n, _ := s.Members().Node(server)
		_, session := s.Members().ServerSession(server)
		loggedIn = session && n.State == member.LoggedIn
	})
	if loggedIn {
		if _, err := t.Do(ctx, state.ServerLeft{Server: server}); err != nil {
			return err
		}
	}

	if l.peer(server).Name == "" {
		return nil
	}
	return t.list.Remove(ctx, server)
}

// confirmWithout is checkWithout by what the servers have answered since the call: one that failed a moment ago would leave the rest
// without a quorum, perhaps for good. It waits for those that were heard of lately, up to tenure.ContactLimit.
func (t *Arranger) confirmWithout(ctx context.Context, server string) (lineup, error) {
	for began := time.Now(); ; {
		waited := time.Since(began)
		l := lineupOf(t.Reader, t.Server)
		if err := l.checkWithout(server); err != nil {
			return l, err
		}
		fresh := l
		fresh.peers = slices.Clone(l.peers)
		for i := range fresh.peers {
			if p := &fresh.peers[i]; p.LastContact >= waited {
				p.LastContact = -1
			}
		}
		if err := fresh.checkWithout(server); err == nil || !timing.Sleep(ctx, answerPoll) {
			return l, err
		}
	}
}

// replaceLost lets the empty disk of a server in that has lost its own, without an operator. It does
// so only if the configuration says so, all other servers are complete, and it has not done so
// within a day.
func (t *Arranger) replaceLost(ctx context.Context, l *lineup) bool {
	if !t.Cluster().Lock.ReplaceServers {
		return false
	}
	lost := ""
	for _, p := range l.peers {
		switch {
		case !p.Self && (p.LastContact < 0 || p.LastContact > absentLimit) && lost == "":
			lost = p.Name
		case !l.isReady(p), p.LastContact > absentLimit/2: // it may have failed at the same moment
			return false
		}
	}
	if lost == "" || t.Clock() < l.disks.PausedUntil(lost) {
		return false
	}

	shown, err := t.list.ShowDisk(lost)
	if err != nil {
		return false
	}
	err = t.LetIn(ctx, state.Replacement{Disk: state.Disk{Server: lost, Generation: shown.Generation}})
	return err == nil
}
