package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lock_gulmd/proto/logqueue"
)

// Buckets of the histograms, in seconds.
var (
	diskBuckets  = []float64{0.001, 0.004, 0.016, 0.064, 0.256, 1, 4}
	waitBuckets  = []float64{0.01, 0.1, 1, 10, 60, 600, 3600}
	fenceBuckets = []float64{1, 2, 5, 10, 30, 60, 300, 3600}
)

// Metrics are the counters and histograms of one server. Use New.
type Metrics struct {
	// LogSync is how long the disk takes for entries of the log.
	LogSync prometheus.Histogram
	// LogCommit is the time from handing an entry to the log to its answer.
	LogCommit prometheus.Histogram
	// PeerRefused has the labels peer and reason.
	PeerRefused *prometheus.CounterVec
	MasterLate  prometheus.Counter
	// ConnectionsRefused has the labels port and reason.
	ConnectionsRefused *prometheus.CounterVec
	// Requests has the labels op and result.
	Requests        *prometheus.CounterVec
	RequestDuration prometheus.Histogram
	// LockWait has the label result.
	LockWait  *prometheus.HistogramVec
	Deadlocks prometheus.Counter
	// HeartbeatsLate has the label node.
	HeartbeatsLate *prometheus.CounterVec
	// NodesExpired has the label cause.
	NodesExpired *prometheus.CounterVec
	// FenceAttempts has the labels device and result.
	FenceAttempts *prometheus.CounterVec
	FenceDuration prometheus.Histogram
	// FenceLies has the label node.
	FenceLies *prometheus.CounterVec
	// JobsKilled has the label reason.
	JobsKilled *prometheus.CounterVec
	// logQueues count their dropped lines themselves; nil for none. A pointer, so that Metrics stays comparable.
	logQueues *[]*logqueue.Queue
}

// New returns metrics that are all 0.
func New() *Metrics {
	return &Metrics{
		LogSync: histogram("gulm_log_sync_duration_seconds", "Latency of log writes.", diskBuckets),
		LogCommit: histogram("gulm_log_commit_duration_seconds",
			"Time from handing an entry with requests to the log to its commit. Master only.", diskBuckets),
		PeerRefused: counters("gulm_peer_refused_total", "Connections between lock servers that were refused.", "peer", "reason"),
		MasterLate: counter("gulm_master_late_total",
			"Times that this process stalled for too long while it was master."),
		ConnectionsRefused: counters("gulm_connections_refused_total", "Connections and calls that were refused.", "port", "reason"),
		Requests:           counters("gulm_requests_total", "Requests of nodes that were answered. Master only.", "op", "result"),
		RequestDuration: histogram("gulm_request_duration_seconds",
			"Time from the arrival of a message with requests to its answer, without waits for locks. Master only.", diskBuckets),
		LockWait: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "gulm_lock_wait_duration_seconds", Help: "Time that a queued request waited until it was granted or denied. Master only.",
			Buckets: waitBuckets,
		}, []string{"result"}),
		Deadlocks: counter("gulm_deadlocks_total", "Deadlocks that were ended by denying a request. Master only."),
		HeartbeatsLate: counters("gulm_node_heartbeats_late_total",
			"Times that a node was silent for more than half of its expiry time. Master only.", "node"),
		NodesExpired:  counters("gulm_nodes_expired_total", "Node failures, by cause.", "cause"),
		FenceAttempts: counters("gulm_fence_attempts_total", "Runs of fence agents. Master only.", "device", "result"),
		FenceDuration: histogram("gulm_fence_duration_seconds", "Time from the expiry of a node to the end of its fence.", fenceBuckets),
		FenceLies:     counters("gulm_fence_lies_total", "Nodes that came back without a boot after their power was reported as cut.", "node"),
		JobsKilled:    counters("gulm_jobs_killed_total", "Killed jobs that node daemons have reported.", "reason"),
	}
}

func histogram(name, help string, buckets []float64) prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets})
}

func counter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
}

func counters(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
}

// collectors are all of them.
func (m *Metrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{
		m.LogSync, m.LogCommit, m.PeerRefused, m.MasterLate, m.ConnectionsRefused, m.Requests, m.RequestDuration, m.LockWait, m.Deadlocks,
		m.HeartbeatsLate, m.NodesExpired, m.FenceAttempts, m.FenceDuration, m.FenceLies, m.JobsKilled,
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "gulm_log_lines_dropped_total", Help: "Lines that were dropped because standard error or the audit log was blocked or failed.",
		}, m.droppedLines),
	}
}

// WatchLogQueues exports the lines that these queues drop. Call it before the first Collect.
func (m *Metrics) WatchLogQueues(queues []*logqueue.Queue) { m.logQueues = &queues }

func (m *Metrics) droppedLines() (sum float64) {
	if m.logQueues == nil {
		return 0
	}
	for _, q := range *m.logQueues {
		sum += float64(q.Dropped())
	}
	return sum
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(out chan<- *prometheus.Desc) {
	for _, c := range m.collectors() {
		c.Describe(out)
	}
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	for _, c := range m.collectors() {
		c.Collect(out)
	}
}

// Since adds the time since a moment to a histogram.
func Since(h prometheus.Observer, began time.Time) { h.Observe(time.Since(began).Seconds()) }
