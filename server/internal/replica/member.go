package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/handshake"
)

const (
	// caughtUpPoll is how often Add checks whether the new server has caught up.
	caughtUpPoll = 50 * time.Millisecond
	// caughtUpLag is how many entries a new server may lack when it gets its vote.
	caughtUpLag = 64
)

// ErrAdmitted is why ShowDisk has no empty disk of a server that runs on the one in the roster.
var ErrAdmitted = errors.New("already runs on an admitted disk")

// ShownDisk is what a server shows of its disk.
type ShownDisk struct {
	Generation string    // 16 random bytes in hexadecimal, drawn when the disk was first used
	Created    time.Time // when that was, by the server's clock
	Host       string    // the name of its host then
	Former     string    // cluster that the server has belonged to, "" for none
}

// Roster lists the Disks that take part in a Cluster, by server. The first one is drawn at the founding, before there is a log;
// each later Version comes from a command in the log.
type Roster = handshake.Roster

// Roster returns the newest roster that this server knows, for reading only.
func (r *Replica) Roster() Roster { return r.registry.Roster() }

// Configured reports whether the configuration has a server called name.
func (r *Replica) Configured(name string) bool { return r.cfg.servers.Has(name) }

// ShowDisk connects to the server called name and returns the empty disk that it shows
// now. An error, such as ErrAdmitted, says why there is none, or why the two servers do not talk.
func (r *Replica) ShowDisk(name string) (ShownDisk, error) {
	if name == r.cfg.Server {
		return ShownDisk{}, fmt.Errorf("server %s %w", name, ErrAdmitted)
	}
	if !r.Configured(name) {
		return ShownDisk{}, fmt.Errorf("server %s has no empty disk to show to server %s: give the name of another configured server", name, r.cfg.Server)
	}

	s := r.layer.Ask(name)
	aboutToJoin := s.Refusal.Code == handshake.VerdictUnfounded && shownDisk(s.Hello).Generation == r.Roster().Disks[name]
	switch {
	case s.Err != nil:
		return ShownDisk{}, fmt.Errorf("server %s does not answer: %w; start it, with an empty data directory only if its disk is lost", name, s.Err)
	case aboutToJoin:
		return ShownDisk{}, fmt.Errorf("server %s %w", name, ErrAdmitted)
	case s.Refusal.Code != handshake.VerdictOK && s.Refusal.Code != handshake.VerdictNewDisk && s.Refusal.Code != handshake.VerdictNewServer:
		return ShownDisk{}, errors.New(s.Refusal.Text)
	case s.Hello.Roster.Cluster != "":
		return ShownDisk{}, fmt.Errorf("server %s %w", name, ErrAdmitted)
	}
	return shownDisk(s.Hello), nil
}

// shownDisk returns what a server shows of its disk.
func shownDisk(h handshake.Hello) ShownDisk {
	return ShownDisk{Generation: fmt.Sprintf("%x", h.Generation), Created: time.UnixMilli(h.Created), Host: h.Host, Former: h.Former}
}

// Remove takes the server called name out of the cluster: it neither votes nor
// counts any more. It is the first step of replacing a server's disk and must be
// called on the leader. It returns when the change is committed.
func (r *Replica) Remove(ctx context.Context, name string) error {
	if name == r.cfg.Server {
		return fmt.Errorf("server %s cannot remove itself: hand leadership over and remove it on the new leader", name)
	}
	r.registry.NoteChanged(name, r.leadershipNow().Term)
	if err := r.changeServers(ctx, func() raft.Future { return r.raft.RemoveServer(raft.ServerID(name), 0, 0) }); err != nil {
		return fmt.Errorf("server %s not removed: %w", name, err)
	}
	r.transport.Forget(name)
	r.log.Info("server removed from the cluster", slog.String("peer", name))
	return nil
}

// Dismiss tells a server that it was removed, if it can be reached. Call it when the machine's
// roster has no disk of that server any more.
func (r *Replica) Dismiss(name string) error {
	if err := r.layer.RefreshRoster(); err != nil {
		return err
	}
	r.layer.Ask(name)
	return nil
}

// Feed takes a configured server into the cluster without a vote: it gets the data. Call it on
// the leader, after its disk is in the roster, and after Remove has returned if it had another one.
func (r *Replica) Feed(ctx context.Context, name string) error {
	if !r.Configured(name) || name == r.cfg.Server {
		return fmt.Errorf("server %s cannot be added by server %s: give the name of another configured server", name, r.cfg.Server)
	}
	r.registry.NoteChanged(name, r.leadershipNow().Term)
	// Its old disk may have answered once more after Remove.
	r.transport.Forget(name)
	if err := r.changeServers(ctx, func() raft.Future { return r.raft.AddNonvoter(raft.ServerID(name), raft.ServerAddress(name), 0, 0) }); err != nil {
		return fmt.Errorf("server %s not added: %w", name, err)
	}
	return nil
}

// Add gives a server a vote when it has caught up; before, it does the part of Feed if that was
// not done. It may be repeated after an error.
func (r *Replica) Add(ctx context.Context, name string) error {
	id, fed := raft.ServerID(name), false
	for _, s := range r.raft.GetConfiguration().Configuration().Servers {
		if s.ID == id && s.Suffrage == raft.Voter {
			return fmt.Errorf("server %s is a voter already: remove it first, its new disk does not know what the old one promised", name)
		}
		fed = fed || s.ID == id
	}

	// Without a vote at first: until it has the data it must not count for a majority.
	if !fed {
		if err := r.Feed(ctx, name); err != nil {
			return err
		}
	}
	if err := r.awaitCaughtUp(ctx, name); err != nil {
		return fmt.Errorf("server %s added, but without a vote: %w", name, err)
	}
	if err := r.changeServers(ctx, func() raft.Future { return r.promote(id) }); err != nil {
		return fmt.Errorf("server %s added, but without a vote: %w", name, err)
	}
	r.log.Info("server added to the cluster", slog.String("peer", name))
	return nil
}

// promote gives a server its vote. raft sends the entry before it counts the new voter, and ignores an acknowledgement that arrives
// in between. Only a later entry makes up for that, and an idle cluster writes none.
func (r *Replica) promote(id raft.ServerID) raft.Future {
	change := r.raft.AddVoter(id, raft.ServerAddress(id), 0, 0)
	r.raft.Barrier(0)
	return change
}

// changeServers makes every change of the list of servers. raft would count the entries that are not yet committed by the new
// list, whose majority may be smaller, although no follower knows of it. So commands are held back until the earlier ones have
// their answers and raft has taken the change. A leader without a majority loses its lease, which ends both waits.
func (r *Replica) changeServers(ctx context.Context, call func() raft.Future) error {
	if err := r.mayPropose(); err != nil {
		return err
	}
	return r.callRaft(ctx, func() raft.Future {
		answered := <-r.intake
		defer func() { r.intake <- answered }()
		select {
		case <-answered:
			return call()
		case <-r.gone:
			return failedCall{raft.ErrRaftShutdown}
		case <-ctx.Done():
			return failedCall{ctx.Err()}
		}
	})
}

// failedCall is the future of a call that has not reached raft.
type failedCall struct{ err error }

func (f failedCall) Error() error { return f.err }

// awaitCaughtUp waits until the server holds everything that is committed now, and lacks
// fewer than caughtUpLag of the entries that came since, also in its machine: with more it could not
// take over at once if the leader fails, although its vote is needed.
func (r *Replica) awaitCaughtUp(ctx context.Context, name string) error {
	goal := r.raft.CommitIndex()
	for {
		l := r.leadershipNow()
		if !l.Leading {
			return ErrNotLeader
		}
		if c, ok := r.transport.Contact(name, l.Term); ok && !c.Newcomer && c.Match >= goal && c.Match+caughtUpLag > r.raft.CommitIndex() && r.hasCaughtUp(c.Applied) {
			return nil
		}
		select {
		case <-time.After(caughtUpPoll):
		case <-r.stop:
			return ErrStopped
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
