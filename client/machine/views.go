package machine

import (
	"context"
	"errors"
	"fmt"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// ViewPhase says how far the members of a lockspace have come with a new view.
type ViewPhase int

// The phases of a view, in this order. A further change of the members begins a new view from any of them.
// A join waits for the end of ViewStarting, and so does the clean leave of a member that has confirmed that phase.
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

// Views is the part of a process in the views of one lockspace.
type Views struct {
	core  *core.Session
	space *core.Space
	// membership is nil unless the process takes part. The session's mutex protects it.
	membership *membership
}

// NewViews returns the views of a lockspace, of which the process is no member yet.
func NewViews(space *core.Space) *Views { return &Views{core: space.Session(), space: space} }

// membership is a process's part in the views of a lockspace. The session's mutex protects it.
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
	// missed gets the same messages, for run.
	missed chan struct{}
	// told: a phase has arrived.
	told bool
	// entering counts the unanswered requests of enter.
	entering int
}

// EnterViews makes this process a member of the lockspace's views, one for each node. onView is called for
// each phase of each view, one call at a time; after a call that took long only the newest comes. Repeated by
// the next process of the node daemon, it changes nothing and tells the present phase again.
//
// Errors: ErrInUse if another process of the node is a member, or this one, or what an earlier incarnation left is
// still being recovered (try again); gulmerr.ErrNoProof if the policy of
// the lockspace is not PolicyFence; ErrClosed; ctx's, after which the session may be a member: repeat the call.
func (vs *Views) EnterViews(ctx context.Context, onView func(View)) error {
	slot, err := vs.space.LockForRequest(ctx)
	if err != nil {
		return fmt.Errorf("become a member of %q: %w", vs.space.Name(), err)
	}
	if vs.membership != nil {
		slot.Unlock()
		return gulmerr.New(gulmerr.ErrInUse, "this process is a member of %q already", vs.space.Name())
	}
	m := &membership{
		onView: onView, wake: make(chan struct{}, 1), left: make(chan struct{}), resumed: make(chan struct{}, 1), missed: make(chan struct{}, 1),
	}
	vs.membership = m
	answered := m.enter(vs, &stream.Request{HasSlot: slot.Use()}, gulmv1.ViewFlag_VIEW_FLAG_NONE)
	slot.Unlock()

	if _, err := core.AwaitAnswer(ctx, answered); err != nil {
		vs.core.Mu.Lock()
		defer vs.core.Mu.Unlock()
		if vs.membership == m {
			vs.membership = nil
		}
		return fmt.Errorf("become a member of %q: %w", vs.space.Name(), err)
	}
	go m.run(vs) // onView may wait for all others in Logout
	return nil
}

// enter queues a request that makes the session a member unless it is one. A leave that the former process began can end at any
// time, so the reply decides whether the membership continues. The mutex is held.
func (m *membership) enter(vs *Views, r *stream.Request, flags gulmv1.ViewFlag) <-chan core.Answer {
	m.entering++
	r.Msg = &gulmv1.Request{Op: gulmv1.Op_OP_ENTER_VIEW, Lockspace: vs.space.Number(), Flags: uint32(flags)}
	return vs.core.Submit(r, gulmv1.Outcome_OUTCOME_NOTED, func(err error) {
		m.entering--
		if errors.Is(err, gulmerr.ErrInUse) {
			vs.handleLeft(View{Phase: ViewLeft})
		}
	})
}

// run calls onView until the membership or the session ends.
func (m *membership) run(vs *Views) {
	for {
		select {
		case <-m.wake:
		case <-m.missed:
			m.askAgain(vs)
		case <-vs.core.Context().Done():
			return
		}
		vs.core.Mu.Lock()
		v := m.newest
		m.newest = nil
		vs.core.Mu.Unlock()
		if v == nil {
			continue
		}
		m.onView(*v)
		if v.Phase == ViewLeft {
			return
		}
	}
}

// Resume is called when a stream begins. The mutex is held.
func (vs *Views) Resume() {
	if m := vs.membership; m != nil {
		timing.WakeUp(m.resumed)
		timing.WakeUp(m.missed)
	}
}

// askAgain requests the present phase if none has arrived. A new stream repeats only views that have changed, and the EnterViews of
// a process that continues a session changes nothing.
func (m *membership) askAgain(vs *Views) {
	vs.core.Mu.Lock()
	defer vs.core.Mu.Unlock()
	if !m.told && !m.leaving && vs.space.CheckJoined() == nil { // after a leave, the request would begin another membership
		m.enter(vs, &stream.Request{Droppable: true}, gulmv1.ViewFlag_VIEW_FLAG_NONE)
	}
}

// tell passes a phase on to onView.
func (m *membership) tell(v View) {
	m.newest, m.told = &v, true
	timing.WakeUp(m.wake)
}

// Handle takes an event of the lockspace's views. The mutex is held.
func (vs *Views) Handle(e *gulmv1.ViewEvent) {
	if vs.membership == nil {
		return
	}
	v := View{Number: e.GetNumber(), Phase: ViewPhase(e.GetPhase()), Members: viewMembers(e.GetMembers()), Gone: viewMembers(e.GetGone())}
	switch {
	case v.Phase == ViewLeft:
		vs.handleLeft(v)
	case !vs.membership.leaving:
		vs.membership.tell(v)
	}
}

// handleLeft takes the news that the session is no member, unless a request is about to make it one again.
func (vs *Views) handleLeft(last View) {
	if m := vs.membership; m != nil && m.entering == 0 {
		vs.endMembership(last)
	}
}

// endMembership notes that the process is no member any more.
func (vs *Views) endMembership(last View) {
	if m := vs.membership; m != nil {
		vs.membership = nil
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
func (vs *Views) ConfirmView(ctx context.Context, v View, journal int) error {
	msg := &gulmv1.Request{Op: gulmv1.Op_OP_CONFIRM_VIEW, View: v.Number, Phase: gulmv1.ViewPhase(v.Phase)}
	if journal != NoJournal {
		msg.Jid, msg.Flags = uint32(journal), uint32(gulmv1.ViewFlag_VIEW_FLAG_JOURNAL)
	}
	if _, err := vs.space.Ask(ctx, msg, gulmv1.Outcome_OUTCOME_NOTED, nil); err != nil {
		return fmt.Errorf("confirm view %d of %q: %w", v.Number, vs.space.Name(), err)
	}
	return nil
}

// RenewViews lets all members stop and start as for a change of the members. Errors: ErrNoLockspace if this process is no
// member, or leaves; ctx's; what ended the session.
func (vs *Views) RenewViews(ctx context.Context) error {
	if err := vs.renewViews(ctx); err != nil {
		return fmt.Errorf("renew the view of %q: %w", vs.space.Name(), err)
	}
	return nil
}

func (vs *Views) renewViews(ctx context.Context) error {
	slot, err := vs.space.LockForRequest(ctx)
	if err != nil {
		return err
	}
	m := vs.membership
	if m == nil || m.leaving { // the request would make a member that confirms no phase
		slot.Unlock()
		return errNoMember
	}
	answered := m.enter(vs, &stream.Request{HasSlot: slot.Use()}, gulmv1.ViewFlag_VIEW_FLAG_RENEWS)
	slot.Unlock()
	if _, err = core.AwaitAnswer(ctx, answered); errors.Is(err, gulmerr.ErrInUse) { // the former process has withdrawn
		return errNoMember
	}
	return err
}

var errNoMember = gulmerr.New(gulmerr.ErrNoLockspace, "this process is no member")

// LeaveViews ends the membership, and returns when all other members have stopped. The caller has stopped
// and does not start again, even if onView was told so before; it gets nothing more but ViewLeft. With
// withdrawn the others have to recover what this member leaves. Leave and Logout are refused
// with ErrInUse before that. After an error the process may still be a member: repeat it. Errors: ctx's; what
// ended the session.
func (vs *Views) LeaveViews(ctx context.Context, withdrawn bool) error {
	vs.core.Mu.Lock()
	m := vs.membership
	if m != nil {
		m.leaving, m.newest = true, nil
	}
	vs.core.Mu.Unlock()
	if m == nil {
		return nil
	}

	flags := gulmv1.ViewFlag_VIEW_FLAG_NONE
	if withdrawn {
		flags = gulmv1.ViewFlag_VIEW_FLAG_WITHDRAWS
	}
	for {
		msg := &gulmv1.Request{Op: gulmv1.Op_OP_LEAVE_VIEW, Flags: uint32(flags)}
		reply, err := vs.space.Ask(ctx, msg, gulmv1.Outcome_OUTCOME_NOTED, nil)
		if err != nil {
			return fmt.Errorf("leave the views of %q: %w", vs.space.Name(), err)
		}
		if reply.GetNumber() == 0 {
			vs.core.Mu.Lock()
			vs.endMembership(View{Phase: ViewLeft})
			vs.core.Mu.Unlock()
			return nil
		}
		select {
		case <-m.left:
			return nil
		case <-m.resumed:
		case <-vs.core.Ended():
			return vs.core.Err()
		case <-ctx.Done():
			return fmt.Errorf("leave the views of %q: %w", vs.space.Name(), context.Cause(ctx))
		}
	}
}
