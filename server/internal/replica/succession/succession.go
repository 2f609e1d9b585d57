package succession

import (
	"errors"
	"time"
)

// The errors of a handover. Package replica describes them.
var (
	ErrNotLeader       = errors.New("this server does not lead the cluster")
	ErrTransferRefused = errors.New("leadership not handed over")
)

// Succession has the parts of one server.
type Succession struct {
	*Local
	Leaders  *Leaders
	Probes   *Probes
	Handover *Handover
	Failover *Failover
}

// New returns parts that do nothing by themselves until Start.
func New(local *Local) *Succession {
	s := &Succession{Local: local, Leaders: newLeaders(local.Server)}
	s.Probes = &Probes{Local: local, leaders: s.Leaders}
	s.Handover = &Handover{Local: local, probes: s.Probes}
	s.Failover = &Failover{
		Local: local, leaders: s.Leaders, probes: s.Probes, handover: s.Handover,
		began: time.Now(), wake: make(chan struct{}, 1), disturb: make(chan struct{}, 1), promises: promises{asked: map[string]bool{}},
	}
	return s
}

// Start starts all loops. They end with Local.Stop.
func (s *Succession) Start() {
	s.Go(s.Failover.watchLeader)
	s.Go(s.Failover.succeedLeader)
	if s.ProbeClientPort != nil {
		s.Go(s.Probes.probeOthers)
	}
	s.Go(s.Handover.watchDeafness)
}
