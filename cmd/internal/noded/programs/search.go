package programs

import (
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
)

// maxSearchRest bounds the pause between two searches for a session that has processes left, such as one that SIGKILL cannot end.
const maxSearchRest = 10 * time.Second

// remains is what the searches know of a session that is being ended. Programs.mu guards it.
type remains struct {
	// holders had its lock descriptor in a search. So those that the search at SIGTERM has found need none at SIGKILL.
	holders map[jobtree.Process]bool
	// searching counts the searches that were claimed and have not finished.
	searching int
	// searched: this process has claimed one, and none has failed since. searchedToKill: it has claimed one for SIGKILL.
	searched, searchedToKill bool
	// A search that only repeats the last one waits until restUntil. rest is the pause after the next one.
	restUntil time.Time
	rest      time.Duration
}

// claimSearch reports whether the caller is to search for a session. A new victim and the first SIGKILL always get a search.
func (p *Programs) claimSearch(r *Record, newVictim, toKill bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	left := &r.remains
	firstKill := toKill && !left.searchedToKill
	if newVictim || firstKill {
		left.rest = 0
	} else if left.searching > 0 || time.Now().Before(left.restUntil) {
		return false
	}
	left.searching++
	left.searched, left.searchedToKill = true, left.searchedToKill || toKill
	return true
}

func (p *Programs) wasSearched(r *Record) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.remains.searched
}

// searchRemains makes the processes of some sessions known that neither a cgroup nor a living ancestor shows. It returns the sessions.
func (p *Programs) searchRemains(claims []*killing) (sessions []*Record) {
	var logins []string
	var descriptors []jobtree.Descriptor
	for _, k := range claims {
		r := k.r
		sessions, logins = append(sessions, r), append(logins, r.LoginID)
		if k.forHolders != 0 && p.isInherited(r) {
			found := func(holder jobtree.Named) { p.addHolder(r, holder.Process, k.forHolders) }
			failed := func() { p.searchAgain(r) }
			descriptors = append(descriptors, jobtree.Descriptor{Suffix: r.descriptor(), UID: r.UID, Since: r.Started, Found: found, Failed: failed})
		}
	}

	var marks sync.WaitGroup
	marks.Go(func() {
		if _, failed := p.jobs.Search(logins); failed {
			for _, r := range sessions {
				p.searchAgain(r)
			}
		}
	})
	p.kernel.FindHolders(descriptors)
	marks.Wait()

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range sessions {
		left := &r.remains
		left.searching--
		left.restUntil, left.rest = time.Now().Add(left.rest), min(2*left.rest+GuardPeriod, maxSearchRest)
	}
	return sessions
}

// searchAgain is for a search that has failed, and so does not count and earns no rest.
func (p *Programs) searchAgain(r *Record) {
	r.killFailed.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	r.remains.searched, r.remains.rest = false, 0
}

// addHolder is called during the search, whose end SIGKILL does not await. Only a session that has not been announced does, so that its
// kill gets a report.
func (p *Programs) addHolder(r *Record, holder jobtree.Process, signal unix.Signal) {
	if holder == r.process().InJob() {
		return
	}
	if signal == unix.SIGKILL && p.endingOf(r).Reason != 0 {
		_ = p.kernel.Signal(holder, signal) // the pass after the search repeats it
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.remains.holders == nil {
		r.remains.holders = map[jobtree.Process]bool{}
	}
	r.remains.holders[holder] = true
}

// holders returns the other living processes that were found to have the lock descriptor of a program.
func (p *Programs) holders(r *Record) (alive []jobtree.Process) {
	p.mu.Lock()
	found := slices.Collect(maps.Keys(r.remains.holders))
	p.mu.Unlock()
	for _, holder := range found {
		if p.kernel.IsAlive(holder) {
			alive = append(alive, holder)
			continue
		}
		p.mu.Lock()
		delete(r.remains.holders, holder)
		p.mu.Unlock()
	}
	slices.SortFunc(alive, func(a, b jobtree.Process) int { return a.PID - b.PID })
	return alive
}
