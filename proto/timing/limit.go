package timing

import "time"

const (
	// latencyShare divides the expiry time. A failover takes about 10 syncs and 17 round trips in series. Less than half of the
	// expiry time is left for them before nodes lose their locks, after the age of their last heartbeat and the election timeout.
	latencyShare = 60
	// minLatencyLimit keeps ordinary disks from being blamed for an expiry time that is too short for any failover.
	minLatencyLimit = 50 * time.Millisecond
	// slowShare divides the expiry time; see SlowRoundTrip.
	slowShare = 5
)

// LatencyLimit returns the longest sync, and the longest round trip, with which a failover is harmless.
func LatencyLimit(expiry time.Duration) time.Duration {
	return max(expiry/latencyShare, minLatencyLimit)
}

// SlowRoundTrip returns the round trip from the master to nodes and standbys beyond which the nodes are in jeopardy for most of
// the time. An acknowledgement takes two of them. The manual promises that a sixth of the expiry time is harmless.
func SlowRoundTrip(expiry time.Duration) time.Duration { return expiry / slowShare }

// AckLimit returns how long the acknowledgement of a heartbeat takes at LatencyLimit: a round trip to the master, AckPause,
// and a round trip to a majority.
func AckLimit(expiry time.Duration) time.Duration { return 2*LatencyLimit(expiry) + maxAckPause }
