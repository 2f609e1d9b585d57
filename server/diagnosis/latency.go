package diagnosis

import (
	"fmt"
	"time"
)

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
