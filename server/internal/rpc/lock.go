package rpc

import (
	"context"
	"crypto/subtle"
	"errors"
	"io"
	"iter"
	"time"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
)

// Session serves one session's stream: this goroutine sends what its outbox
// holds, another one reads what the session asks.
func (e *Edge) Session(stream sessionStream) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	attach := first.GetAttach()
	if attach == nil {
		return gulmerr.New(gulmerr.ErrInvalid, "the first message of a session stream must attach")
	}
	if err := checkDaemonAttach(first); err != nil {
		return err
	}
	e.cfg.Master.AwaitTakeover(stream.Context(), time.Time{})
	t, err := e.termForNodes()
	if err != nil {
		return err
	}
	if err := e.checkMachine(stream.Context(), t, attach, first); err != nil {
		return err
	}
	if err := e.returnNode(stream.Context(), t, attach.GetSession(), attach.GetLoginId()); err != nil {
		return err
	}
	box, attached, err := e.attach(stream.Context(), t, attach)
	if err != nil {
		e.endEarlierRelease(stream.Context(), attach, err)
		return err
	}
	defer func() { e.cfg.Hub.Detach(box) }()
	attached.ForwardedBy = forwardedBy(stream.Context())
	t.Beats.SetForwarder(attach.GetSession(), attached.GetForwardedBy())
	if err := stream.Send(&gulmv1.SessionReply{Attached: attached}); err != nil {
		return err
	}
	attach.SeenTerm, attach.SeenMore = attached.GetTerm(), false

	// The reader ends when this handler has returned, since gRPC then ends the
	// stream that it reads; Close waits for it.
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	e.readers.Go(func() { cancel(e.read(ctx, t, stream, first, attach, attached.GetDoubt())) })
	if attached.GetDoubt() {
		granting, err := e.waitForGrants(ctx, t, stream, box, attach)
		if granting == nil { // also without an error, if the session has closed its stream
			return err
		}
		box = granting
	} else if listsSettled(attach, attached) {
		if err := e.sendSettled(stream, attach.GetSession()); err != nil {
			return err
		}
	}
	err = e.send(ctx, t, stream, box)
	e.model.NoteStreamEnd(attach.GetNode(), err)
	return err
}

// attach checks who wants the session and gives it an outbox that begins with what changed since it last saw anything.
// While a doubt is open it begins with nothing. t is the term in which the machine was checked. Attach.Node is the
// session's node afterwards.
func (e *Edge) attach(ctx context.Context, t *master.Term, a *gulmv1.Attach) (*outbox.Outbox, *gulmv1.Attached, error) {
	var (
		box      *outbox.Outbox
		attached = &gulmv1.Attached{Term: t.Number, Ordered: true}
		err      error
	)
	e.cfg.Machine.View(func(s *state.State) {
		if s.Term() != t.Number { // a newer one has begun, which this server has not noticed yet
			err = gulmerr.NotMaster("", "")
			return
		}
		var found member.Session
		if found, err = e.sessionToAttach(ctx, s, a); err != nil {
			return
		}

		if err = ctx.Err(); err != nil { // the node has given this attempt up, and may still use its earlier stream
			return
		}

		a.Node = found.Node
		// No program takes a session over, and one that did not read the list would hold a copy of the state.
		a.ListSettled = a.GetListSettled() && found.Program.Daemon == 0
		attached.Applied = s.Applied(found.Number)
		attached.SeenIndex = a.GetSeenIndex()
		attached.Log = master.LogPosition(s).GetLog()
		attached.Doubt = s.Doubt().Open()
		attached.ValuesLost = s.Locks().Counters().ValuesLost
		attached.LostTokens = s.LostTokens()
		attached.ExpiryMs = found.Expiry
		if found.Expiry > a.GetExpiryMs() { // an older master may have raised it beyond a lease
			attached.ExpiryMs = s.WithinLeases(found.Node, found.Expiry)
		}
		if attached.Doubt {
			box = e.cfg.Hub.Attach(found.Number, outbox.Message{Index: a.GetSeenIndex()})
			return
		}
		box = e.cfg.Hub.Attach(found.Number, Missed(s, a, attached))
	})
	if err != nil {
		return nil, nil, confirmed(ctx, t, err)
	}
	if !t.Serves() {
		e.cfg.Hub.Detach(box) // the term ended in between, and with it what would close the outbox
		return nil, nil, e.notMaster()
	}
	return box, attached, nil
}

// Missed returns what a session has to be told first on a new stream.
func Missed(s *state.State, a *gulmv1.Attach, attached *gulmv1.Attached) outbox.Message {
	number, seen := a.GetSession(), attached.GetSeenIndex()
	m := outbox.Message{Index: s.Index(), Journals: s.Journals().Changed(number, seen, nil), Views: s.Views().Changed(number, seen)}
	if listsSettled(a, attached) {
		m.Events = s.Locks().Unacknowledged(lock.Session(number))
		m.Events = s.Locks().Callbacks(lock.Session(number), m.Events) // the earlier process may have taken them
	} else {
		m.Events = s.Locks().Changed(lock.Session(number), seen, nil)
	}
	return m
}

// listsSettled reports whether a stream begins with the list of the session's settled locks.
func listsSettled(a *gulmv1.Attach, attached *gulmv1.Attached) bool {
	return a.GetListSettled() && !attached.GetDoubt()
}

// sendSettled sends the list of a session's settled locks. It reads a clone, so that the log is applied meanwhile. The session
// must have its outbox already: then no change falls between the list and the events that follow it.
func (e *Edge) sendSettled(stream sessionStream, number uint64) error {
	part := &gulmv1.SessionReply{}
	for l := range e.cfg.Machine.Clone().Locks().Settled(lock.Session(number)) {
		if len(part.GetSettled()) == itemsPerMessage {
			if err := stream.Send(part); err != nil {
				return err
			}
			part = &gulmv1.SessionReply{}
		}
		part.Settled = append(part.Settled, &gulmv1.HeldLock{
			Lock: uint64(l.ID), Lockspace: l.Lockspace, Name: l.Name, Mode: gulmv1.Mode(l.Mode), Token: l.Token,
		})
	}
	if len(part.GetSettled()) == 0 {
		return nil
	}
	return stream.Send(part)
}

// confirmed returns err if this server still is the master: to a session it says
// for good that it is over, and a deposed master may not know better.
func confirmed(ctx context.Context, t *master.Term, err error) error {
	if verifyErr := t.Verify(ctx); verifyErr != nil {
		return verifyErr
	}
	return err
}

// session returns a live session that the caller has proved to be its own.
func (e *Edge) session(ctx context.Context, s *state.State, number uint64, loginID []byte) (member.Session, error) {
	found, ok := s.Members().Session(number)
	switch {
	case !ok:
		return found, gulmerr.New(gulmerr.ErrNoSession, "session %d does not exist (any more): log in again", number)
	case subtle.ConstantTimeCompare(found.LoginID[:], loginID) != 1:
		return found, gulmerr.New(gulmerr.ErrPermission, "session %d belongs to another process", number)
	case found.Flags.Has(member.Server):
		return found, gulmerr.New(gulmerr.ErrPermission, "session %d is that of lock server %s itself", number, found.Node)
	case isRevocable(s, found.Node):
		return found, errMayReturn
	case found.Expired:
		return found, gulmerr.New(gulmerr.ErrNodeExpired, "node %s is expired: stop all I/O", found.Node)
	}
	return found, checkName(ctx, found.Node)
}

// read hands the session's requests on until the stream ends. inDoubt says that it began during a doubt.
func (e *Edge) read(ctx context.Context, t *master.Term, stream sessionStream, first *gulmv1.SessionRequest, a *gulmv1.Attach, inDoubt bool) error {
	number, confirmed := a.GetSession(), a.GetConfirmed()
	for message := first; ; {
		if inDoubt && message.GetBeat() != 0 {
			if err := e.checkMachine(ctx, t, a, message); err != nil {
				return err
			}
		}
		t.Alive(a.GetNode(), number, message.GetBeat())
		if message.GetBeat() != 0 || message.UnusedLocks != nil {
			t.Expiry.Reported(number, reportFromWire(message))
		}
		if message.GetBeat() != 0 && first.GetPrograms() != nil {
			e.model.NoteHeartbeat(a.GetNode(), callerAddress(ctx))
		}
		if message.GetKernelLocks() != nil {
			e.kernelQueries.add(number, message.GetKernelLocks())
		}
		if len(message.GetRequests()) > requestsPerStream {
			return gulmerr.New(gulmerr.ErrLimit, "a message carries at most %d requests", requestsPerStream)
		}
		if len(message.GetRequests()) > 0 || message.GetConfirmed() > confirmed {
			confirmed = max(confirmed, message.GetConfirmed())
			group := state.Group{Session: number, Confirmed: confirmed, Requests: RequestsFromWire(message.GetRequests())}
			if err := t.Submit(ctx, a.GetNode(), group); err != nil {
				return err
			}
		}
		var err error
		if message, err = stream.Recv(); err != nil {
			return err
		}
	}
}

// send sends what the outbox holds until it is closed or the reader gave up.
func (e *Edge) send(ctx context.Context, t *master.Term, stream sessionStream, box *outbox.Outbox) error {
	var told *ccs.Config // whose servers the session knows
	var toldMoves uint64
	var blockers []lock.Holder
	defer func() { noteSkip(t, blockers) }()
	for {
		select {
		case <-ctx.Done():
			return streamEnd(ctx)
		case <-box.Wake():
		}
		m, err := box.Take()
		if err != nil {
			return err
		}
		blockers = stillBlockedBy(blockers, m.Replies)
		var names map[uint64]string
		nodes := func() map[uint64]string {
			if names == nil {
				names = e.nodesIn(m.Replies)
			}
			return names
		}
		for reply := range MessageToWire(&m, nodes) {
			if reply.GetIndex() == 0 {
				reply.NewestIndex = e.newestIndex(&m)
			}
			reply.WatchdogsPaused = reply.GetBeat() != 0 && e.cfg.Machine.WatchdogsPaused()
			if present, moves := e.cfg.Cluster(), e.cfg.Addresses.Changes(); present != told || moves != toldMoves {
				reply.Servers, reply.KernelDlm, told, toldMoves = e.serversForNodes(), gulmv1.KernelDLM(present.KernelDLM()), present, moves
			}
			if err := stream.Send(reply); err != nil {
				return err
			}
		}
	}
}

// newestIndex returns a log index after which no result of a message comes.
func (e *Edge) newestIndex(m *outbox.Message) uint64 {
	index := m.Index
	if m.Beyond {
		e.cfg.Machine.View(func(s *state.State) { index = s.Index() })
	}
	return index
}

// streamEnd returns why the reader has ended a stream, nil if the session closed it.
func streamEnd(ctx context.Context) error {
	if err := context.Cause(ctx); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// MessageToWire returns the messages that tell what an outbox held, in log order. nodes returns the node of each session.
func MessageToWire(m *outbox.Message, nodes func() map[uint64]string) iter.Seq[*gulmv1.SessionReply] {
	return func(yield func(*gulmv1.SessionReply) bool) {
		for part := range m.Parts {
			for more := true; more; {
				var reply *gulmv1.SessionReply
				if reply, more = nextReply(&part, nodes); !yield(reply) {
					return
				}
			}
		}
	}
}

// nextReply takes up to itemsPerMessage replies or events out of m; only the
// last part carries the index, since nothing is told before all of it is.
func nextReply(m *outbox.Message, nodes func() map[uint64]string) (*gulmv1.SessionReply, bool) {
	reply := &gulmv1.SessionReply{}
	n := min(len(m.Replies), itemsPerMessage)
	reply.Replies, m.Replies = repliesToWire(m.Replies[:n], nodes), m.Replies[n:]
	n = 0
	if len(m.Replies) == 0 {
		n = min(len(m.Events), itemsPerMessage)
	}
	reply.Events, m.Events = eventsToWire(m.Events[:n]), m.Events[n:]
	if len(m.Replies) > 0 || len(m.Events) > 0 {
		return reply, true
	}
	reply.Journals = journalsToWire(m.Journals)
	reply.Views = viewsToWire(m.Views)
	reply.Index, reply.Beat, reply.Shed, reply.KernelLocks = m.Index, m.Beat, m.Shed, m.KernelLocks
	reply.ShedAbove, reply.BeatWanted, reply.EndJobs = m.ShedAbove, m.BeatWanted, m.EndJobs
	if m.Beyond {
		reply.Index = 0 // the session would take it for the position of these replies
	}
	return reply, false
}

// maxNodeName is how much of a node's name in a request goes into the log: no node has a
// longer one.
const maxNodeName = 255

// unknownOp is the number of no operation.
const unknownOp = state.Op(255)

// RequestsFromWire returns requests as they go into the log. What is too long for that is cut so that the state rejects it.
func RequestsFromWire(in []*gulmv1.Request) []state.Request {
	out := make([]state.Request, len(in))
	for i, r := range in {
		name := r.GetName()
		op := small[state.Op](r.GetOp())
		if len(name) > lock.MaxName || r.GetValueLen() > lock.MaxValueLen {
			// Refused by the state, without a place in the log for the name; to some
			// operations no name means everything.
			name, op = nil, unknownOp
		}
		span := rangeFromWire(r)
		if op != state.OpRangeTest {
			span.After = byterange.Position{}
		} else if r.GetRangeSkip() != 0 && span.After == (byterange.Position{}) {
			op = unknownOp // with only a count, Apply would take a step for each conflict before the page
		}
		value := r.GetValue()
		if len(value) > lock.MaxValueLen {
			value = value[:lock.MaxValueLen+1] // likewise
		}
		announced := r.GetAnnounce()
		out[i] = state.Request{
			Seq: r.GetSeq(), Op: op, Lock: lock.ID(r.GetLock()), Lockspace: r.GetLockspace(), Name: name,
			Mode: small[lock.Mode](r.GetMode()), Flags: lock.Flags(r.GetFlags()), Policy: small[retained.Policy](r.GetPolicy()),
			Lease: r.GetLeaseMs(),
			Value: value, ValueLen: uint8(r.GetValueLen()), Journals: r.GetJournals(), JID: r.GetJid(),
			WaitOptions: lock.WaitOptions{Owner: r.GetOwner(), Timeout: r.GetTimeoutMs()},
			Range:       span,
			Node:        r.GetNode()[:min(len(r.GetNode()), maxNodeName)],
			View:        r.GetView(), Phase: small[view.Phase](r.GetPhase()),
			Announces: announced != nil, Announced: announced[:min(len(announced), names.MaxAnnounced+1)],
		}
	}
	return out
}

func rangeFromWire(r *gulmv1.Request) state.Range {
	return state.Range{
		Owner: r.GetRangeOwner(), Start: r.GetRangeStart(), End: r.GetRangeEnd(),
		After: byterange.Position{Start: r.GetRangeAfter().GetStart(), Token: r.GetRangeAfter().GetToken()},
	}
}

// small narrows an enum of the wire to a byte; numbers that do not fit become
// 255, which nothing knows.
func small[T ~uint8, E ~int32](e E) T {
	if e < 0 || e > 255 {
		return 255
	}
	return T(e)
}

// repliesToWire calls nodes, which returns the name of each session's node, once, and only if a
// reply names sessions.
func repliesToWire(in []state.Reply, nodes func() map[uint64]string) []*gulmv1.Reply {
	var names map[uint64]string
	out, values := make([]*gulmv1.Reply, len(in)), make([]gulmv1.Reply, len(in))
	for i := range in {
		r, w := &in[i], &values[i]
		w.Seq, w.Outcome, w.Mode = r.Seq, gulmv1.Outcome(r.Outcome), gulmv1.Mode(r.Mode)
		w.Token, w.Number, w.Reason = r.Token, r.Number, r.Reason.String()
		w.Status, w.Value = uint32(r.Status), r.Value
		w.More = r.More
		if n := len(r.Conflicts); r.More && n > 0 {
			next := r.Conflicts[n-1].Position()
			w.RangeNext = &gulmv1.RangePosition{Start: next.Start, Token: next.Token}
		}
		if len(r.Conflicts)+len(r.Holders) > 0 {
			if names == nil {
				names = nodes()
			}
			w.Conflicts = conflictsToWire(r.Conflicts, names)
			w.Holders = holdersToWire(r.Holders, names)
		}
		out[i] = w
	}
	return out
}

func holdersToWire(in []lock.Holder, nodes map[uint64]string) []*gulmv1.Holder {
	out := make([]*gulmv1.Holder, 0, len(in))
	for i := range in {
		h := &in[i]
		out = append(out, &gulmv1.Holder{
			Node: nodes[uint64(h.Session)], Session: uint64(h.Session), Lock: uint64(h.ID), Owner: h.Owner, Mode: gulmv1.Mode(h.Mode),
			Retained: h.Retained,
		})
	}
	return out
}

func eventsToWire(in []lock.Event) []*gulmv1.Event {
	out, values := make([]*gulmv1.Event, len(in)), make([]gulmv1.Event, len(in))
	for i := range in {
		ev, w := &in[i], &values[i]
		w.Lock, w.Kind, w.Mode, w.Token = uint64(ev.Lock), gulmv1.EventKind(ev.Kind), gulmv1.Mode(ev.Mode), ev.Token
		w.Status, w.Value, w.Reason = uint32(ev.Status), ev.Value, ev.Reason.String()
		w.Detail = ev.Detail
		if ev.Reason == reason.NodeExpired {
			w.Reason, w.Detail = deniedAtExpiry, deniedAtExpiryDetail
		}
		out[i] = w
	}
	return out
}
