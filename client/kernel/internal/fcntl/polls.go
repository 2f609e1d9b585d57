package fcntl

import (
	"slices"
	"sync"
	"time"

	"lock_gulmd/client"
)

const (
	// pollGap is the pause between two refusals that ends a series.
	pollGap = time.Second
	// In one series, ownerConfirms refusals are confirmed for each owner, and seriesConfirms for all: a script has a new owner for each try.
	// After that one new owner is confirmed in each pollGap, up to mostOwners.
	ownerConfirms  = 2
	seriesConfirms = 4
	mostOwners     = 64
	// mostSeries bounds the memory. Beyond it all series begin again.
	mostSeries = 4096
)

// target is what a request asks for. Other ranges do not count: SQLite gets a read lock between its tries for the write lock.
type target struct {
	fs               uint32
	file, start, end uint64
	exclusive, test  bool
}

func targetOf(by claim, r client.Range, test bool) target {
	return target{by.fs, by.file, r.Start, r.End, r.Kind == client.RangeWrite, test}
}

// series are the refusals of one target with no grant and no pollGap between them.
type series struct {
	last, lastConfirmed time.Time // by polls.now
	// confirmed has the owner of each confirmed refusal.
	confirmed []uint64
}

// polls recognizes programs that poll. The kernel takes answers in order, so confirming each of their refusals would stall all other
// files. They need no confirmation, since they ask again. The zero value is ready, and safe for concurrent use.
type polls struct {
	mu     sync.Mutex
	series map[target]series
	// spent is the time that confirmations took. It is no gap, or a program that polls many files in turn would never be recognized.
	spent time.Duration
}

func (p *polls) now() time.Time { return time.Now().Add(-p.spent) }

// refused records a refusal, and reports whether it is to be confirmed.
func (p *polls) refused(t target, owner uint64) (confirm bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.series == nil || len(p.series) >= mostSeries {
		p.series = map[target]series{}
	}
	s := p.series[t]
	if p.now().Sub(s.last) >= pollGap {
		s = series{}
	}
	own := slices.DeleteFunc(slices.Clone(s.confirmed), func(o uint64) bool { return o != owner })
	newcomer := len(own) == 0 && len(s.confirmed) < mostOwners && p.now().Sub(s.lastConfirmed) >= pollGap
	if confirm = newcomer || len(own) < ownerConfirms && len(s.confirmed) < seriesConfirms; confirm {
		s.confirmed, s.lastConfirmed = append(s.confirmed, owner), p.now()
	}
	s.last = p.now()
	p.series[t] = s
	return confirm
}

// free ends a series.
func (p *polls) free(t target) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.series, t)
}

// spend counts a confirmation.
func (p *polls) spend(began time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.spent += time.Since(began)
}
