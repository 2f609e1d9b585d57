package rpc

import (
	"maps"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
)

// beyondLeases has the queries that callers for which leasesOnly is true may not make, whatever their role permits.
var beyondLeases = map[string]bool{
	gulmv1.AdminService_Configuration_FullMethodName: true,
	gulmv1.PeerService_Settings_FullMethodName:       true,
	gulmv1.AdminService_Journals_FullMethodName:      true,
	gulmv1.AdminService_Fences_FullMethodName:        true,
	gulmv1.AdminService_Upgrade_FullMethodName:       true,
	gulmv1.AdminService_Jobs_FullMethodName:          true,
	gulmv1.AdminService_Events_FullMethodName:        true,
}

// leasesOnly reports whether a caller sees only lockspaces with leases. A node sees what it could join, and a machine without
// a fence device can join no others. Nor can one that was removed from nodes.ccs and has kept its certificate. A removed
// lock server sees no more than that.
func (e *Edge) leasesOnly(id identity.ID) bool {
	if id.Role != identity.Node {
		return e.isRemoved(id)
	}
	cluster := e.cfg.Cluster()
	_, listed := cluster.Node(id.Name)
	return !listed || cluster.IsUnfenced(id.Name) && !cluster.LeasesOnly()
}

// isRemoved reports whether a caller is a node or lock server that the configuration does not have, not even as unfenced.
func (e *Edge) isRemoved(id identity.ID) bool {
	cluster := e.cfg.Cluster()
	if id.Role == identity.Server {
		return !cluster.IsServer(id.Name)
	}
	_, listed := cluster.Node(id.Name)
	return id.Role == identity.Node && !listed && !cluster.IsUnfenced(id.Name)
}

// keepLeases hides all lockspaces without leases from the list.
func (w *lockLister) keepLeases() {
	maps.DeleteFunc(w.names, func(number uint32, _ string) bool {
		policy, _ := w.policy(number)
		return policy != gulmv1.Policy_POLICY_LEASE
	})
}
