package diagnosis

import "time"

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
