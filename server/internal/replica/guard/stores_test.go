package guard

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/memstore"
	"lock_gulmd/server/internal/replica/storage"
)

func guardedLog() (*Log, *memstore.Stores) {
	g, stores := New(Config{}, func(error) {}), &memstore.Stores{Logs: map[uint64]raft.Log{}}
	g.Leads = func() bool { return false }
	return &Log{Guard: g, Inner: memstore.Log{KV: memstore.KV{Stores: stores, Keys: map[string][]byte{}}}}, stores
}

func TestLog_DamagedCommandIsNeitherStoredNorRead(t *testing.T) {
	log, stores := guardedLog()
	if err := log.StoreLog(&raft.Log{Index: 1, Data: []byte("damaged")}); err == nil {
		t.Fatal("stored")
	}
	must(t, errors.Join(log.StoreLog(&raft.Log{Index: 1, Data: storage.Seal([]byte("a"))}), log.GetLog(1, new(raft.Log))))
	stores.Logs[1].Data[storage.EnvelopeLen]++
	if err := log.GetLog(1, new(raft.Log)); !errors.Is(err, ErrPoisoned) {
		t.Errorf("read with %v", err)
	}
}

func TestLog_OnlyALeaderSendsAhead(t *testing.T) {
	for _, leads := range []bool{false, true} {
		log, _ := guardedLog()
		sent := false
		log.Guard.Leads, log.Guard.Writing = func() bool { return leads }, func([]*raft.Log) { sent = true }
		log.Guard.Running.Store(true)
		if must(t, log.StoreLog(&raft.Log{Index: 1, Data: storage.Seal(nil)})); sent != leads {
			t.Errorf("leads: %v, sent: %v", leads, sent)
		}
	}
}

func TestStable_RaftDoesNotContinueInAnUnwrittenTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, stores := guardedLog()
		s := &Stable{Guard: log.Guard, Inner: log.Inner}
		s.Guard.Running.Store(true)
		defer s.Guard.ReleaseParked()
		must(t, s.SetUint64([]byte(storage.TermKey), 1))
		stores.Dead = true
		done := make(chan error, 1)
		go func() { done <- s.SetUint64([]byte(storage.TermKey), 2) }()
		if synctest.Wait(); len(done) > 0 {
			t.Errorf("returned %v", <-done)
		}
	})
}
