package web

import (
	"github.com/prometheus/client_golang/prometheus"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
)

// What says whether each lock server could take over.
var (
	diskLatency     = gauge("disk_latency_seconds", "Sustained duration of a sync on this server, also while it is idle.")
	networkLatency  = gauge("network_latency_seconds", "Sustained round trip to another lock server. Master only.", "peer")
	latencyLimit    = gauge("latency_limit_seconds", "Disk or network latency above which a lock server adds no fault tolerance.")
	deviceReachable = gauge("fence_device_reachable",
		"1 if a lock server reached a fence device in its last device test, 0 if not. Absent if that is unknown. Master only.", "server", "device")
)

// collectLatencies leaves out those that are unknown.
func (m *Monitor) collectLatencies(out chan<- prometheus.Metric) {
	out <- value(latencyLimit, timing.LatencyLimit(m.cfg.Cluster().Expiry()).Seconds())
	for server, l := range m.cfg.Replica.Latencies() {
		if server == m.cfg.Server && l.Disk > 0 {
			out <- value(diskLatency, l.Disk.Seconds())
		}
		if l.Network > 0 {
			out <- value(networkLatency, l.Network.Seconds(), server)
		}
	}
}

// readServers returns what only the master knows about the lock servers.
func (m *Monitor) readServers(c *diagnosis.Cluster) (out []prometheus.Metric) {
	if !m.cfg.Master.Serving() {
		return nil
	}
	away := c.Impaired()
	m.cfg.Machine.View(func(s *state.State) { away = append(away, master.ServersAway(s)...) })
	out = append(out, value(spareServers, float64(m.cfg.Master.Spare(away))))
	for _, s := range c.Serving.GetServers() {
		for _, d := range s.GetFenceDevices() {
			if reached := d.GetState() == diagnosis.DeviceReachable; reached || d.GetState() == diagnosis.DeviceUnreachable {
				out = append(out, value(deviceReachable, flag(reached), s.GetName(), d.GetDevice()))
			}
		}
	}
	return out
}
