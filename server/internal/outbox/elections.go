package outbox

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/server/internal/state"
)

const (
	// electionsPerView is how many elections are looked up while the log waits.
	electionsPerView = 64
	// viewPause is the pause for each such group before the next pass, so that the log gets most of the time.
	viewPause = 200 * time.Microsecond
)

// Elections tells followers when their leader changes. Applying a command only wakes one goroutine, which then looks up each
// followed election once, however many followers it has.
type Elections struct {
	applied signal
	// followed is true while byName has an entry.
	followed atomic.Bool

	mu     sync.Mutex
	byName map[electionName]*Election
	// stop ends the goroutine, and waits for that. It is nil while byName is empty.
	stop func()
}

type electionName struct{ lockspace, lock string }

// Election has the leader of one election for all its followers. It cannot overflow, since it keeps only the newest.
type Election struct {
	name electionName
	// followers belongs to Elections.mu.
	followers int

	mu      sync.Mutex
	leader  state.Leader
	changed chan struct{}
}

// Elections returns the elections that have followers.
func (h *Hub) Elections() *Elections { return &h.elections }

// Follow keeps an election up to date until leave is called once. The names are as for state.State.Leader, and view is
// machine.Machine.View. The leader is not valid before the first Election.Refresh.
func (all *Elections) Follow(lockspace, lock string, view func(func(*state.State))) (e *Election, leave func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.stop == nil {
		all.start(view)
	}
	name := electionName{lockspace, lock}
	if e = all.byName[name]; e == nil {
		e = &Election{name: name, changed: make(chan struct{})}
		all.byName[name] = e
	}
	e.followers++
	return e, func() {
		if stop := all.remove(e); stop != nil {
			stop()
		}
	}
}

// start starts the goroutine. The caller holds mu.
func (all *Elections) start(view func(func(*state.State))) {
	var running sync.WaitGroup
	stopped := make(chan struct{})
	all.byName = map[electionName]*Election{}
	all.followed.Store(true)
	all.stop = func() {
		close(stopped)
		running.Wait()
	}
	running.Go(func() {
		for {
			select {
			case <-stopped:
				return
			case <-all.applied:
				all.refresh(view)
			}
		}
	})
}

// remove removes a follower. After the last one it returns what stops the goroutine.
func (all *Elections) remove(e *Election) (stop func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if e.followers--; e.followers == 0 {
		delete(all.byName, e.name)
	}
	if len(all.byName) == 0 {
		all.followed.Store(false)
		stop, all.stop = all.stop, nil
	}
	return stop
}

// noteApplied follows each command.
func (all *Elections) noteApplied() {
	if all.followed.Load() {
		all.applied.send()
	}
}

func (all *Elections) refresh(view func(func(*state.State))) {
	all.mu.Lock()
	elections := slices.Collect(maps.Values(all.byName))
	all.mu.Unlock()
	for some := range slices.Chunk(elections, electionsPerView) {
		view(func(s *state.State) {
			for _, e := range some {
				e.Refresh(s)
			}
		})
	}
	time.Sleep(time.Duration(len(elections)/electionsPerView) * viewPause)
}

// Refresh reads the leader from the state. Call it inside machine.View, so that an older leader cannot replace a newer one.
func (e *Election) Refresh(s *state.State) {
	leader := s.Leader(e.name.lockspace, e.name.lock)
	e.mu.Lock()
	defer e.mu.Unlock()
	if leader != e.leader {
		close(e.changed)
		e.leader, e.changed = leader, make(chan struct{})
	}
}

// Leader returns the leader, and a channel that is closed when it changes.
func (e *Election) Leader() (state.Leader, <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.leader, e.changed
}
