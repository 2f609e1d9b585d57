package fencing

import (
	"context"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// recordOff commits the grade of the off that a fence sends to an outlet. The attempts would not do: they name no outlet,
// and the ledger keeps only the newest, while a machine can take many rounds to stop.
func (f *Fencing) recordOff(ctx context.Context, l member.NodeID, o fence.Outlet, off fence.Off) error {
	record := member.OffOutlet(o.Device, o.Print, l.Incarnation, string(off), time.Now().UnixMilli())
	return f.doOrRefuse(ctx, state.FenceSeen{Term: f.Number, Node: l.Node, Outlets: []member.Outlet{record}}, l)
}

// sentOffs returns the offs that a pending fence has sent, also under former masters.
func (f *Fencing) sentOffs(l member.NodeID) map[string]fence.Off {
	n, _ := f.Node(l.Node)
	offs := map[string]fence.Off{}
	for fingerprint, grade := range n.Ledger.Offs(l.Incarnation) {
		offs[fingerprint] = fence.Off(grade)
	}
	return offs
}
