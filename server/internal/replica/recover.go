package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/storage"
)

// Recovery says how a new cluster is begun by one server after a majority of the disks of the old
// one was lost for good.
type Recovery struct {
	// Off are servers of which an operator says that they are off for good, or at least the disks
	// that they had.
	Off []string
	// Saved: the image is of a saved state, and the data folder of this server is empty.
	Saved bool
	// Begin returns the image of the machine with which the new cluster begins, and may raise
	// Term and Index.
	Begin func(b *Beginning) (Image, error)
}

// Beginning is what the new cluster begins with.
type Beginning struct {
	// Roster has the new ID, and the disk of this server.
	Roster Roster
	// Term and Index are those of the image. They are above all that this server knows.
	Term, Index uint64
	// Present are the other servers that answer: their disks are empty.
	Present []PresentServer
}

// PresentServer is a server that takes part in the new cluster.
type PresentServer struct {
	Name string
	ShownDisk
	// Unused: nothing uses locks on its machine.
	Unused bool
}

// UnconfirmedError refuses a recovery until an operator says that these servers are off, or the disks
// that they had.
type UnconfirmedError struct {
	Servers []string
	// Reasons has one for each server.
	Reasons []string
}

// Error implements error.
func (e *UnconfirmedError) Error() string {
	return fmt.Sprintf("%s; confirm that they are permanently off, or the disks that they had, with --off %s",
		strings.Join(e.Reasons, "; "), strings.Join(e.Servers, " --off "))
}

// Recover begins a new cluster with this server alone. It is refused while another server answers
// that has data, with an *UnconfirmedError until r.Off has all that may have some, and while there is a
// leader. Otherwise this server ends as after Fail, in the new cluster or, after an error, perhaps still in
// the old one: which of them shows when it is opened again.
func (r *Replica) Recover(rec Recovery) error {
	r.layer.Founding.Lock()
	defer r.layer.Founding.Unlock()
	if err := r.mayRecover(rec.Saved); err != nil {
		return err
	}
	b, err := r.planRecovery(rec)
	if err != nil {
		return err
	}
	image, err := rec.Begin(b)
	if err != nil {
		return err
	}
	defer image.Release()

	// From here on no other server hears from this one, and the process ends in any case.
	r.layer.SeverConnections(ErrRecovered)
	if err := r.registry.Begin(b.Roster, b.Term, func() error { return r.writeBeginning(b, image) }); err != nil {
		r.Fail(fmt.Errorf("new cluster not started: %w", err))
		return err
	}
	r.end(ErrRecovered, func() {
		r.log.Warn("new cluster begun", slog.String("server", r.cfg.Server), slog.String("cluster", r.cfg.Cluster),
			slog.Uint64("term", b.Term), slog.Uint64("index", b.Index), slog.Any("absent", rec.Off))
	})
	return nil
}

// mayRecover returns why this server cannot begin a new cluster.
func (r *Replica) mayRecover(saved bool) error {
	self, s := r.cfg.Server, r.Status()
	switch {
	case s.Failed != nil:
		return s.Failed
	case s.Leading, s.Leader != "" && !r.succession.Failover.LostLeader(s.Leader): // raft names a lost one for some seconds
		return errors.New("the cluster has a master: admit new disks with gulm_tool server replace NAME")
	case saved && r.registry.IsMember():
		return fmt.Errorf("server %s has data: recover from these, or stop it, move its data directory away and start it again", self)
	case !saved && !r.registry.IsMember():
		return fmt.Errorf("the data directory of server %s is empty: name a server that has data, or use a backup", self)
	}
	return nil
}

// planRecovery asks all other servers what they have, and returns what the new cluster begins with.
func (r *Replica) planRecovery(rec Recovery) (*Beginning, error) {
	own := r.registry.Hello("")
	b := &Beginning{
		Roster: Roster{Cluster: disk.RandomHex(len(storage.Generation{})), Version: 1, Disks: map[string]string{r.cfg.Server: fmt.Sprintf("%x", own.Generation)}},
		Term:   election.DoubtTerm(r.raft.CurrentTerm()), Index: r.raft.LastIndex() + 1,
	}
	unconfirmed := &UnconfirmedError{}
	confirm := func(server, format string, args ...any) {
		if !slices.Contains(rec.Off, server) {
			unconfirmed.Servers = append(unconfirmed.Servers, server)
			unconfirmed.Reasons = append(unconfirmed.Reasons, fmt.Sprintf(format, args...))
		}
	}
	if own.Former != "" {
		confirm(own.Server, "server %s has belonged to the cluster, and its data directory is empty", own.Server)
	}

	var refused []error
	for i, s := range r.layer.AskOthers() {
		server := r.cfg.forRoster().Others()[i].Name
		switch {
		case s.Err != nil:
			confirm(server, "server %s does not answer (%v)", server, s.Err)
			continue
		case s.Hello.Roster.Cluster != "":
			refused = append(refused, fmt.Errorf("server %s answers and has data: start the others, or, if a majority is lost, stop it and name it with --off", server))
			continue
		case s.Refusal.Code != handshake.VerdictOK && s.Refusal.Code != handshake.VerdictNewDisk && s.Refusal.Code != handshake.VerdictUnfounded &&
			s.Refusal.Code != handshake.VerdictConfig: // the new cluster has its own configuration
			refused = append(refused, errors.New(s.Refusal.Text))
			continue
		case s.Hello.Former != "":
			confirm(server, "server %s has belonged to the cluster, and its data directory is empty", server)
		}
		b.Present = append(b.Present, PresentServer{Name: server, ShownDisk: shownDisk(s.Hello), Unused: s.Hello.Unused})
	}
	if err := errors.Join(refused...); err != nil {
		return nil, err
	}
	if len(unconfirmed.Servers) > 0 {
		return nil, unconfirmed
	}
	return b, nil
}

// writeBeginning writes the snapshot with which the new cluster begins.
func (r *Replica) writeBeginning(b *Beginning, image Image) error {
	hurry := make(chan struct{})
	close(hurry)
	alone := raft.Configuration{Servers: []raft.Server{voter(r.cfg.Server)}}
	sink, err := (&storage.SnapStore{Inner: r.disk.Snaps}).Create(raft.SnapshotVersionMax, b.Index, b.Term, alone, 1, r.transport)
	if err != nil {
		return err
	}
	return fsmImage{image, hurry}.Persist(sink)
}

// Commands calls apply with the commands of this server's log from the given index on, also with
// those of which it is not known whether they were committed.
func (r *Replica) Commands(from uint64, apply func(index uint64, command []byte) error) error {
	last, err := r.disk.Log.LastIndex()
	if err != nil {
		return err
	}
	for i := from; i <= last; i++ {
		var l raft.Log
		if err := r.disk.Log.GetLog(i, &l); err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
		if l.Type != raft.LogCommand {
			continue
		}
		command, err := storage.Unseal(l.Data)
		if err == nil {
			err = apply(i, command)
		}
		if err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
	}
	return nil
}

// HasMajority reports whether the servers that have a vote are a majority of the configured ones, and of
// those of the former cluster that are still configured. In a cluster that was begun by Recover they are
// not at first.
func (r *Replica) HasMajority(former []string) bool {
	var voters []string
	for _, p := range r.Status().Peers {
		if p.Voter {
			voters = append(voters, p.Name)
		}
	}
	majority := func(of []string) bool {
		here := 0
		for _, server := range of {
			if slices.Contains(voters, server) {
				here++
			}
		}
		return here > len(of)/2
	}

	var configured []string
	for _, p := range r.cfg.servers.All() {
		configured = append(configured, p.Name)
	}
	former = slices.DeleteFunc(slices.Clone(former), func(server string) bool { return !r.Configured(server) })
	return majority(configured) && (len(former) == 0 || majority(former))
}
