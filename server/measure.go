package server

import (
	"context"
	"maps"
	"time"

	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/web"
)

func (s *Server) monitorConfig() web.MonitorConfig {
	return web.MonitorConfig{
		Server: s.opt.Name, Version: s.opt.Version, Cluster: s.configuration.now, Machine: s.machine, Master: s.master, Replica: s.replica,
		Metrics: s.metrics, Connections: s.edge.Connections, Certificates: s.certificateEnds, Answers: s.statuses,
	}
}

// certificateEnds returns when the certificates end that this server knows. The CA has no role; if there
// are several, the last one counts, since the others are being replaced.
func (s *Server) certificateEnds() map[identity.ID]time.Time {
	ends := maps.Clone(s.edge.CertificateEnds())
	if s.opt.Credentials == nil {
		return ends
	}
	own := s.opt.Credentials()
	ends[own.ID] = own.Pair.Leaf.NotAfter
	ca := identity.ID{Cluster: own.ID.Cluster, Name: own.ID.Cluster}
	for _, cert := range own.CAs {
		if cert.NotAfter.After(ends[ca]) {
			ends[ca] = cert.NotAfter
		}
	}
	return ends
}

// refusalReasons are the reasons of refusals between servers as metrics call them, by Mismatch.Field.
var refusalReasons = map[string]string{
	"config": "files", "disk": "disk", "level": "version", "protocol": "version", "cluster": "name", "server": "name",
}

// reportMismatch counts a refusal between this server and a peer, and has it logged. Any name may call, so
// only those of the configuration are labels.
func (s *Server) reportMismatch(m replica.Mismatch) {
	s.peers.reportMismatch(m)
	peer := "other"
	if s.configuration.now().IsServer(m.Peer) {
		peer = m.Peer
	}
	why, known := refusalReasons[m.Field]
	if !known {
		why = "other"
	}
	s.metrics.PeerRefused.WithLabelValues(peer, why).Inc()
}

// countEvents counts the events that have metrics, until ctx ends. All servers count them, so that a new
// master goes on with the same numbers.
func (s *Server) countEvents(ctx context.Context) {
	s.metrics.NodesExpired.WithLabelValues("silence")
	s.metrics.NodesExpired.WithLabelValues("operator")
	for _, r := range metrics.KillReasons {
		s.metrics.JobsKilled.WithLabelValues(r.Name)
	}
	index, ok := s.firstEvent(ctx)
	for ; ok; ok = timing.SleepToPoll(ctx, eventPeriod) {
		for _, e := range s.machine.EventsAfter(index) {
			index = e.Index
			s.countEvent(&e)
		}
	}
}

func (s *Server) countEvent(e *state.Event) {
	switch e.Kind {
	case state.NodeExpired:
		cause := "silence"
		if e.By != "" {
			cause = "operator"
		}
		s.metrics.NodesExpired.WithLabelValues(cause).Inc()
	case state.JobKilled:
		s.metrics.JobsKilled.WithLabelValues(e.By).Inc()
	case state.FenceLied:
		s.metrics.FenceLies.WithLabelValues(e.Node).Inc()
	case state.NodeFenced, state.NodeAcknowledged:
		if began := s.pendingSince(e); began != 0 {
			s.metrics.FenceDuration.Observe(float64(e.Stamp-began) / 1000)
		}
	}
}

// pendingSince returns when the fence began that an event has ended, 0 if it had ended before or is not known.
func (s *Server) pendingSince(end *state.Event) (began int64) {
	for _, x := range s.machine.EventsAfter(0) {
		switch {
		case x == *end:
			return began
		case x.NodeID != end.NodeID:
		case x.Kind == state.NodeExpired:
			began = x.Stamp
		case x.Kind == state.NodeFenced, x.Kind == state.NodeAcknowledged:
			began = 0
		}
	}
	return 0
}
