package locks

import (
	"io"
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// queueOf returns a list with one resource of the kernel's DLM: a holder, and n requests that each wait for it and behind
// the one before.
func queueOf(n uint64) *List {
	r := &gulmv1.Resource{Lockspace: strings.Repeat("s", 64), Locks: []*gulmv1.Lock{{Node: "n1", Lock: 1, Queue: gulmv1.Queue_QUEUE_GRANTED}}}
	for i := uint64(2); i < n+2; i++ {
		r.Locks = append(r.Locks, &gulmv1.Lock{
			Node: "n1", Lock: i, Queue: gulmv1.Queue_QUEUE_WAITING,
			Blockers: []*gulmv1.LockBlocker{{Node: "n1", Lock: 1}, {Node: "n1", Lock: i - 1, Behind: true}},
		})
	}
	return &List{Folded: diagnosis.FoldJobs([]*gulmv1.Resource{r}), blocked: true}
}

// TestLocks_longQueueIsNotQuadratic counts allocations instead of time: each comparison of two kernel locks makes one.
func TestLocks_longQueueIsNotQuadratic(t *testing.T) {
	for name, show := range map[string]func(*List){
		"json": func(list *List) { list.resourceToJSON(list.Resources[0]) },
		"text": func(list *List) {
			if err := printLocks(io.Discard, list); err != nil {
				t.Error(err)
			}
		},
	} {
		short, long := queueOf(200), queueOf(800)
		few, many := testing.AllocsPerRun(1, func() { show(short) }), testing.AllocsPerRun(1, func() { show(long) })
		if many > 6*few {
			t.Errorf("%s: %v allocations for 200 requests, %v for 800", name, few, many)
		}
	}
	list := queueOf(800)
	last := list.resourceToJSON(list.Resources[0]).Locks[800]
	if len(last.BlockedBy) != 1 || last.BlockedBy[0] != "n1/kernel/1" || last.Behind != "n1/kernel/320" {
		t.Errorf("the last request is %+v", last)
	}
}
