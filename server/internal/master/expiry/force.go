package expiry

import (
	"context"
	"errors"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Force expires a logged-in node at an operator's request, and returns the incarnation. Its heartbeats are not
// acknowledged any more, unless the state refuses.
func (e *Expiry) Force(ctx context.Context, node, operator, why string) (member.NodeID, error) {
	if operator == "" || why == "" {
		return member.NodeID{}, gulmerr.New(gulmerr.ErrInvalid, "force-expiring node %s requires an operator and a reason (both are recorded)", node)
	}
	n, known := e.Node(node)
	if !known {
		return member.NodeID{}, gulmerr.New(gulmerr.ErrUnknownNode, "node %s has never logged in", node)
	}

	if err := e.expiring.Acquire(ctx, 1); err != nil {
		return member.NodeID{}, err
	}
	defer e.expiring.Release(1)
	if e.Ctx.Err() != nil { // the next term acknowledges the node
		return member.NodeID{}, gulmerr.NotMaster("", "")
	}
	all := e.Sessions(node)
	id := member.NodeID{Node: node, Incarnation: n.Incarnation}
	e.Beats.ForceStopAcks(all)
	result, err := e.Do(e.Ctx, state.Expire{
		Term: e.Number, NodeID: id, Seen: ^uint64(0), Reason: "forced: " + why, Operator: operator, Heard: e.lastHeardAt(all),
		Alive: true,
	})
	if errors.Is(err, gulmerr.ErrUnavailable) {
		// The entry may still commit, and an acknowledgement would renew leases that count from Heard. The term is ending.
		return id, err
	}
	if err == nil {
		err = tenure.Refused(result.Reason, "node %s, which is %v", node, n.State)
	}
	if err != nil {
		e.Beats.ResumeAcks(all)
		return id, err
	}

	e.Counters.Forced.Add(1)
	return id, nil
}
