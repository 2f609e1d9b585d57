package replica

import (
	"errors"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/memstore"
	"lock_gulmd/server/internal/replica/storage"
)

// Memory holds the stores of one server in memory, for tests. Like a disk it
// outlives the replica that uses it. It also keeps what a real server keeps in
// Config.MarkDir, which survives Crash but not PowerCut.
type Memory struct {
	data *memstore.Stores
	// noRedial is a fault of the server: see OmitRedial.
	noRedial bool
}

// NewMemory returns empty stores.
func NewMemory() *Memory { return &Memory{data: memstore.New()} }

// Wipe returns the stores of the same machine with an empty data folder, as after a
// reinstallation, or if the folder's disk is not mounted. What the machine keeps
// outside that folder is still there.
func (m *Memory) Wipe() *Memory {
	m.data.Mu.Lock()
	defer m.data.Mu.Unlock()
	empty := NewMemory()
	empty.data.Member = maps.Clone(m.data.Member)
	empty.data.Watch = m.data.Watch
	return empty
}

// Crash ends these stores as the kill of a process does: every later call fails and
// writes nothing. It returns what they held, for the next Open.
func (m *Memory) Crash() *Memory {
	m.data.Mu.Lock()
	defer m.data.Mu.Unlock()
	m.data.Dead = true
	c := m.copyLocked()
	c.data.Mark = m.data.Mark
	return c
}

// PowerCut is Crash for the whole machine: the server that starts on the returned
// stores cannot prove that they have forgotten nothing.
func (m *Memory) PowerCut() *Memory {
	c := m.Crash()
	c.data.Mark = nil
	return c
}

// ForgetEnd removes the newest n entries of the log, as a disk does that has reported
// writes as done which it had not made. The stores must not be open.
func (m *Memory) ForgetEnd(n int) {
	m.data.Mu.Lock()
	defer m.data.Mu.Unlock()
	for ; n > 0 && len(m.data.Logs) > 1; n-- {
		delete(m.data.Logs, m.data.Last)
		m.data.Last--
	}
}

// Len returns the number of entries in the log.
func (m *Memory) Len() int {
	m.data.Mu.Lock()
	defer m.data.Mu.Unlock()
	return len(m.data.Logs)
}

// Copy returns a copy of the stores as they are, as a backup would: without the mark.
func (m *Memory) Copy() *Memory {
	m.data.Mu.Lock()
	defer m.data.Mu.Unlock()
	c := m.copyLocked()
	delete(c.data.Member, memstore.MemberFile+".mark")
	return c
}

func (m *Memory) copyLocked() *Memory {
	s := m.data
	return &Memory{noRedial: m.noRedial, data: &memstore.Stores{
		First: s.First, Last: s.Last, Logs: maps.Clone(s.Logs), Snaps: maps.Clone(s.Snaps), Watch: s.Watch,
		LogKV: maps.Clone(s.LogKV), Stable: maps.Clone(s.Stable), Files: maps.Clone(s.Files), Member: maps.Clone(s.Member),
	}}
}

// Watch calls f for each command before it is stored, and again when it is
// (stored), in the goroutine that stores it: a test may crash the machine just
// there. It must be called before the stores are opened.
func (m *Memory) Watch(f func(stored bool, command []byte)) { m.data.Watch = f }

// Rewrite replaces the commands in the log, as a disk that lies would: their entries keep
// index and term, and their checksums fit. change gets them in the order of the log. Call
// it while the stores are closed.
func (m *Memory) Rewrite(change func(index uint64, command []byte) []byte) {
	m.data.Mu.Lock()
	defer m.data.Mu.Unlock()
	for _, i := range slices.Sorted(maps.Keys(m.data.Logs)) {
		l := m.data.Logs[i]
		if l.Type != raft.LogCommand {
			continue
		}
		if command, err := storage.Unseal(l.Data); err == nil {
			l.Data = storage.Seal(change(i, command))
			m.data.Logs[i] = l
		}
	}
}

// Part is a part of the stores that can be older than the others.
type Part int

// The parts of the stores.
const (
	PartLog Part = iota
	PartVote
	PartSnapshots
)

// String returns a name for logs.
func (p Part) String() string { return [...]string{"log", "term and vote", "snapshots"}[p] }

// Revert replaces a part of the stores by that of an older copy, as a disk does that has
// reported writes as done which it had not made. The stores must not be open.
func (m *Memory) Revert(p Part, old *Memory) {
	m.data.Mu.Lock()
	defer m.data.Mu.Unlock()
	switch p {
	case PartLog:
		m.data.First, m.data.Last, m.data.Logs = old.data.First, old.data.Last, maps.Clone(old.data.Logs)
	case PartVote:
		for _, key := range []string{storage.TermKey, storage.VoteTermKey, storage.VoteKey} {
			delete(m.data.Stable, key)
			if value, known := old.data.Stable[key]; known {
				m.data.Stable[key] = value
			}
		}
	case PartSnapshots:
		m.data.Snaps = maps.Clone(old.data.Snaps)
	}
}

func (m *Memory) open() (*disk.Disk, error) { return disk.OpenMemory(m.data) }

// PutInto returns the stores with what another machine keeps outside the data folder, as if their folder
// was put back there.
func (m *Memory) PutInto(machine *Memory) *Memory {
	machine.data.Mu.Lock()
	defer machine.data.Mu.Unlock()
	c := m.Copy()
	c.data.Member = maps.Clone(machine.data.Member)
	return c
}

// ChangeRoster changes which disks these stores know as those of the cluster, as a faulty server would
// that lets a disk in without the log. generation is that of their own disk. The stores must not be open.
func (m *Memory) ChangeRoster(change func(generation string, known *Roster)) error {
	d, err := m.open()
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	marks, err := d.GenerationMarks()
	if err != nil {
		return err
	}
	id, err := d.ReadIdentity(marks[1])
	if err != nil || id == nil {
		return errors.Join(err, errors.New("the stores have no identity"))
	}
	change(id.Generation, &id.Roster)
	return id.Save(d.Files)
}

// OmitRedial makes the server that uses these stores take the end of a leader's connections for the end of its
// process, as a faulty server would.
func (m *Memory) OmitRedial() { m.noRedial = true }
