package status

import (
	"cmp"
	"slices"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
)

// accessStates are the states of a device for a server, from best to worst.
var accessStates = []string{diagnosis.DeviceReachable, diagnosis.DeviceUntested, diagnosis.DeviceUnknown, diagnosis.DeviceUnreachable}

// accessByPower has the state for each answer of an outlet. Any other is unknown.
var accessByPower = map[fence.Power]string{
	fence.PowerOn: diagnosis.DeviceReachable, fence.PowerOff: diagnosis.DeviceReachable, fence.PowerAnswers: diagnosis.DeviceReachable,
	fence.PowerUntested: diagnosis.DeviceUntested, fence.PowerNone: diagnosis.DeviceUnreachable,
}

// addFenceAccess adds to each server what its rehearsals have shown, and a record for each node that too few can fence.
func addFenceAccess(t *master.Term, reply *gulmv1.StatusReply) {
	servers := map[string]*gulmv1.ServerStatus{}
	for _, s := range reply.GetServers() {
		servers[s.GetName()] = s
	}
	for _, node := range t.Fencing.Access() {
		for _, a := range node.Answers {
			if s := servers[a.Server]; s != nil {
				mergeAccess(deviceOf(s, a.Device), cmp.Or(accessByPower[a.Power], diagnosis.DeviceUnknown), node.Node, a.Reason)
			}
		}
		// A faulty device is an alarm already. The record names no node, so that one missing route makes one problem.
		if node.Alarm != "" && !slices.Contains(reply.GetFaultyFences(), node.Node) {
			reply.Waits = append(reply.Waits, diagnosis.Fact{Kind: diagnosis.KindFenceNotRedundant, Report: node.Alarm}.Wait())
		}
	}
}

// deviceOf returns a server's entry for a device, which it adds if necessary.
func deviceOf(s *gulmv1.ServerStatus, device string) *gulmv1.DeviceAccess {
	i, found := slices.BinarySearchFunc(s.GetFenceDevices(), device, func(d *gulmv1.DeviceAccess, name string) int { return cmp.Compare(d.GetDevice(), name) })
	if !found {
		s.FenceDevices = slices.Insert(s.FenceDevices, i, &gulmv1.DeviceAccess{Device: device, State: diagnosis.DeviceReachable})
	}
	return s.GetFenceDevices()[i]
}

// mergeAccess adds the result of one outlet to that of its device.
func mergeAccess(d *gulmv1.DeviceAccess, state, node, reason string) {
	switch {
	case state == diagnosis.DeviceReachable:
	case slices.Index(accessStates, state) > slices.Index(accessStates, d.GetState()):
		d.State, d.Nodes, d.Reason = state, []string{node}, reason
	case state == d.GetState() && !slices.Contains(d.GetNodes(), node):
		d.Nodes = append(d.Nodes, node)
	}
}
