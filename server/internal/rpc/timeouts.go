package rpc

import (
	"context"
	"path"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica"
)

// Timeouts returns the time limits of this server.
func (e *Edge) Timeouts(context.Context, *gulmv1.TimeoutsRequest) (*gulmv1.TimeoutsReply, error) {
	reply := timeoutsOf(e.cfg.Cluster(), e.cfg.Replica.MasterSilence(), e.cfg.Replica.Election(), e.cfg.Master.Trust, e.cfg.Master.Refine)
	reply.Server, reply.RoundMs = e.cfg.Server, e.cfg.Master.SlowestRound().Milliseconds()
	return reply, nil
}

// TimeoutsOf returns the time limits of a server with this configuration and an empty fence
// ledger; silence and election are those of package replica, 0 for its defaults.
func TimeoutsOf(c *ccs.Config, silence, election time.Duration) *gulmv1.TimeoutsReply {
	unknown := func(string, fence.Outlet) fence.Trust { return fence.TrustUnknown }
	return timeoutsOf(c, silence, election, unknown, func(p fence.Plan) fence.Plan { return p })
}

func timeoutsOf(
	c *ccs.Config, silence, election time.Duration, trust func(string, fence.Outlet) fence.Trust, refine func(fence.Plan) fence.Plan,
) *gulmv1.TimeoutsReply {
	if silence == 0 {
		silence = replica.DefaultHeartbeatTimeout
	}
	if election == 0 {
		election = max(silence, replica.DefaultElectionTimeout)
	}
	rate := c.Lock.HeartbeatRate
	reply := &gulmv1.TimeoutsReply{
		Cluster: c.Name, Servers: uint32(len(c.Lock.Servers)), HeartbeatRateMs: rate.Milliseconds(), ExpiryMs: c.Expiry().Milliseconds(),
		LookMs: timing.LookPeriod(rate).Milliseconds(), LatenessMs: timing.Lateness(rate).Milliseconds(),
		MasterSilenceMs: silence.Milliseconds(), ElectionMs: election.Milliseconds(), ClusterLeaseMs: c.Lock.ClusterLease.Milliseconds(),
		FencePauseMs: c.Lock.FenceRetryPause.Milliseconds(), FencePauseMaxMs: c.Lock.FenceRetryPauseMax.Milliseconds(),
	}
	for _, n := range c.Nodes {
		plan, _ := c.FencePlan(n.Name)
		reply.Nodes = append(reply.Nodes, nodeTimeouts(c, n.Name, refine(plan), func(o fence.Outlet) fence.Trust { return trust(n.Name, o) }))
	}
	return reply
}

func nodeTimeouts(c *ccs.Config, node string, plan fence.Plan, trust func(fence.Outlet) fence.Trust) *gulmv1.NodeTimeouts {
	out := &gulmv1.NodeTimeouts{Node: node}
	for i, steps := range plan.Runs(trust) {
		method := &gulmv1.MethodTimeouts{Method: plan.Methods[i].Name}
		for _, s := range steps {
			limit := s.Timeout
			if path.Base(s.Agent) == fence.WatchdogAgent {
				w := fence.WatchdogOf(s.Params)
				w.Expiry = max(w.Expiry, c.Expiry())
				limit = w.Wait() // without the node's own watchdog
			}

			method.Steps = append(method.Steps, &gulmv1.StepTimeouts{
				Device: s.Device, Agent: s.Agent, Action: s.Action(), LimitMs: limit.Milliseconds(),
				Runs: s.Actions, Rounds: rounds(s),
			})
		}
		out.Methods = append(out.Methods, method)
	}
	return out
}

// rounds counts the commits and confirmations of the master for one step: its begin and the
// leadership before a cut, the answers of outlets, and the end of each run except that for
// the metadata.
func rounds(s fence.StepRuns) uint32 {
	n, acted := s.Offs, false
	for _, a := range s.Actions {
		switch {
		case a == s.Action():
			n++
			acted = true
		case a == "status" && acted:
			n += 2
		case a == "status":
			n++
		}
	}
	if s.Cuts {
		n += 2
	}
	return n
}
