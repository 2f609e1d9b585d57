//go:build e2e

package replica

import (
	"crypto/sha256"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/memstore"
	"lock_gulmd/server/internal/replica/replicatest"
	"lock_gulmd/server/internal/replica/roster"
	"lock_gulmd/server/internal/replica/storage"
)

// usedDisk is the open disk of a trusted server in term 2, with ten entries of that term. No raft runs on it.
type usedDisk struct {
	*disk.Disk
	*markedDisk
	t        *testing.T
	standing *election.Standing
}

func newUsedDisk(t *testing.T) *usedDisk {
	cfg := Config{Cluster: "alpha", Server: "lk1", Dir: "data", MarkDir: replicatest.MemoryDir(t), BootID: "boot", Servers: peersAt("lk1", "lk2", "lk3")}
	u := &usedDisk{t: t, markedDisk: &markedDisk{mem: NewMemory(), cfg: cfg.withDefaults()}}
	u.standing, u.Disk = u.start(t)
	t.Cleanup(func() { must(t, u.standing.Close()) })
	_, err := disk.OpenLedger(u.Disk)
	must(t, errors.Join(err, u.Stable.SetUint64([]byte(storage.TermKey), 2)))
	for i := range uint64(10) {
		must(t, u.Log.StoreLog(&raft.Log{Index: i + 1, Term: 2, Data: storage.Seal(nil)}))
	}
	return u
}

func (u *usedDisk) restart() {
	must(u.t, errors.Join(u.standing.Close(), u.Close()))
	u.standing, u.Disk = u.start(u.t)
}

// snapshot stores one in a store, which is u.snaps itself for a snapshot that is not intact.
func (u *usedDisk) snapshot(store raft.SnapshotStore, term, index uint64) {
	sink, err := store.Create(raft.SnapshotVersionMax, index, term, raft.Configuration{}, 1, nil)
	must(u.t, err)
	must(u.t, errors.Join(WriteImage(sink, tapeImage{}), sink.Close()))
}

func (u *usedDisk) sealed() raft.SnapshotStore { return &storage.SnapStore{Inner: u.Snaps} }

func (u *usedDisk) loseFile(name string) {
	delete(u.mem.data.Files, name)
	delete(u.mem.data.Stable, string(disk.CopyKey(name)))
}

// verdict makes the checks of a start that need no mark.
func (u *usedDisk) verdict() string {
	id, err := disk.BindIdentity(u.cfg.forDisk(), u.Disk)
	if err == nil {
		_, err = disk.OpenLedger(u.Disk)
	}
	switch {
	case err != nil || u.RepairVote(u.cfg.Log, id) != nil || u.VerifyAndTidy(u.cfg.forDisk()) != nil:
		return refused
	case len(u.Doubts) > 0:
		return doubtful
	}
	return harmless
}

// Each case has a single sign of damage, whereas most of TestDamagedFolder have several.
func TestStart_EachSignOfDamageSuffices(t *testing.T) {
	for what, test := range map[string]struct {
		want  string
		spoil func(u *usedDisk)
	}{
		"nothing":                   {harmless, func(*usedDisk) {}},
		"compacted":                 {harmless, func(u *usedDisk) { u.snapshot(u.sealed(), 2, 5); must(t, u.Log.DeleteRange(1, 5)) }},
		"compacted too far":         {refused, func(u *usedDisk) { u.snapshot(u.sealed(), 2, 5); must(t, u.Log.DeleteRange(1, 6)) }},
		"no entries":                {refused, func(u *usedDisk) { must(t, u.Log.DeleteRange(1, 10)) }},
		"no identity":               {refused, func(u *usedDisk) { u.loseFile(disk.IdentityFile) }},
		"another cluster":           {refused, func(u *usedDisk) { u.cfg.Cluster = "beta" }},
		"another server":            {refused, func(u *usedDisk) { u.id.Server = "lk2"; must(t, u.id.Save(u.Files)) }},
		"identity of an empty disk": {refused, func(u *usedDisk) { u.id.Roster = Roster{}; must(t, u.id.Save(u.Files)) }},
		"a term decreases":          {refused, func(u *usedDisk) { u.mem.data.Logs[5] = raft.Log{Index: 5, Term: 1, Type: raft.LogNoop} }},
		"a damaged command":         {refused, func(u *usedDisk) { u.mem.data.Logs[5].Data[2]++ }},
		"snapshot of another log":   {refused, func(u *usedDisk) { u.snapshot(u.sealed(), 1, 5) }},
		"a damaged ledger":          {refused, func(u *usedDisk) { must(t, u.Files.Save(handshake.PeersFile, []byte("{"))) }},
		"no ledger":                 {doubtful, func(u *usedDisk) { u.loseFile(handshake.PeersFile) }},
		"snapshot beyond the log":   {doubtful, func(u *usedDisk) { u.snapshot(u.sealed(), 2, 15) }},
		"snapshot of a later term, and no entry for it": {doubtful, func(u *usedDisk) {
			u.snapshot(u.sealed(), 3, 5)
			must(t, errors.Join(u.Log.DeleteRange(1, 5), u.Stable.SetUint64([]byte(storage.TermKey), 3)))
		}},
		"only a snapshot":          {harmless, func(u *usedDisk) { u.snapshot(u.sealed(), 2, 10); must(t, u.Log.DeleteRange(1, 10)) }},
		"vote of another disk":     {doubtful, func(u *usedDisk) { must(t, u.Stable.Set(disk.GenerationKey, []byte("other"))) }},
		"term older than the log":  {doubtful, func(u *usedDisk) { must(t, u.Stable.SetUint64([]byte(storage.TermKey), 1)) }},
		"term older than the vote": {doubtful, func(u *usedDisk) { must(t, storage.StoreVote(u.Stable, 3, []byte("lk2"))) }},
		"vote of an earlier start": {doubtful, func(u *usedDisk) {
			old := maps.Clone(u.mem.data.Stable)
			u.restart()
			maps.Copy(u.mem.data.Stable, old)
		}},
	} {
		u := newUsedDisk(t)
		test.spoil(u)
		if got := u.verdict(); got != test.want {
			t.Errorf("%s is %s, want %s", what, got, test.want)
		}
	}
}

func TestStart_LostWriteOfTheVoteIsADoubt(t *testing.T) {
	d := newContractDisk(t, LogStoreWAL)
	must(t, errors.Join(storage.StoreVote(d.Stable, 1, []byte("lk2")), storage.StoreVote(d.Stable, 2, []byte("lk3"))))
	if d.reopen(); len(d.Doubts) > 0 {
		t.Fatal(d.Doubts)
	}
	b := readFolder(t, d.cfg.Dir)[disk.VoteFile]
	clear(b[:2*storage.RecordSlot])
	must(t, os.WriteFile(filepath.Join(d.cfg.Dir, disk.VoteFile), b, 0o600))
	if d.reopen(); len(d.Doubts) == 0 {
		t.Error("no doubt")
	}
}

func TestStart_MarkNeedsTheSameBootID(t *testing.T) {
	for boot, want := range map[string]bool{"boot": true, "next": false, "": false} {
		u := newUsedDisk(t)
		if u.cfg.BootID = boot; boot == "" { // nor was it known at the last start
			sum := sha256.Sum256(nil)
			changeMark(t, u.markedDisk, func(m *election.Mark) { copy(m.Boot[:], sum[:]) })
		}
		if u.restart(); u.standing.Trusted() != want {
			t.Errorf("boot ID %q: trusted is %v", boot, !want)
		}
	}
}

func TestStart_PledgeIsKeptOnlyForItsVote(t *testing.T) {
	for _, voted := range []uint64{1, 2} {
		u := newUsedDisk(t)
		must(t, storage.StoreVote(u.Stable, voted, []byte("lk2")))
		changeMark(t, u.markedDisk, func(m *election.Mark) {
			m.Trusted, m.Pledged, m.VoteTerm, m.Vote = false, true, 1, election.HashName([]byte("lk2"))
		})
		u.restart()
		changeMark(t, u.markedDisk, func(m *election.Mark) {
			if m.Pledged != (voted == 1) {
				t.Errorf("last vote in term %d: %+v", voted, m)
			}
		})
	}
}

func TestMembershipRecord_ProvesOnlyItsDisk(t *testing.T) {
	for what, change := range map[string]func(*storage.MemberRecord){
		"":                func(*storage.MemberRecord) {},
		"another disk":    func(r *storage.MemberRecord) { r.Generation = "other" },
		"another cluster": func(r *storage.MemberRecord) { r.ClusterID = "other" },
		"a later list":    func(r *storage.MemberRecord) { r.Servers.Index++ },
	} {
		u := newUsedDisk(t)
		record := storage.MemberRecord{ClusterID: "alpha", Generation: u.id.Generation, Servers: storage.Position{Term: 2, Index: 10}}
		change(&record)
		u.id.Roster.Version, u.cfg.BootID = 1, "next"
		must(t, errors.Join(u.Member.Save(record), u.id.Save(u.Files)))
		// An unproven disk must not write its own proof for the next start.
		for start := range 2 {
			if u.restart(); u.standing.KnowsServers() != (what == "") {
				t.Errorf("%q, start %d: proven is %v", what, start, what != "")
			}
			u.id.Roster.Version = 1
			r, err := roster.NewRegistry(u.cfg.forRoster(), u.Disk, u.id, u.standing)
			must(t, err)
			must(t, errors.Join(r.Remember(), u.id.Save(u.Files)))
		}
	}
}

// unwritable files can still be removed.
type unwritable struct{ memstore.Files }

func (unwritable) Save(string, []byte) error { return syscall.ENOSPC }

func TestMembershipRecord_IsRemovedIfItCannotBeUpdated(t *testing.T) {
	u := newUsedDisk(t)
	u.id.Roster.Version = 1
	r, err := roster.NewRegistry(u.cfg.forRoster(), u.Disk, u.id, u.standing)
	must(t, err)
	files := u.Member.Files.(memstore.Files)
	for _, writable := range []bool{true, false} {
		r.NoteServers(storage.Position{Term: 2, Index: 10})
		if record, err := u.Member.Load(); err != nil || (record != nil) != writable {
			t.Errorf("writable: %v; the record is %+v, %v", writable, record, err)
		}
		u.Member.Files = unwritable{files}
	}
}

func TestRegistry_KnowsWhetherTheServersAreCommitted(t *testing.T) {
	u := newUsedDisk(t)
	u.id.Roster.Version = 1
	must(t, u.id.Save(u.Files))
	r, err := roster.NewRegistry(u.cfg.forRoster(), u.Disk, u.id, u.standing)
	must(t, err)
	list := func(index, term uint64) {
		must(t, u.Log.StoreLog(&raft.Log{Index: index, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{})}))
	}
	expect := func(when string, want bool) {
		t.Helper()
		now := u.standing.ServersCommitted.Load()
		r, err = roster.NewRegistry(u.cfg.forRoster(), u.Disk, u.id, u.standing)
		must(t, err)
		if restarted := u.standing.ServersCommitted.Load(); now != want || restarted != want {
			t.Errorf("%s: committed is %v, and %v after a restart", when, now, restarted)
		}
	}

	list(11, 2)
	r.NoteServers(storage.Position{Term: 2, Index: 11})
	expect("stored", false)
	must(t, r.NoteCommitted(10))
	expect("the entry before it is committed", false)
	must(t, r.NoteCommitted(11))
	expect("committed", true)

	list(12, 2)
	r.NoteServers(storage.Position{Term: 2, Index: 12})
	list(13, 2) // stored, and not yet noted
	must(t, r.NoteCommitted(12))
	expect("another list follows", false)
}

func TestLostEntries_SnapshotIsKeptIfTheRestIsDamaged(t *testing.T) {
	for what, prepare := range map[string]func(u *usedDisk){
		"":         func(u *usedDisk) { u.snapshot(u.sealed(), 2, 3) },
		"snapshot": func(u *usedDisk) { u.snapshot(u.Snaps, 2, 3) },
		"log":      func(u *usedDisk) { u.mem.data.Logs[5].Data[2]++ },
	} {
		u := newUsedDisk(t)
		prepare(u)
		u.snapshot(u.sealed(), 2, 9)
		dropErr := u.DropSnapshots(8)
		_, newest, err := u.NewestSnapshot()
		if must(t, err); errors.Is(dropErr, ErrDamaged) != (what != "") || (newest.Index == 9) != (what != "") {
			t.Errorf("damaged %q: %v; the newest snapshot is %+v", what, dropErr, newest)
		}
	}
}

// changingLog gives another entry each time it is read.
type changingLog struct {
	storage.Log
	reads uint64
}

func (c *changingLog) GetLog(index uint64, l *raft.Log) error {
	c.reads++
	*l = raft.Log{Index: index, Term: c.reads}
	return nil
}

func TestSwitchStore_ComparesTheCopy(t *testing.T) {
	d := newContractDisk(t, LogStoreWAL)
	must(t, d.Log.StoreLogs(replicatest.Entries(1, 3, 1)))
	d.Free = func() (Space, error) { return Space{Free: 1 << 40}, nil }
	path := filepath.Join(d.cfg.Dir, disk.SwitchFile)
	must(t, d.CopyLog(d.cfg.forDisk(), path))
	must(t, d.Log.Set(disk.GenerationKey, []byte("other")))
	if d.CompareWith(d.cfg.forDisk(), d.Log, LogStoreWAL, path) == nil {
		t.Error("logs of different disks are equal")
	}
	must(t, os.RemoveAll(path))
	if d.Log = (&changingLog{Log: d.Log}); d.CopyLog(d.cfg.forDisk(), path) == nil {
		t.Error("a copy with other entries is accepted")
	}
}

func TestTrimLog_KeepsWhatNoSnapshotCovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asLeader(t, machineConfig(t, replicatest.MemoryDir(t), LogStoreWAL), func(r *Replica, _ *tape) {
			var covered uint64
			for i := range 10 {
				if (&cluster{t: t}).propose(&member{r: r}, strings.Repeat("x", 3000)); i == 3 {
					covered = r.raft.LastIndex()
					must(t, r.raft.Snapshot().Error())
				}
			}
			r.trimLog(1)
			if first, err := r.disk.Log.FirstIndex(); err != nil || first != covered+1 {
				t.Errorf("the log begins at %d (%v), the snapshot ends at %d", first, err, covered)
			}
		})
	})
}

func TestStart_DoubtOfTheDiskOverridesTheMark(t *testing.T) {
	u := newUsedDisk(t)
	old := maps.Clone(u.mem.data.Stable)
	if u.restart(); !u.standing.Trusted() {
		t.Fatal(u.standing.Doubt())
	}
	maps.Copy(u.mem.data.Stable, old)
	if u.restart(); u.standing.Trusted() {
		t.Error("trusted with the vote of an earlier start")
	}
}

func TestStart_IsRecordedBeforePeersSeeIt(t *testing.T) {
	u := newUsedDisk(t)
	id, err := disk.BindIdentity(u.cfg.forDisk(), u.Disk)
	must(t, err)
	stored, err := u.ReadIdentity("")
	if must(t, err); stored.Starts != 2 || !slices.Equal(stored.StartIDs, id.StartIDs) {
		t.Errorf("the disk has the starts %q, want %q", stored.StartIDs, id.StartIDs)
	}
}

// noRoomToCut is a log like bolt's, which needs free space to remove entries.
type noRoomToCut struct{ storage.Log }

func (noRoomToCut) DeleteRange(uint64, uint64) error { return syscall.ENOSPC }

func (u *usedDisk) markedLog(inner storage.Log) *election.MarkedLog {
	u.restart()
	return &election.MarkedLog{Log: &guard.Log{Guard: guard.New(u.cfg.forGuard(), nil), Inner: inner}, Standing: u.standing, End: u.End, Removed: func(uint64) {}}
}

func TestMark_FollowsOnlyATruncationThatSucceeds(t *testing.T) {
	u := newUsedDisk(t)
	if err := u.markedLog(noRoomToCut{u.Log}).DeleteRange(8, 10); err == nil || u.standing.End().Index != 10 {
		t.Errorf("the mark ends at %+v after %v", u.standing.End(), err)
	}
	if must(t, u.markedLog(u.Log).DeleteRange(8, 10)); u.standing.End().Index != 7 {
		t.Errorf("the mark ends at %+v", u.standing.End())
	}
}

func TestMembershipRecord_FollowsTheLog(t *testing.T) {
	u := newUsedDisk(t)
	log := u.markedLog(u.Log)
	u.id.Roster.Version = 1
	_, err := roster.NewRegistry(u.cfg.forRoster(), u.Disk, u.id, u.standing)
	must(t, errors.Join(err, log.StoreLogs([]*raft.Log{{Index: 11, Term: 2, Type: raft.LogConfiguration}, {Index: 12, Term: 2, Type: raft.LogNoop}})))
	if record, err := u.Member.Load(); record == nil || record.Servers.Index != 11 {
		t.Errorf("the record is %+v, %v", record, err)
	}
}
