package tooltest

import gulmv1 "lock_gulmd/proto/gulm/v1"

// TwoMethods is a node that is fenced by two PDU feeds, and then by its BMC.
func TwoMethods() *gulmv1.NodeTimeouts {
	off := func(device string) *gulmv1.StepTimeouts {
		s := &gulmv1.StepTimeouts{Device: device, Agent: "fence_apc", Action: "off", LimitMs: 10_000, Runs: []string{"off", "status"}, Rounds: 5}
		if device == "feed1" {
			s.Runs = []string{"metadata", "status", "off", "status"}
			s.Rounds = 6
		}
		return s
	}
	return &gulmv1.NodeTimeouts{Node: "fs01", Methods: []*gulmv1.MethodTimeouts{
		{Method: "power", Steps: []*gulmv1.StepTimeouts{off("feed1"), off("feed2")}},
		{Method: "ilo", Steps: []*gulmv1.StepTimeouts{{Device: "bmc", Agent: "fence_ipmilan", Action: "reboot", LimitMs: 20_000, Runs: []string{"status", "reboot"}, Rounds: 4}}},
	}}
}

// DefaultTimeouts is the reply of a three-server cluster with default settings.
func DefaultTimeouts(nodes ...*gulmv1.NodeTimeouts) *gulmv1.TimeoutsReply {
	return &gulmv1.TimeoutsReply{
		Cluster: "farm7", Server: "lk1", Servers: 3, HeartbeatRateMs: 2000, ExpiryMs: 6000, LookMs: 500, LatenessMs: 1000,
		MasterSilenceMs: 1000, ElectionMs: 1000, FencePauseMs: 5000, FencePauseMaxMs: 60_000, Nodes: nodes,
	}
}
