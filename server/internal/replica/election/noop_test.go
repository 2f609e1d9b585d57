package election

import (
	"testing"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/memstore"
)

// TestDoubtful_KeepsTheEntriesOfOthers: a doubtful server that does not know the other servers yet gets the
// no-ops of earlier leaders. It took them for its own, and opened a doubt that no other server had in its log.
func TestDoubtful_KeepsTheEntriesOfOthers(t *testing.T) {
	for _, leads := range []bool{false, true} {
		cfg := testConfig()
		cfg.DoubtCommand = func(uint64, []string) []byte { return []byte("doubt") }
		s, stored := &Standing{keeper: NoMark{}}, memstore.Log{KV: memstore.KV{Stores: &memstore.Stores{Logs: map[uint64]raft.Log{}}}}
		g := guard.New(guard.Config{}, nil)
		g.Leads = func() bool { return leads }
		g.Running.Store(true)
		begin := newBallots(cfg, s, func() int { return 0 }).begin
		log := &MarkedLog{Log: &guard.Log{Guard: g, Inner: stored}, Standing: s, Begin: begin}
		must(t, log.StoreLog(&raft.Log{Index: 1, Term: 2, Type: raft.LogNoop}))
		var l raft.Log
		must(t, stored.GetLog(1, &l))
		if got := l.Type == raft.LogCommand; got != leads {
			t.Errorf("leader: %v, the no-op was replaced: %v", leads, got)
		}
	}
}
