package status

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// guestsWithoutProof lists the virtual machines that are logged in and have only methods for physical ones.
func (m *Model) guestsWithoutProof() (out []*gulmv1.Wait) {
	var guests []string
	m.cfg.Machine.View(func(s *state.State) {
		for _, n := range s.Members().Nodes() {
			if n.State == member.LoggedIn && !n.IsPhysical() {
				guests = append(guests, n.Name)
			}
		}
	})
	for _, node := range guests {
		if m.cfg.Master.Refine(m.cfg.Cluster().MethodsPlan(node)).NeedsPhysical() {
			out = append(out, diagnosis.Fact{Kind: diagnosis.KindFenceNoProof, Node: node}.Wait())
		}
	}
	return out
}

// oneHostDevices returns the fence devices that may report a node as off while it runs on another host.
func (m *Model) oneHostDevices(node string) (devices []string) {
	for _, method := range m.cfg.Master.Refine(m.cfg.Cluster().MethodsPlan(node)).Methods {
		for _, step := range method.Steps {
			if step.MayMissGuest() {
				devices = append(devices, step.Device)
			}
		}
	}
	return devices
}
