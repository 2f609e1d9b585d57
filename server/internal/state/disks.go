package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// Disk is the disk of one lock server.
type Disk struct {
	Server string
	// Generation was drawn when the disk was first used.
	Generation string
}

// Fields lists the disk.
func (d *Disk) Fields(c *record.Coder) {
	record.String(c, 1, &d.Server)
	record.String(c, 2, &d.Generation)
}

// Disks are the disks that take part in the cluster.
type Disks struct {
	// Cluster is the ID that was drawn when the cluster was founded; "" until the first
	// master has written it.
	Cluster string
	// Version counts the changes of Admitted, the founding included.
	Version uint64
	// Admitted has one disk for each server, by server.
	Admitted []Disk
	// Replacements are the new disks of servers whose old ones still have a vote, by server.
	Replacements []Replacement
	// Pauses are the servers whose disk the master has replaced by itself lately, by server.
	Pauses []ReplacePause
}

// Fields lists the disks.
func (d *Disks) Fields(c *record.Coder) {
	record.String(c, 1, &d.Cluster)
	record.Uint(c, 2, &d.Version)
	record.List(c, 3, &d.Admitted)
	record.List(c, 4, &d.Replacements)
	record.List(c, 5, &d.Pauses)
}

// replacePause is for how long the master replaces the disk of a server only once by itself,
// milliseconds: one that is lost again so soon has another fault than its age.
const replacePause = 24 * 60 * 60 * 1000

// ReplacePause says until when the disk of a server is replaced at the word of an operator only.
type ReplacePause struct {
	Server string
	// Until is a time of State.Clock.
	Until int64
}

// Fields lists the pause.
func (p *ReplacePause) Fields(c *record.Coder) {
	record.String(c, 1, &p.Server)
	record.Int(c, 2, &p.Until)
}

// Replacement is a new disk that was let in.
type Replacement struct {
	Disk
	// Operator is who did it, "" for the master by itself.
	Operator string
}

// Fields lists the replacement.
func (r *Replacement) Fields(c *record.Coder) {
	record.Nested(c, 1, &r.Disk)
	record.String(c, 2, &r.Operator)
}

// FoundCluster writes the founding into the log. It follows the first BeginTerm, and the RaiseLevel
// that gives a new cluster its level.
type FoundCluster struct {
	Term    uint64
	Cluster string
	Disks   []Disk
}

// Fields lists the command.
func (f *FoundCluster) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.String(c, 2, &f.Cluster)
	record.List(c, 3, &f.Disks)
}

// ReplaceDisk notes that a new disk of a server was let in. The master takes the old one out of
// the cluster, then admits this one.
type ReplaceDisk struct {
	Term uint64
	Replacement
	// Clock is as in ClockAdvanced, if the master does it by itself.
	Clock int64
}

// Fields lists the command.
func (r *ReplaceDisk) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Term)
	record.Nested(c, 2, &r.Replacement)
	record.Int(c, 3, &r.Clock)
}

// AdmitDisk lets a disk take part that was let in by ReplaceDisk, or the first one of a server
// that the configuration names. An old one has no vote any more and is refused for good.
type AdmitDisk struct {
	Term uint64
	Disk
}

// Fields lists the command.
func (a *AdmitDisk) Fields(c *record.Coder) {
	record.Uint(c, 1, &a.Term)
	record.Nested(c, 2, &a.Disk)
}

// RemoveDisk takes the disk out of the cluster of a server that the configuration does not name
// any more. It has no vote and is refused for good.
type RemoveDisk struct {
	Term   uint64
	Server string
}

// Fields lists the command.
func (r *RemoveDisk) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Term)
	record.String(c, 2, &r.Server)
}

func (FoundCluster) command() {}
func (ReplaceDisk) command()  {}
func (AdmitDisk) command()    {}
func (RemoveDisk) command()   {}

// Disks returns the disks that take part, for reading only.
func (s *State) Disks() Disks { return s.disks }

// Clone returns a copy that shares nothing.
func (d Disks) Clone() Disks {
	d.Admitted = slices.Clone(d.Admitted)
	d.Replacements = slices.Clone(d.Replacements)
	d.Pauses = slices.Clone(d.Pauses)
	return d
}

// Has reports whether a server has an admitted disk.
func (d Disks) Has(server string) bool {
	_, has := slices.BinarySearchFunc(d.Admitted, server, diskByServer)
	return has
}

// PausedUntil returns until which time of the clock the disk of a server is replaced at the word
// of an operator only, 0 for no pause.
func (d Disks) PausedUntil(server string) int64 {
	if i, paused := slices.BinarySearchFunc(d.Pauses, server, pauseByServer); paused {
		return d.Pauses[i].Until
	}
	return 0
}

func diskByServer(d Disk, server string) int               { return cmp.Compare(d.Server, server) }
func replacementByServer(r Replacement, server string) int { return cmp.Compare(r.Server, server) }
func pauseByServer(p ReplacePause, server string) int      { return cmp.Compare(p.Server, server) }

// removeServer removes the element of a server from a list. An empty list is nil, as in a state
// from a snapshot.
func removeServer[T any](list *[]T, server string, compare func(T, string) int) (removed bool) {
	i, known := slices.BinarySearchFunc(*list, server, compare)
	if !known {
		return false
	}
	if *list = slices.Delete(*list, i, i+1); len(*list) == 0 {
		*list = nil
	}
	return true
}

func (s *State) foundCluster(c FoundCluster) Result {
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case s.disks.Cluster != "":
		return Result{Reason: reason.WrongState}
	case c.Cluster == "":
		return Result{Reason: reason.Invalid}
	}
	s.disks = Disks{Cluster: c.Cluster, Version: 1}
	for _, d := range c.Disks {
		s.admit(d)
	}
	return Result{}
}

// admit makes a disk the one of its server.
func (s *State) admit(d Disk) {
	list := &s.disks.Admitted
	i, known := slices.BinarySearchFunc(*list, d.Server, diskByServer)
	if known {
		(*list)[i] = d
		return
	}
	*list = slices.Insert(*list, i, d)
}

func (s *State) replaceDisk(c ReplaceDisk) Result {
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case s.disks.Cluster == "" || c.Server == "" || c.Generation == "":
		return Result{Reason: reason.Invalid}
	case slices.Contains(s.disks.Admitted, c.Disk), !s.IsServer(c.Server):
		return Result{Reason: reason.WrongState}
	}
	if c.Operator == "" {
		s.advanceClock(c.Clock)
		if s.clock < s.disks.PausedUntil(c.Server) {
			return Result{Reason: reason.Paused}
		}
		removeServer(&s.disks.Pauses, c.Server, pauseByServer)
		i, _ := slices.BinarySearchFunc(s.disks.Pauses, c.Server, pauseByServer)
		s.disks.Pauses = slices.Insert(s.disks.Pauses, i, ReplacePause{c.Server, s.clock + replacePause})
	}

	// A server may have lost its next disk before that was admitted.
	list := &s.disks.Replacements
	i, known := slices.BinarySearchFunc(*list, c.Server, replacementByServer)
	if !known {
		*list = slices.Insert(*list, i, Replacement{})
	}
	(*list)[i] = c.Replacement
	return Result{}
}

func (s *State) admitDisk(c AdmitDisk) Result {
	if c.Term != s.term {
		return Result{Reason: reason.StaleTerm}
	}
	i, replaced := slices.BinarySearchFunc(s.disks.Replacements, c.Server, replacementByServer)
	added := s.disks.Cluster != "" && s.Configuration().Version > 0 && s.IsServer(c.Server) && !s.disks.Has(c.Server)
	if replaced && s.disks.Replacements[i].Disk != c.Disk || !replaced && !added || c.Generation == "" {
		return Result{Reason: reason.NotPending}
	}
	if !replaced {
		s.note(Event{Kind: ServerAdded, NodeID: member.NodeID{Node: c.Server}})
	}
	removeServer(&s.disks.Replacements, c.Server, replacementByServer)
	s.admit(c.Disk)
	s.disks.Version++
	return Result{}
}

func (s *State) removeDisk(c RemoveDisk) Result {
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case s.IsServer(c.Server):
		return Result{Reason: reason.WrongState}
	}
	removeServer(&s.disks.Replacements, c.Server, replacementByServer)
	removeServer(&s.disks.Pauses, c.Server, pauseByServer)
	s.enter(c.Server) // it is not one that has left for a while
	if !removeServer(&s.disks.Admitted, c.Server, diskByServer) {
		return Result{Reason: reason.NotPending}
	}
	s.disks.Version++
	return Result{}
}

// IsServer reports whether the configuration names a lock server, or there is none yet.
func (s *State) IsServer(name string) bool {
	c := s.Configuration()
	return c.Version == 0 || slices.Contains(c.Servers, name)
}

// checkDisks returns which disk cannot be in the state.
func (s *State) checkDisks() error {
	d := &s.disks
	if (d.Cluster == "") != (d.Version == 0) || d.Cluster == "" && len(d.Admitted)+len(d.Replacements) > 0 {
		return errors.New("there are disks of servers without a cluster")
	}
	for i, a := range d.Admitted {
		if i > 0 && d.Admitted[i-1].Server >= a.Server {
			return fmt.Errorf("the disk of server %q is out of place", a.Server)
		}
	}
	for i, r := range d.Replacements {
		if i > 0 && d.Replacements[i-1].Server >= r.Server || slices.Contains(d.Admitted, r.Disk) {
			return fmt.Errorf("the new disk of server %q is out of place, or admitted already", r.Server)
		}
	}
	for i, p := range d.Pauses {
		if i > 0 && d.Pauses[i-1].Server >= p.Server {
			return fmt.Errorf("the pause of server %q is out of place", p.Server)
		}
	}
	return nil
}
