package replica

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/replica/internal/memstore"
	"lock_gulmd/server/replica/internal/storage"
)

// Memory holds the stores of one server in memory, for tests. Like a disk it
// outlives the replica that uses it. It also keeps what a real server keeps in
// Config.MarkDir, which survives Crash but not PowerCut.
type Memory struct {
	data   memstore.Stores
	inUse  bool
	logKV  map[string][]byte
	stable map[string][]byte
	files  map[string][]byte
	member map[string][]byte // files outside the data folder
	// noRedial is a fault of the server: see OmitRedial.
	noRedial bool
}

// memMember is the name of the files outside the data folder.
const memMember = "member"

// NewMemory returns empty stores.
func NewMemory() *Memory {
	return &Memory{
		data:   memstore.Stores{Logs: map[uint64]raft.Log{}, Snaps: map[string]*memstore.Snapshot{}},
		logKV:  map[string][]byte{},
		stable: map[string][]byte{},
		files:  map[string][]byte{},
		member: map[string][]byte{},
	}
}

// Wipe returns the stores of the same machine with an empty data folder, as after a
// reinstallation, or if the folder's disk is not mounted. What the machine keeps
// outside that folder is still there.
func (m *Memory) Wipe() *Memory {
	m.data.Mu.Lock()
	defer m.data.Mu.Unlock()
	empty := NewMemory()
	empty.member = maps.Clone(m.member)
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
	delete(c.member, memMember+".mark")
	return c
}

func (m *Memory) copyLocked() *Memory {
	return &Memory{
		data:   memstore.Stores{First: m.data.First, Last: m.data.Last, Logs: maps.Clone(m.data.Logs), Snaps: maps.Clone(m.data.Snaps), Watch: m.data.Watch},
		logKV:  maps.Clone(m.logKV),
		stable: maps.Clone(m.stable),
		files:  maps.Clone(m.files),
		member: maps.Clone(m.member),

		noRedial: m.noRedial,
	}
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
			delete(m.stable, key)
			if value, known := old.stable[key]; known {
				m.stable[key] = value
			}
		}
	case PartSnapshots:
		m.data.Snaps = maps.Clone(old.data.Snaps)
	}
}

func (m *Memory) open() (*disk, error) {
	err := m.data.WithLock(func() error {
		if m.inUse {
			return fmt.Errorf("%w: these memory stores are open already", ErrLocked)
		}
		m.inUse = true
		return nil
	})
	if err != nil {
		return nil, err
	}

	return &disk{
		name:   "memory",
		log:    memstore.Log{KV: memstore.KV{Stores: &m.data, Keys: m.logKV}},
		stable: memstore.KV{Stores: &m.data, Keys: m.stable},
		snaps:  memstore.Snapshots{Stores: &m.data},
		names:  memstore.Snapshots{Stores: &m.data}.Names,
		drop:   memstore.Snapshots{Stores: &m.data}.Drop,
		tidy:   func() error { return nil },
		files:  copiedFiles{memstore.Files{Stores: &m.data, Kept: m.files}, memstore.KV{Stores: &m.data, Keys: m.stable}},
		member: &storage.Membership{Files: memstore.Files{Stores: &m.data, Kept: m.member}, Name: memMember},
		free:   func() (Space, error) { return Space{Free: math.MaxUint64, Inodes: math.MaxUint64}, nil },
		probe:  func(uint64) error { return nil },
		sync:   func() error { return nil },
		close: func() error {
			m.data.Mu.Lock()
			defer m.data.Mu.Unlock()
			m.inUse = false
			return nil
		},
	}, nil
}

// PutInto returns the stores with what another machine keeps outside the data folder, as if their folder
// was put back there.
func (m *Memory) PutInto(machine *Memory) *Memory {
	machine.data.Mu.Lock()
	defer machine.data.Mu.Unlock()
	c := m.Copy()
	c.member = maps.Clone(machine.member)
	return c
}

// ChangeRoster changes which disks these stores know as those of the cluster, as a faulty server would
// that lets a disk in without the log. generation is that of their own disk. The stores must not be open.
func (m *Memory) ChangeRoster(change func(generation string, known *Roster)) error {
	d, err := m.open()
	if err != nil {
		return err
	}
	defer func() { _ = d.close() }()
	marks, err := d.generationMarks()
	if err != nil {
		return err
	}
	id, err := d.readIdentity(marks[1])
	if err != nil || id == nil {
		return errors.Join(err, errors.New("the stores have no identity"))
	}
	change(id.Generation, &id.Roster)
	return id.save(d.files)
}

// OmitRedial makes the server that uses these stores take the end of a leader's connections for the end of its
// process, as a faulty server would.
func (m *Memory) OmitRedial() { m.noRedial = true }
