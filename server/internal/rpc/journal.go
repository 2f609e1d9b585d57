package rpc

import (
	"context"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state/journal"
)

func journalsToWire(in []journal.Event) []*gulmv1.JournalEvent {
	var out []*gulmv1.JournalEvent
	for _, e := range in {
		out = append(out, &gulmv1.JournalEvent{
			Kind: gulmv1.JournalEventKind(e.Kind), Lockspace: e.Lockspace, Jid: uint32(max(e.JID, 0)), First: e.First,
			Node: e.Left.Node, Incarnation: e.Left.Incarnation,
		})
	}
	return out
}

// Journals shows mounts and journals.
func (e *Edge) Journals(_ context.Context, req *gulmv1.JournalsRequest) (*gulmv1.JournalsReply, error) {
	list, err := selectLockspace(e.model.JournalSpaces(), req.GetLockspace(), "does not exist, or has no journals")
	if err != nil {
		return nil, err
	}
	return &gulmv1.JournalsReply{Lockspaces: list}, nil
}
