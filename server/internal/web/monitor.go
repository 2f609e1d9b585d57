package web

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state/member"
)

const (
	// leastAge is for how long what was read from the state is not read again, however many ask.
	leastAge = time.Second
	// readLimit is how long an answer waits for newer numbers.
	readLimit = time.Second
)

// MonitorConfig has the parts of a server that a Monitor reads. All fields except Answers are required.
type MonitorConfig struct {
	Server, Version string
	// Cluster returns the configuration that this server uses at present.
	Cluster func() *ccs.Config
	Machine *machine.Machine
	Master  *master.Master
	Replica *replica.Replica
	Metrics *metrics.Metrics
	// Connections returns how many connections of nodes and tools are open.
	Connections func() int
	// Certificates returns when the certificates end that this server knows.
	Certificates func() map[identity.ID]time.Time
	// Answers asks all lock servers for their status, as the console does.
	Answers func(context.Context) []diagnosis.Answer
}

// Monitor answers requests. Use New and Close.
type Monitor struct {
	cfg      MonitorConfig
	registry *prometheus.Registry
	reading  sync.WaitGroup
	// nodes are those that have counters. Only readState uses it, which never runs twice at once.
	nodes map[string]member.State

	mu sync.Mutex
	// readAt is when the state was read last, and done is closed when the newest attempt has ended.
	readAt time.Time
	done   chan struct{}
	// numbers and problems are what was read last.
	numbers, problems atomic.Pointer[[]prometheus.Metric]
}

// NewMonitor returns a Monitor.
func NewMonitor(cfg MonitorConfig) *Monitor {
	m := &Monitor{cfg: cfg, registry: prometheus.NewRegistry(), done: make(chan struct{})}
	close(m.done)
	m.numbers.Store(&[]prometheus.Metric{})
	m.problems.Store(&[]prometheus.Metric{})
	m.registry.MustRegister(m, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// Close waits until nothing of the Monitor runs. The caller answers no more requests by then.
func (m *Monitor) Close() { m.reading.Wait() }

// Metrics returns the page for Prometheus.
func (m *Monitor) Metrics() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError})
}

// Health answers with status 200 while this server works, and with 503 once it has to be restarted.
func (m *Monitor) Health(w http.ResponseWriter, _ *http.Request) {
	if err := m.cfg.Replica.Status().Failed; err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = io.WriteString(w, "ok\n")
}

// Ready answers with status 200 while this server is the master, or a standby that can take over, and with
// 503 otherwise.
func (m *Monitor) Ready(w http.ResponseWriter, _ *http.Request) {
	s := m.cfg.Replica.Status()
	role := m.cfg.Master.Role(s)
	if role != master.Serving && (role != master.Standby || !s.Quorate) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_, _ = fmt.Fprintln(w, role)
}

// refresh reads the state, unless that was done a moment ago, and waits for the result up to readLimit.
func (m *Monitor) refresh() {
	m.mu.Lock()
	done := m.done
	select {
	case <-done:
		if time.Since(m.readAt) >= leastAge {
			done = make(chan struct{})
			m.done, m.readAt = done, time.Now()
			m.reading.Go(func() {
				defer close(done)
				m.numbers.Store(m.readState())
				m.problems.Store(m.readProblems())
			})
		}
	default:
	}
	m.mu.Unlock()

	limit := time.NewTimer(readLimit)
	defer limit.Stop()
	select {
	case <-done:
	case <-limit.C:
	}
}
