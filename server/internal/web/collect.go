package web

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"lock_gulmd/proto/identity"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
)

// gauge describes one metric that is read for each scrape.
func gauge(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("gulm_"+name, help, labels, nil)
}

// What is read from the server.
var (
	buildInfo       = gauge("build_info", "Version of this server, always 1.", "version", "server", "log_store")
	serverRole      = gauge("server_role", "1 for the role that this server has, 0 for the others.", "role")
	spareServers    = gauge("failure_tolerance", "Lock servers that may fail before locks stop; slow and unreachable ones do not count. Master only.")
	servers         = gauge("servers_configured", "Lock servers in the configuration.")
	term            = gauge("term", "Current Raft term of this server.")
	commitIndex     = gauge("log_commit_index", "Newest log entry that a majority has on disk.")
	appliedIndex    = gauge("log_applied_index", "Newest log entry that this server has applied.")
	dataFree        = gauge("data_free_bytes", "Free space for the data directory.")
	certificateEnds = gauge("certificate_expiry_timestamp_seconds",
		"Expiry time of a certificate: of this server, of the CA, and of nodes that have connected.", "role", "name")
	connections = gauge("connections", "Open connections.", "port")
)

// serverGauges are all of them.
var serverGauges = []*prometheus.Desc{
	buildInfo, serverRole, spareServers, servers, term, commitIndex, appliedIndex, dataFree, certificateEnds, connections, problems, notices,
	storageFailing,
	diskLatency, networkLatency, latencyLimit, deviceReachable,
}

// Describe implements prometheus.Collector.
func (m *Monitor) Describe(out chan<- *prometheus.Desc) {
	m.cfg.Metrics.Describe(out)
	for _, d := range serverGauges {
		out <- d
	}
	for _, d := range stateGauges {
		out <- d
	}
}

// value returns one value of a gauge. The number of labels is checked by tests.
func value(d *prometheus.Desc, v float64, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
}

// seconds converts unix milliseconds.
func seconds(ms int64) float64 { return float64(ms) / 1000 }

// flag returns 1 for true.
func flag(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// Collect implements prometheus.Collector.
func (m *Monitor) Collect(out chan<- prometheus.Metric) {
	s := m.cfg.Replica.Status()
	out <- value(buildInfo, 1, m.cfg.Version, m.cfg.Server, m.cfg.Replica.LogStore())
	role := m.cfg.Master.Role(s)
	for r := master.Pending; r <= master.Serving; r++ {
		out <- value(serverRole, flag(r == role), r.String())
	}
	out <- value(term, float64(s.Term))
	out <- value(commitIndex, float64(s.CommitIndex))
	out <- value(appliedIndex, float64(s.AppliedIndex))
	out <- value(servers, float64(len(m.cfg.Cluster().Servers())))
	if free, err := m.cfg.Replica.Free(); err == nil {
		out <- value(dataFree, float64(free))
	}
	out <- value(connections, float64(m.cfg.Connections()), "core")
	out <- value(connections, float64(m.cfg.Replica.Connections()), "raft")
	m.collectCertificates(out)
	m.collectLatencies(out)

	m.refresh()
	for _, x := range slices.Concat(*m.numbers.Load(), *m.problems.Load()) {
		out <- x
	}
	m.cfg.Metrics.Collect(out) // last: reading the state begins the counters of new nodes
}

// collectCertificates leaves out those of people, and those of other servers, which know better.
func (m *Monitor) collectCertificates(out chan<- prometheus.Metric) {
	for id, ends := range m.cfg.Certificates() {
		name := id.Role.String()
		switch {
		case id.Role == 0:
			name = "ca"
		case id.Role == identity.Server && id.Name != m.cfg.Server, id.Role != identity.Server && id.Role != identity.Node:
			continue
		}
		out <- value(certificateEnds, float64(ends.Unix()), name, id.Name)
	}
}

// readState returns the values of all stateGauges.
func (m *Monitor) readState() *[]prometheus.Metric {
	r := &reader{state: m.cfg.Machine.Clone(), cluster: m.cfg.Cluster(), metrics: m.cfg.Metrics}
	r.readAll()
	for name := range m.nodes {
		if _, known := r.nodes[name]; !known {
			r.metrics.FenceLies.DeleteLabelValues(name)
			r.metrics.HeartbeatsLate.DeleteLabelValues(name)
		}
	}
	m.nodes = r.nodes
	if t := m.cfg.Master.Current(); t != nil {
		r.readProbes(t.Expiry.FailingProbes())
		r.readJobs(func(j *state.Job) bool { return hasFinished(t, j) })
	}
	return &r.out
}
