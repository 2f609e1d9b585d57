package web

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lock_gulmd/server/diagnosis"
)

var storageFailing = gauge("node_storage_failing_seconds",
	"How long reads from a node's shared storage have been hanging or failing. Absent unless the node reports that. Master only.", "node")

// readStorage exports no 0 for the other nodes, since they may not have been probed.
func (m *Monitor) readStorage(c *diagnosis.Cluster) (out []prometheus.Metric) {
	if !m.cfg.Master.Serving() {
		return nil
	}
	ages := map[string]time.Duration{}
	for _, w := range c.Waits() {
		if diagnosis.Kind(w.GetKind()) == diagnosis.KindNodeStorage {
			ages[w.GetNode()] = max(ages[w.GetNode()], time.Duration(w.GetAgeMs())*time.Millisecond)
		}
	}
	for node, age := range ages {
		out = append(out, value(storageFailing, age.Seconds(), node))
	}
	return out
}
