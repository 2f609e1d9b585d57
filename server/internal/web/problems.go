package web

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lock_gulmd/server/diagnosis"
)

var problems = gauge("problems",
	"Problems that gulm_tool status lists, as this server sees the cluster. The level is handled, warning or stopped.", "kind", "level")

var notices = gauge("notices", "Absent nodes, unreachable fence devices and configuration warnings that gulm_tool status lists, but that may be intended.", "kind")

// askLimit bounds the wait for other servers. It is below readLimit, so that a silent one does not make a scrape stale.
const askLimit = readLimit * 3 / 4

// readProblems counts the problems of the diagnosis. Each kind has a series at the level with which it begins.
func (m *Monitor) readProblems() *[]prometheus.Metric {
	var out []prometheus.Metric
	if m.cfg.Answers == nil {
		out = m.readServers(diagnosis.New(nil))
		return &out
	}
	type series struct {
		kind  diagnosis.Kind
		level diagnosis.Level
	}
	counts := map[series]int{}
	for _, kind := range diagnosis.Kinds() {
		if kind.Level() != diagnosis.Well {
			counts[series{kind, kind.Level()}] = 0
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), askLimit)
	defer cancel()
	cluster := diagnosis.New(m.cfg.Answers(ctx))
	out = append(m.readServers(cluster), m.readStorage(cluster)...)
	for _, p := range cluster.All(time.Now()) {
		counts[series{p.Kind, p.Level}]++
	}
	for s, n := range counts {
		out = append(out, value(problems, float64(n), string(s.kind), s.level.Word()))
	}
	noticed := map[string]int{}
	for _, n := range cluster.Notices() {
		noticed[n.Kind] += max(1, len(n.Nodes))
	}
	for _, kind := range diagnosis.NoticeKinds() {
		out = append(out, value(notices, float64(noticed[kind]), kind))
	}
	return &out
}
