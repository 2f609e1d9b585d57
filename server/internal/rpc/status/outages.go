package status

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// maxOutages is how many terms outages keeps.
	maxOutages = 100
	// sightingGap is the time between two sightings of a master from which on it was lost in between.
	sightingGap = 3 * watchPeriod
)

// outages measures the time before each term in which this server saw no master. The log cannot have it: the server that wins
// the election may have just started. The zero value is ready.
type outages struct {
	mu sync.Mutex
	// term is that of the last master that was seen, and seen when it last certainly served.
	term uint64
	seen time.Time
	// sighted is the time of the last sighting, and resumed that of the first one after a gap in this term, zero without one.
	sighted, resumed time.Time
	ms               map[uint64]int64
}

// noteMaster records that the master of a term serves now. It must be called once per watchPeriod while one does.
func (o *outages) noteMaster(term uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.term != 0 && term != o.term {
		if o.ms == nil {
			o.ms = map[uint64]int64{}
		}
		o.ms[term] = time.Since(o.seen).Milliseconds()
		if len(o.ms) > maxOutages {
			delete(o.ms, slices.Min(slices.Collect(maps.Keys(o.ms))))
		}
	}

	// A server that was frozen wakes up in the former term, and believes in its master for a moment.
	now := time.Now()
	if term != o.term {
		o.resumed = time.Time{}
	} else if now.Sub(o.sighted) > sightingGap {
		o.resumed = now
	}
	o.term, o.sighted = term, now
	if now.Sub(o.resumed) >= lastingMaster {
		o.seen = now
	}
}

// byTerm returns StatusReply.OutageMs.
func (o *outages) byTerm() map[uint64]int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.ms)
}
