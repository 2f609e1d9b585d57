package diagnosis

import (
	"fmt"
	"time"
)

const (
	// latencyShare divides the expiry time. A failover takes about 15 syncs and 12 round trips in series. Less than half of the
	// expiry time is left for them before nodes lose their locks, after the age of their last heartbeat and the election timeout.
	latencyShare = 60
	// minLatencyLimit keeps ordinary disks from being blamed for an expiry time that is too short for any failover.
	minLatencyLimit = 50 * time.Millisecond
)

// LatencyLimit returns the longest sync, and the longest round trip between lock servers, with which a failover is harmless.
func LatencyLimit(expiry time.Duration) time.Duration {
	return max(expiry/latencyShare, minLatencyLimit)
}

// LatencyText returns a latency as one word, such as "0.3ms" or "1500ms"; "-" if it is unknown.
func LatencyText(d time.Duration) string {
	switch {
	case d <= 0:
		return "-"
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1fms", max(0.1, d.Seconds()*1000))
	}
	return fmt.Sprintf("%dms", d.Milliseconds())
}

// Latency returns how long a sync takes on a lock server, and a round trip from the master to it. 0 is unknown.
func (c *Cluster) Latency(a *Answer) (disk, network time.Duration) {
	known := c.Reported(a.Name)
	sync := known.GetDiskLatencyUs()
	for _, own := range a.Status.GetServers() {
		if sync == 0 && own.GetName() == a.Name {
			sync = own.GetDiskLatencyUs()
		}
	}
	return time.Duration(sync) * time.Microsecond, time.Duration(known.GetNetworkLatencyUs()) * time.Microsecond
}
