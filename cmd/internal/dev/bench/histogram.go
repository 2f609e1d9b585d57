package bench

import (
	"math/bits"
	"sync"
	"time"
)

// precisionBits is how many bits of a duration a histogram keeps: it is exact to 3 %.
const precisionBits = 5

// histogram counts durations in buckets whose width grows with the duration.
type histogram struct {
	mu      sync.Mutex // for add
	buckets [(64 - precisionBits + 1) << precisionBits]uint64
	count   uint64
	longest time.Duration
}

// add counts n operations that took d each.
func (h *histogram) add(d time.Duration, n uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.buckets[bucketOf(d)] += n
	h.count += n
	h.longest = max(h.longest, d)
}

// merge adds the counts of another histogram, which does not change meanwhile.
func (h *histogram) merge(other *histogram) {
	for i, n := range other.buckets {
		h.buckets[i] += n
	}
	h.count += other.count
	h.longest = max(h.longest, other.longest)
}

// quantile returns the duration that the given part of all operations did not exceed, 0 if there are none.
func (h *histogram) quantile(part float64) time.Duration {
	left := uint64(part*float64(h.count)) + 1
	for i, n := range h.buckets {
		if n >= left {
			return min(bucketStart(i+1), h.longest)
		}
		left -= n
	}
	return h.longest
}

// between returns how many operations took from low to below high, to the precision of the buckets.
func (h *histogram) between(low, high time.Duration) (n uint64) {
	for i := bucketOf(low); i < bucketOf(high); i++ {
		n += h.buckets[i]
	}
	return n
}

func bucketOf(d time.Duration) int {
	ns := uint64(max(d, 0))
	shift := max(bits.Len64(ns)-precisionBits-1, 0)
	return shift<<precisionBits + int(ns>>shift)
}

// bucketStart returns the shortest duration of a bucket.
func bucketStart(i int) time.Duration {
	shift := max(i>>precisionBits-1, 0)
	return time.Duration(i-shift<<precisionBits) << shift
}
