package programs

import (
	"math"
	"sync"
	"time"
)

// outlook has what the guard of leases needs to know about all records. Reading each of them ten times a second would be the
// largest cost of an idle daemon with many sessions.
type outlook struct {
	records int
	// term is the shortest silence at which a lease begins to end, and until the earliest end of a maximum run time. Each is the
	// longest duration if there is none.
	term, until time.Duration
	// isEnding: a kill has been announced to a session, or ordered.
	isEnding bool
	// oldest and newest are the lowest and the highest number among the node's sessions on which the records depend.
	oldest, newest uint64
}

// recordsMutex guards the records, and keeps their outlook. Whoever locks it may change them, so Lock discards the outlook.
type recordsMutex struct {
	mutex sync.Mutex
	// outlook is nil or up to date.
	outlook *outlook
}

// Lock locks the mutex for reading or changing the records.
func (m *recordsMutex) Lock() {
	m.mutex.Lock()
	m.outlook = nil
}

// Unlock ends Lock.
func (m *recordsMutex) Unlock() { m.mutex.Unlock() }

func (p *Programs) outlook() outlook {
	p.mu.mutex.Lock()
	defer p.mu.mutex.Unlock()
	if p.mu.outlook == nil {
		p.mu.outlook = newOutlook(p.byID)
	}
	return *p.mu.outlook
}

func newOutlook(records map[string]*Record) *outlook {
	o := &outlook{records: len(records), term: math.MaxInt64, until: math.MaxInt64, oldest: math.MaxUint64}
	for _, r := range records {
		for _, lease := range []LeaseDeadlines{r.Lease, r.Terms.Exec.Lease} {
			if lease.Kill != 0 {
				o.term = min(o.term, lease.Term)
			}
		}
		if r.Terms.Until != 0 {
			o.until = min(o.until, r.Terms.Until)
		}
		o.isEnding = o.isEnding || r.Ending.Reason != 0 || r.Order.Reason != 0
		o.oldest, o.newest = min(o.oldest, r.Daemon), max(o.newest, r.Daemon)
	}
	return o
}

// mayBeDue is false only if guardAll would give no order. A pass costs a goroutine and system calls for each session.
func (p *Programs) mayBeDue() bool {
	crowd := p.crowd()
	if crowd == 0 {
		return false
	}
	o, silence := p.outlook(), p.readSilence()
	lasts := withLead(silence.lasts, crowd)
	leaseEnds := lasts >= o.term || p.jobs.HasOverdue(lasts)
	isOfOtherSession := o.oldest < silence.session || o.newest > silence.session
	return leaseEnds || isOfOtherSession || o.isEnding || p.kernel.Uptime() >= o.until
}
