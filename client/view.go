package client

import (
	"context"
	"fmt"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// ViewPhase says how far the members of a lockspace have come with a new view.
type ViewPhase int

// The phases of a view, in this order. A further change of the members begins a new view from any of them. From level 3
// a join waits for the end of ViewStarting, and so does the clean leave of a member that has confirmed that phase.
const (
	// ViewStopping: the members change. Each present member stops using what the lockspace protects, then
	// confirms. The phase lasts until all have, and failed members are fenced.
	ViewStopping ViewPhase = iota + 1
	// ViewListing: View.Members is the new list. Each member takes note of it, and does not start yet.
	ViewListing
	// ViewStarting: all members know the list. Each starts again, recovers what the members in View.Gone
	// have left, and confirms when it has finished.
	ViewStarting
	// ViewReady: all members have finished. There is nothing to confirm.
	ViewReady
	// ViewLeft: this process is no member any more, and all others have stopped.
	ViewLeft
)

// View is a numbered list of the members of a lockspace. All members see the same views in the same order;
// one that was away may miss some, never the newest.
type View struct {
	// Number grows with each view of the lockspace.
	Number uint64
	Phase  ViewPhase
	// Members are sorted by Node number. During ViewStopping they are those of the view before.
	Members []ViewMember
	// Gone are the members that have failed or withdrawn since the last view that became ready. What they
	// left may not be recovered yet.
	Gone []ViewMember
}

// ViewMember is a member of a view. It is the same one as before only if number, incarnation and Joined
// are the same.
type ViewMember struct {
	// Node is its name, Number the number that no other node ever has.
	Node        string
	Number      int
	Incarnation uint64
	// Joined is the view in which it became a member.
	Joined uint64
	// Journal is what the member gave last to ConfirmView, NoJournal if it gave none. In a lockspace of the kernel's DLM,
	// a node daemon adds 1000, also to NoJournal, if its withdrawal must be reported to the other kernels as a failure.
	Journal int
	// Withdrawn: it has not failed, but left without cleaning up; only in View.Gone.
	Withdrawn bool
	// Confirmed: it has done what the phase asks for.
	Confirmed bool
}

// NoJournal is the journal of a member without one.
const NoJournal = -1

// membership is a process's part in the views of a lockspace. The node's lock protects it.
type membership struct {
	onView func(View)
	// leaving: onView gets nothing but ViewLeft.
	leaving bool
	// newest is the newest phase, nil if onView has got it.
	newest *View
	wake   chan struct{}
	// left is closed when the process is no member any more.
	left chan struct{}
	// resumed gets a message when a stream begins, since the servers may have told an earlier one that the
	// process has left.
	resumed chan struct{}
}

// EnterViews makes this process a member of the lockspace's views, one for each node. onView is called for
// each phase of each view, one call at a time; after a call that took long only the newest comes. Repeated by
// the next process of the node daemon, it changes nothing and tells the present phase again.
//
// Errors: ErrInUse if another process of the node is a member, or this one, or what an earlier incarnation left is
// still being recovered (try again); gulmerr.ErrNoProof if the policy of
// the lockspace is not PolicyFence; ErrClosed; ctx's.
func (ls *Lockspace) EnterViews(ctx context.Context, onView func(View)) error {
	n := ls.node
	m := &membership{onView: onView, wake: make(chan struct{}, 1), left: make(chan struct{}), resumed: make(chan struct{}, 1)}
	n.mu.Lock()
	isMember := ls.membership != nil
	if !isMember {
		ls.membership = m
	}
	n.mu.Unlock()
	if isMember {
		return gulmerr.New(ErrInUse, "this process is a member of %q already", ls.name)
	}

	if _, err := ls.ask(ctx, &gulmv1.Request{Op: gulmv1.Op_OP_ENTER_VIEW}, gulmv1.Outcome_OUTCOME_NOTED, nil); err != nil {
		n.mu.Lock()
		ls.membership = nil
		n.mu.Unlock()
		return fmt.Errorf("become a member of %q: %w", ls.name, err)
	}
	go m.run(n) // onView may wait for all others in Logout
	return nil
}

// run calls onView until the membership or the session ends.
func (m *membership) run(n *Node) {
	for {
		select {
		case <-m.wake:
		case <-n.ctx.Done():
			return
		}
		n.mu.Lock()
		v := m.newest
		m.newest = nil
		n.mu.Unlock()
		if v == nil {
			continue
		}
		m.onView(*v)
		if v.Phase == ViewLeft {
			return
		}
	}
}

// tell passes a phase on to onView.
func (m *membership) tell(v View) {
	m.newest = &v
	signal(m.wake)
}

// handleViewEvent takes an event of a view.
func (n *Node) handleViewEvent(e *gulmv1.ViewEvent) {
	for _, ls := range n.spaces {
		if ls.membership == nil || ls.number != e.GetLockspace() {
			continue
		}
		v := View{Number: e.GetNumber(), Phase: ViewPhase(e.GetPhase()), Members: viewMembers(e.GetMembers()), Gone: viewMembers(e.GetGone())}
		if v.Phase == ViewLeft {
			ls.endMembership(v)
			return
		}
		if !ls.membership.leaving {
			ls.membership.tell(v)
		}
	}
}

// endMembership notes that the process is no member any more.
func (ls *Lockspace) endMembership(last View) {
	if m := ls.membership; m != nil {
		ls.membership = nil
		m.tell(last)
		close(m.left)
	}
}

func viewMembers(in []*gulmv1.ViewMember) []ViewMember {
	var out []ViewMember
	for _, m := range in {
		out = append(out, ViewMember{
			Node: m.GetNode(), Number: int(m.GetNumber()), Incarnation: m.GetIncarnation(), Joined: m.GetJoined(),
			Journal: m.JournalNumber(), Withdrawn: m.GetStanding() == gulmv1.ViewStanding_VIEW_STANDING_WITHDRAWING,
			Confirmed: m.GetConfirmed(),
		})
	}
	return out
}

// ConfirmView says that this member has done what the phase of the view asks for. A confirmation for an
// older view or phase has no effect. journal is the number of the member's journal, if it has one, else
// NoJournal. It waits for a master until ctx ends. Errors: ErrNoLockspace if this process is no member;
// ErrInvalid; ctx's; what ended the session.
func (ls *Lockspace) ConfirmView(ctx context.Context, v View, journal int) error {
	msg := &gulmv1.Request{Op: gulmv1.Op_OP_CONFIRM_VIEW, View: v.Number, Phase: gulmv1.ViewPhase(v.Phase)}
	if journal != NoJournal {
		msg.Jid, msg.Flags = uint32(journal), uint32(gulmv1.ViewFlag_VIEW_FLAG_JOURNAL)
	}
	if _, err := ls.ask(ctx, msg, gulmv1.Outcome_OUTCOME_NOTED, nil); err != nil {
		return fmt.Errorf("confirm view %d of %q: %w", v.Number, ls.name, err)
	}
	return nil
}

// RenewViews lets all members stop and start as for a change of the members. Errors: ErrNoLockspace; ctx's; what ended the
// session.
func (ls *Lockspace) RenewViews(ctx context.Context) error {
	msg := &gulmv1.Request{Op: gulmv1.Op_OP_ENTER_VIEW, Flags: uint32(gulmv1.ViewFlag_VIEW_FLAG_RENEWS)}
	if _, err := ls.ask(ctx, msg, gulmv1.Outcome_OUTCOME_NOTED, nil); err != nil {
		return fmt.Errorf("renew the view of %q: %w", ls.name, err)
	}
	return nil
}

// LeaveViews ends the membership, and returns when all other members have stopped. The caller has stopped
// and does not start again, even if onView was told so before; it gets nothing more but ViewLeft. With
// withdrawn the others have to recover what this member leaves. Leave and Logout are refused
// with ErrInUse before that. After an error the process may still be a member: repeat it. Errors: ctx's; what
// ended the session.
func (ls *Lockspace) LeaveViews(ctx context.Context, withdrawn bool) error {
	n := ls.node
	n.mu.Lock()
	m := ls.membership
	if m != nil {
		m.leaving, m.newest = true, nil
	}
	n.mu.Unlock()
	if m == nil {
		return nil
	}

	flags := gulmv1.ViewFlag_VIEW_FLAG_NONE
	if withdrawn {
		flags = gulmv1.ViewFlag_VIEW_FLAG_WITHDRAWS
	}
	for {
		msg := &gulmv1.Request{Op: gulmv1.Op_OP_LEAVE_VIEW, Flags: uint32(flags)}
		reply, err := ls.ask(ctx, msg, gulmv1.Outcome_OUTCOME_NOTED, nil)
		if err != nil {
			return fmt.Errorf("leave the views of %q: %w", ls.name, err)
		}
		if reply.GetNumber() == 0 {
			n.mu.Lock()
			ls.endMembership(View{Phase: ViewLeft})
			n.mu.Unlock()
			return nil
		}
		select {
		case <-m.left:
			return nil
		case <-m.resumed:
		case <-n.ended:
			return n.Err()
		case <-ctx.Done():
			return fmt.Errorf("leave the views of %q: %w", ls.name, context.Cause(ctx))
		}
	}
}
