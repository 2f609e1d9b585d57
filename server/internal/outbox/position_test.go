package outbox

import (
	"sync"
	"testing"

	"lock_gulmd/server/internal/state/reason"
)

// A session learns from the index whether its grants are among lost entries. Here request n is answered at index n.
func TestTake_IndexCoversTheReplies(t *testing.T) {
	const last = 20_000
	h := NewHub(0)
	o := h.Attach(1, Message{})
	var delivering sync.WaitGroup
	defer delivering.Wait()
	delivering.Go(func() {
		for n := uint64(1); n <= last; n++ {
			batchOf(h, n, replies(1, n, n))
		}
	})
	for index := uint64(0); index < last; {
		m, err := o.Take()
		if index = m.Index; err != nil || len(m.Replies) > 0 && m.Replies[len(m.Replies)-1].Seq > index || m.Beyond {
			t.Fatalf("replies %v with index %d: %v", seqs(m), index, err)
		}
	}
}

func TestTake_SaysIfAReplyIsBeyondTheIndex(t *testing.T) {
	h := NewHub(0)
	o := h.Attach(1, Message{Index: 4})
	rs := replies(1, 1, 2)
	rs[1].Reason = reason.OutOfOrder
	batchOf(h, 5, rs)
	if m, err := o.Take(); err != nil || len(m.Replies) != 1 || !m.Beyond {
		t.Errorf("replies %v with index %d: %v", seqs(m), m.Index, err)
	}
}
