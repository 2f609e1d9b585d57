package status

import (
	"fmt"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// maxNamedMethods bounds the methods that one record names: all nodes usually have the same ones.
const maxNamedMethods = 5

// methodsWithoutReboot reports the fence methods that do not reboot their node in a cluster with several lock servers.
func (m *Model) methodsWithoutReboot() []*gulmv1.Wait {
	cluster := m.cfg.Cluster()
	var found []string
	for i := range cluster.Nodes {
		plan, _ := cluster.FencePlan(cluster.Nodes[i].Name)
		for _, method := range cluster.MethodsWithoutReboot(m.cfg.Master.Refine(plan)) {
			found = append(found, fmt.Sprintf("%s of node %s", method, plan.Node))
		}
	}
	if len(found) == 0 {
		return nil
	}
	text := "fence methods that do not reboot the node: " + strings.Join(found[:min(len(found), maxNamedMethods)], ", ")
	if more := len(found) - maxNamedMethods; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return []*gulmv1.Wait{diagnosis.KindFenceNoReboot.Wait(text, 0)}
}
