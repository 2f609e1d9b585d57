package noded

import (
	"context"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/servertest"
)

// succession is what the checks of leaders and their followers know.
type succession struct {
	mu sync.Mutex
	// known has all that have led or were seen, and reigns all that have led, by token.
	known  map[uint64]client.Leader
	reigns map[uint64]reign
}

// reign is one call of a leader's function.
type reign struct {
	began time.Time
	// lasts reports whether the leader still has its lock for certain.
	lasts func() bool
}

func newSuccession() *succession {
	return &succession{known: map[uint64]client.Leader{}, reigns: map[uint64]reign{}}
}

func (e *succession) lead(w *room, u *app) {
	value := strings.Repeat(u.name, 1+u.rnd.IntN(8))
	_ = client.Lead(u.ask, u.lock.name, func(ctx context.Context, token uint64) error { // it fails if its machine does
		e.note(w, client.Leader{Token: token, Node: u.machine.name, Value: value})
		e.mu.Lock()
		for earlier := range e.reigns {
			if earlier >= token && u.ask.Err() == nil {
				w.t.Errorf("%s leads with token %d after token %d", u.name, token, earlier)
			}
		}
		e.reigns[token] = reign{time.Now(), func() bool { return u.ask.Err() == nil && client.LockFrom(ctx).Valid() == nil }}
		e.mu.Unlock()
		w.writeAWhile(ctx, u)
		if u.ask.Err() != nil { // its process may have crashed
			w.failedTerms.add(u.lock.name)
		}
		return nil
	}, u.runOptions(client.WithAnnounce(value))...)
}

// failedTerms counts, for each election, the terms that have not ended with a success.
type failedTerms struct {
	mu     sync.Mutex
	counts map[string]uint64
}

func (f *failedTerms) add(election string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.counts == nil {
		f.counts = map[string]uint64{}
	}
	f.counts[election]++
}

// hasFailingLeaders reports whether the master knows of three failed terms in a row, and the applications have really had them.
func (w *room) hasFailingLeaders() (failing bool) {
	counts := locked(&w.failedTerms.mu, func() map[string]uint64 { return maps.Clone(w.failedTerms.counts) })
	if master := w.cluster.Server(w.cluster.Master()); master != nil {
		master.View(func(st *servertest.State) {
			for _, r := range st.LastRuns() {
				failing = failing || r.FailedStarts >= 3 && r.FailedStarts <= counts[r.Lock]
			}
		})
	}
	return failing
}

// note checks that leaders and followers agree on what a token stands for.
func (e *succession) note(w *room, l client.Leader) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if known, ok := e.known[l.Token]; ok && known != l {
		w.t.Errorf("one token stands for %+v and for %+v", known, l)
	}
	e.known[l.Token] = l
}

// follow judges each result when it arrives, and again when the next one replaces it or the follower ends.
func (e *succession) follow(w *room, u *app) {
	u.careful = true
	started := time.Now()
	var newest uint64
	var believed atomic.Pointer[client.Leader]
	believed.Store(&client.Leader{Unsure: true})
	// For so long a follower may rely on an answer, with a margin for the timers.
	oldest := func() time.Time { return time.Now().Add(-w.longestExpiry()*2/3 - 10*time.Millisecond) }
	defer context.AfterFunc(u.ask, func() { e.checkCurrent(w, u, *believed.Load(), oldest()) })()
	for l, err := range client.WatchLeader(u.ask, u.lock.name, client.WithConfig(u.config()), client.WithLockspace(u.lock.space, client.JoinOptions{})) {
		if err != nil {
			return
		}
		before := *believed.Swap(&l)
		e.checkCurrent(w, u, before, oldest())
		e.checkCurrent(w, u, l, started)
		if before.Unsure = true; l.Unsure && l != before {
			w.t.Errorf("%s is unsure, and has %+v in place of its last leader %+v", u.name, l, before)
		}
		if l.Unsure || l.Token == 0 {
			continue
		}
		w.hit("leader seen")
		e.note(w, l)
		if l.Token < newest {
			w.t.Errorf("%s sees token %d after %d", u.name, l.Token, newest)
		}
		newest = l.Token
	}
}

// checkCurrent fails if a follower is sure of something that was outdated at the given time.
func (e *succession) checkCurrent(w *room, u *app, believed client.Leader, at time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for token, r := range e.reigns {
		switch {
		case believed.Unsure || !r.began.Before(at):
		case believed.Token == 0 && r.lasts():
			w.t.Errorf("%s sees no leader, %v after token %d began to lead", u.name, time.Since(r.began), token)
		case believed.Token != 0 && token > believed.Token:
			w.t.Errorf("%s takes token %d for the leader's, %v after token %d began to lead", u.name, believed.Token, time.Since(r.began), token)
		}
	}
}
