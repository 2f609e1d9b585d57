//go:build e2e

package replica

import (
	"errors"
	"reflect"
	"testing"

	"lock_gulmd/server/internal/replica/memstore"
	"lock_gulmd/server/internal/replica/storage"
)

func TestMemory_RevertRestoresTheTermAndDropsALaterVote(t *testing.T) {
	u := newUsedDisk(t)
	old := u.mem.Copy()
	must(t, errors.Join(u.Stable.SetUint64([]byte(storage.TermKey), 3), storage.StoreVote(u.Stable, 3, []byte("lk2"))))
	now := u.mem.Copy()
	if now.Revert(PartVote, old); !reflect.DeepEqual(now.data.Stable, old.data.Stable) {
		t.Errorf("reverted to %q, want %q", now.data.Stable, old.data.Stable)
	}
}

func TestMemory_CopyLacksTheMark(t *testing.T) {
	m := NewMemory()
	m.data.Member = map[string][]byte{memstore.MemberFile: {1}, memstore.MemberFile + ".mark": {2}}
	if got := m.Copy().data.Member; len(got) != 1 || got[memstore.MemberFile] == nil {
		t.Errorf("the copy has %v", got)
	}
}

func TestMemory_OpensAfterChangeRoster(t *testing.T) {
	m := newUsedDisk(t).mem.Copy()
	must(t, m.ChangeRoster(func(string, *Roster) {}))
	d, err := m.open()
	must(t, err)
	must(t, d.Close())
}
