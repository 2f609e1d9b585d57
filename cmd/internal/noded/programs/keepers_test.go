package programs

import (
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/proto/names"
)

// heirsKernel has the processes first and first+1, which hold every descriptor. With 0 it has none.
type heirsKernel struct {
	realKernel
	first, searches atomic.Int32
}

func (k *heirsKernel) IsAlive(p jobtree.Process) bool {
	first := int(k.first.Load())
	return p.PID == first || p.PID == first+1
}

func (k *heirsKernel) FindHolders(descriptors []jobtree.Descriptor) {
	k.searches.Add(1)
	if first := int(k.first.Load()); first != 0 {
		descriptors[0].Found(jobtree.Named{Process: jobtree.Process{PID: first + 1}})
		descriptors[0].Found(jobtree.Named{Process: jobtree.Process{PID: first}})
	}
}

func TestKeepers_NameThoseWithOnlyTheDescriptor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, r := &heirsKernel{}, newRecord()
		p, err := Open(t.TempDir(), willingServers{}, k, jobs.CgroupsOff, quiet)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		r.LoginID = "login"
		descriptor, err := os.Create(filepath.Join(p.dir, names.FamilyDir, r.LoginID))
		if err != nil {
			t.Fatal(err)
		}
		defer descriptor.Close()
		if err := unix.Flock(int(descriptor.Fd()), unix.LOCK_SH); err != nil {
			t.Fatal(err)
		}
		go p.outwaitFamily(r)

		for _, c := range []struct {
			first int32
			after time.Duration
			want  []int
		}{
			{10, time.Second, []int{10, 11}},
			{20, time.Second, []int{20, 21}},
			{0, 80 * time.Second, nil},
			{30, time.Minute, []int{30, 31}},
		} {
			k.first.Store(c.first)
			time.Sleep(c.after)
			var named []int
			p.mu.Lock()
			for _, keeper := range r.keepers {
				named = append(named, keeper.PID)
			}
			p.mu.Unlock()
			if !slices.Equal(named, c.want) {
				t.Errorf("after %v the keepers are %v, want %v", c.after, named, c.want)
			}
		}
		if n := k.searches.Load(); n != 6 {
			t.Errorf("%d searches of all processes, want 6", n)
		}
	})
}
