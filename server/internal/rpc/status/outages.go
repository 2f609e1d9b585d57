package status

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// maxOutages is how many terms outages keeps.
const maxOutages = 100

// outages measures the time before each term in which this server saw no master. The log cannot have it: the server that wins
// the election may have just started. The zero value is ready.
type outages struct {
	mu sync.Mutex
	// term is that of the last master that was seen, and seen when.
	term uint64
	seen time.Time
	ms   map[uint64]int64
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
	o.term, o.seen = term, time.Now()
}

// byTerm returns StatusReply.OutageMs.
func (o *outages) byTerm() map[uint64]int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.ms)
}
