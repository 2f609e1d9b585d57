package programs

import (
	"math"
	"slices"
	"sync"
	"time"

	"lock_gulmd/cmd/internal/proc"
)

const (
	// stragglerPatience is how long the reports and the search of a pass wait for its slowest session.
	stragglerPatience = 250 * time.Millisecond
	// KillTimeout bounds the end of a killed program, and stopPeriod is how often that is checked.
	KillTimeout = 5 * time.Second
	stopPeriod  = 50 * time.Millisecond
	// ExitPatience is how long a restart waits for passes. It is short, since no heartbeat is sent until the next process repeats them.
	ExitPatience = time.Second
)

// pass ends the processes of all sessions that are due at one time, in three steps:
//
//  1. Each session signals the processes that it knows. It has a goroutine of its own, since even a read of /proc can block.
//  2. The kills are recorded and reported.
//  3. Meanwhile one search looks for what is left of all sessions, and the first two steps are repeated for them.
//
// Passes may overlap, so the signals of one never wait for the reports or the search of another.
type pass struct {
	// afterSearch: it is the repetition in step 3.
	afterSearch bool
	// silence is read after the sessions were listed, so that none is of a later session of the node.
	silence func() nodeSilence
	// jobCount is Programs.crowd before step 1.
	jobCount int
	notices  *proc.NoticeSender
}

// judge gives the orders for one session.
type judge func(*killing)

// kill runs a pass. It returns after the search, which takes any time.
func (p *Programs) kill(sessions []*Record, decide judge) {
	p.runPass(sessions, decide, p.crowd(), false)
}

// killPersistently is kill for a caller that does not repeat its passes. It repeats them for the sessions in which a search or a
// signal has failed, until patience or the daemon ends. It reports whether none is left.
func (p *Programs) killPersistently(sessions []*Record, decide judge, patience time.Duration) bool {
	for began := time.Now(); ; {
		p.kill(sessions, decide)
		sessions = slices.DeleteFunc(slices.Clone(sessions), func(r *Record) bool { return !r.killFailed.Swap(false) })
		if len(sessions) == 0 || time.Since(began) >= patience || !p.Pause(GuardPeriod) {
			return len(sessions) == 0
		}
	}
}

// killAll is killPersistently for all sessions, in the background.
func (p *Programs) killAll(decide judge) {
	if all := p.List(); len(all) > 0 {
		p.inBackground(func() { p.killPersistently(all, decide, math.MaxInt64) })
	}
}

// crowd returns the number of sessions, or of leased jobs if that is larger. Unlike jobs, sessions remain after their kill in an outage.
func (p *Programs) crowd() int {
	return max(p.outlook().records, p.jobs.Leased())
}

// startKill is kill in the background.
func (p *Programs) startKill(sessions []*Record, decide judge) {
	if len(sessions) > 0 {
		p.inBackground(func() { p.kill(sessions, decide) })
	}
}

// listIdle is list for a caller that repeats its passes. It leaves out the sessions in step 1, which may be blocked.
func (p *Programs) listIdle() []*Record {
	return slices.DeleteFunc(p.List(), func(r *Record) bool { return r.judged.Load() > 0 })
}

func (p *Programs) newPass() *pass {
	return &pass{silence: sync.OnceValue(p.readSilence), notices: proc.NewNoticeSender()}
}

func (p *Programs) runPass(sessions []*Record, decide judge, jobCount int, afterSearch bool) {
	current := p.newPass()
	current.afterSearch, current.jobCount = afterSearch, jobCount
	signalled := make(chan *killing, len(sessions))
	for _, r := range sessions {
		r.judged.Add(1)
		go func() { // the loop below waits for it
			k := &killing{Programs: p, pass: current, r: r}
			k.carryOut(decide)
			r.judged.Add(-1)
			signalled <- k
		}()
	}

	var searching sync.WaitGroup
	for left := len(sessions); left > 0; {
		done := collect(signalled, left)
		left -= len(done)
		if wanted := slices.DeleteFunc(slices.Clone(done), func(k *killing) bool { return !k.searches }); len(wanted) > 0 {
			searching.Go(func() { p.runPass(p.searchRemains(wanted), decide, jobCount, true) })
		}
		for _, k := range done {
			k.record()
		}
	}
	searching.Wait()
}

// collect returns the next count sessions, or those that come within stragglerPatience after the first.
func collect(signalled <-chan *killing, count int) []*killing {
	done := []*killing{<-signalled}
	patience := time.NewTimer(stragglerPatience)
	defer patience.Stop()
	for len(done) < count {
		select {
		case k := <-signalled:
			done = append(done, k)
		case <-patience.C:
			return done
		}
	}
	return done
}

// inBackground starts a part of a kill, for which FinishKills waits.
func (p *Programs) inBackground(do func()) {
	p.background.Add(1)
	go func() {
		defer p.background.Add(-1)
		do()
	}()
}

// FinishKills is for the exit of the daemon. It cannot use a WaitGroup, since jobs are still killed after close.
func (p *Programs) FinishKills(patience time.Duration) {
	for began := time.Now(); p.background.Load() > 0 && time.Since(began) < patience; {
		time.Sleep(time.Millisecond)
	}
}
