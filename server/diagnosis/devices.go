package diagnosis

import (
	"fmt"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// The states of a fence device for one lock server; see DeviceAccess in the protocol.
const (
	DeviceReachable   = "reachable"
	DeviceUntested    = "untested"
	DeviceUnknown     = "unknown"
	DeviceUnreachable = "unreachable"
)

// deviceNotices names the lock servers that cannot reach a fence device, and those of which that is unknown although they run.
func (c *Cluster) deviceNotices() (all []Notice) {
	for _, s := range c.Serving.GetServers() {
		all = append(all, deviceNotice(s, DeviceUnreachable, noticeDeviceUnreachable, "cannot reach")...)
		if s.GetReachable() {
			all = append(all, deviceNotice(s, DeviceUnknown, noticeDeviceUnknown, "has not tested")...)
		}
	}
	return all
}

// deviceNotice returns one notice for all devices that have a state for a server, or none.
func deviceNotice(s *gulmv1.ServerStatus, state, kind, verb string) []Notice {
	having := slices.DeleteFunc(slices.Clone(s.GetFenceDevices()), func(d *gulmv1.DeviceAccess) bool { return d.GetState() != state })
	if len(having) == 0 {
		return nil
	}
	var devices, nodes []string
	for _, d := range having {
		devices, nodes = append(devices, d.GetDevice()), append(nodes, d.GetNodes()...)
	}
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)
	noun := "device"
	if len(devices) > 1 {
		noun = "devices"
	}
	text := fmt.Sprintf("lock server %s %s fence %s %s for %s: %s", s.GetName(), verb, noun, list(devices, "and"), list(nodes, "and"), having[0].GetReason())
	return []Notice{{kind, sentence(text), nodes}}
}
