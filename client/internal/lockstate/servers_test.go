package lockstate

import (
	"fmt"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/servertest"
)

// The servers of the search are the real state.State and outbox.Hub. Neither can be copied for writing, so each of their transitions is
// computed once, by a replay, and then looked up.

const (
	ownSession, rivalSession = 1, 2
	// number is that of all locks, so each one reuses it.
	number = 1
)

// request is a gulmv1.Request that can be compared. The value block has one byte, and 0 stands for no value.
type request struct {
	op    servertest.StateOp
	mode  Mode
	flags servertest.LockFlags
	value byte
}

func (r request) String() string {
	return fmt.Sprintf("%v %v flags %#x", gulmv1.Op(r.op), servertest.LockMode(r.mode), uint32(r.flags))
}

func (r request) numbered(seq uint64) servertest.StateRequest {
	out := servertest.StateRequest{Seq: seq, Op: r.op, Lock: number, Lockspace: 1, Name: []byte("r"), Mode: servertest.LockMode(r.mode), Flags: r.flags}
	if r.value != 0 {
		out.Value = []byte{r.value}
	}
	return out
}

type entryKind uint8

const (
	ownRequests entryKind = iota
	rivalRequest
	timeout
	newTerm
	takeover
)

// entry describes a log entry.
type entry struct {
	kind entryKind
	// requests end with the first zero one. For the own session, first is the number of the first.
	first    uint64
	requests [12]request
}

func login(node string, takesOver bool) servertest.StateCommand {
	return servertest.StateLogin{LoginRequest: servertest.MemberLoginRequest{Node: node, BootID: "boot", LoginID: servertest.MemberLoginID{node[1]}, Expiry: 6000}, TakesOver: takesOver}
}

func batch(from uint64, requests ...servertest.StateRequest) servertest.StateCommand {
	return &servertest.StateBatch{Groups: []servertest.StateGroup{{Session: from, Requests: requests}}}
}

func (e *entry) command(s *servertest.State) servertest.StateCommand {
	switch e.kind {
	case rivalRequest:
		return batch(rivalSession, e.requests[0].numbered(s.Applied(rivalSession)+1))
	case timeout:
		return servertest.StateDeny{Term: s.Term(), Session: ownSession, Lock: number, Reason: servertest.ReasonTimedOut}
	case newTerm:
		return servertest.StateBeginTerm{Term: s.Term() + 1, Server: "s2"}
	case takeover:
		return login("n1", true)
	}
	var requests []servertest.StateRequest
	for i, r := range e.requests[:slices.Index(e.requests[:], request{})] {
		requests = append(requests, r.numbered(e.first+uint64(i)))
	}
	return batch(ownSession, requests...)
}

// replica is one value of the replicated state.
type replica struct {
	// The log that leads to it is that of before, and last.
	before *replica
	last   servertest.StateCommand

	index, applied uint64
	// own and rival are zero without a lock.
	own, rival       holder
	value            byte
	invalid, settled bool
	// changed are the events for a stream that has seen less than changedAt, inherited those for a new process, and
	// unacknowledged the denials among them.
	changed, inherited, unacknowledged []servertest.LockEvent
	changedAt                          uint64
}

// holder is a lock as the servers have it.
type holder struct {
	exists, waits bool
	mode          Mode
	token         uint64
	// calledBack: the servers have sent a blocking callback for this grant, and will not repeat it.
	calledBack bool
}

func (r *replica) replay() *servertest.State {
	if r == nil {
		return servertest.StateNew()
	}
	s := r.before.replay()
	s.Apply(r.index, 1, r.last)
	return s
}

// commit is the effect of an entry. Of its results it keeps those for the own session.
type commit struct {
	to      *replica
	applied *servertest.MachineApplied
}

// outbox is one value of the session's outbox: what it began with, or another one after an entry.
type outbox struct {
	began   servertest.OutboxMessage
	before  *outbox
	applied *servertest.MachineApplied
	// taken is what the stream would send now.
	taken *wire
}

// wire is a list of messages on their way.
type wire struct {
	message *gulmv1.SessionReply
	rest    *wire
}

// servers has the values and transitions so far. Equal values have one address.
type servers struct {
	replicas map[uint64]*replica
	commits  map[commitKey]commit
	results  map[uint64]*servertest.MachineApplied
	outboxes map[uint64]*outbox
	messages map[uint64]*gulmv1.SessionReply
	wires    map[wire]*wire
}

type commitKey struct {
	from *replica
	sum  uint64
}

func newServers() (*servers, *replica) {
	v := &servers{
		replicas: map[uint64]*replica{}, commits: map[commitKey]commit{}, results: map[uint64]*servertest.MachineApplied{},
		outboxes: map[uint64]*outbox{}, messages: map[uint64]*gulmv1.SessionReply{}, wires: map[wire]*wire{},
	}
	join := servertest.StateRequest{Seq: 1, Op: servertest.StateOpJoin, Name: []byte("s"), ValueLen: 1, Flags: servertest.StateJoinKeepValues}
	var r *replica
	for _, c := range []servertest.StateCommand{
		servertest.StateBeginTerm{Term: 1, Server: "s1"},
		servertest.StateRaiseLevel{Term: 1, Level: servertest.CodecNewest, Release: "v1"},
		login("n1", false), login("n2", false), batch(ownSession, join), batch(rivalSession, join),
	} {
		r = v.apply(r, r.replay(), c).to
	}
	return v, r
}

// once returns the value for a key, and computes it the first time.
func once[K comparable, V any](known map[K]V, key K, compute func() V) V {
	v, ok := known[key]
	if !ok {
		v = compute()
		known[key] = v
	}
	return v
}

func (v *servers) commit(from *replica, e entry) commit {
	return once(v.commits, commitKey{from, shallowSum(e)}, func() commit {
		s := from.replay()
		return v.apply(from, s, e.command(s))
	})
}

// apply applies a command to s, which is the state of from.
func (v *servers) apply(from *replica, s *servertest.State, c servertest.StateCommand) commit {
	result := s.Apply(s.Index()+1, 1, c)
	if result.Reason != servertest.ReasonNone {
		panic(fmt.Sprintf("%+v is rejected: %v", c, result.Reason))
	}
	var kept []servertest.StateReply
	if sessions := s.Image().Sessions; len(sessions) > 0 {
		kept = sessions[0].Kept
	}
	out := commit{to: once(v.replicas, sum(s.Locks().Digest(), s.Index(), s.Term(), s.Applied(ownSession), kept), func() *replica {
		return describe(s, &replica{before: from, last: c})
	})}
	if len(result.Replies) > 0 && result.Replies[0].Session == ownSession ||
		slices.ContainsFunc(result.Events, func(e servertest.LockEvent) bool { return e.Session == ownSession }) {
		out.applied = once(v.results, sum(s.Index(), result.Replies, result.Events, result.Marks), func() *servertest.MachineApplied {
			return &servertest.MachineApplied{Index: s.Index(), Command: c, Result: result}
		})
	}
	return out
}

func describe(s *servertest.State, r *replica) *replica {
	t := s.Locks()
	r.index, r.applied = s.Index(), s.Applied(ownSession)
	missed := func(seen uint64, takesOver bool) []servertest.LockEvent {
		return servertest.RpcMissed(s, &gulmv1.Attach{Session: ownSession, ListSettled: takesOver}, &gulmv1.Attached{SeenIndex: seen}).Events
	}
	r.changed, r.inherited, r.unacknowledged = missed(0, false), missed(0, true), t.Unacknowledged(ownSession)
	// There is one lock number, so a stream gets all of these events or none.
	for r.changedAt = r.index; len(missed(r.changedAt-1, false)) < len(r.changed); {
		r.changedAt--
	}
	r.settled = len(slices.Collect(t.Settled(ownSession))) > 0
	t.Walk(func(resource *servertest.LockResourceState) bool {
		r.value, r.invalid = firstByte(resource.Value), resource.ValueInvalid
		for _, l := range resource.Locks {
			h := holder{exists: true, waits: l.Queue != servertest.LockQueueGranted, mode: Mode(l.Granted), token: l.Token, calledBack: l.Blocking != 0}
			if l.Session == ownSession {
				r.own = h
			} else {
				r.rival = h
			}
		}
		return true
	})
	return r
}

func firstByte(value []byte) byte {
	if len(value) == 0 {
		return 0
	}
	return value[0]
}

// open returns an outbox that begins with these events.
func (v *servers) open(index uint64, events []servertest.LockEvent) *outbox {
	return once(v.outboxes, sum(index, events), func() *outbox {
		return &outbox{began: servertest.OutboxMessage{Index: index, Events: slices.Clip(events)}}
	})
}

// deliver returns an outbox after an entry.
func (v *servers) deliver(o *outbox, a *servertest.MachineApplied) *outbox {
	return once(v.outboxes, shallowSum([2]any{o, a}), func() *outbox { return &outbox{before: o, applied: a} })
}

func (o *outbox) replay(h *servertest.OutboxHub) *servertest.Outbox {
	if o.before == nil {
		return h.Attach(ownSession, o.began)
	}
	box := o.before.replay(h)
	h.Deliver(o.applied)
	return box
}

func (o *outbox) index() uint64 {
	if o.before == nil {
		return o.began.Index
	}
	return o.applied.Index
}

// take returns the messages for what an outbox holds.
func (v *servers) take(o *outbox) *wire {
	if o.taken != nil {
		return o.taken
	}
	m, err := o.replay(servertest.OutboxNewHub(0)).Take()
	if err != nil {
		panic(err)
	}
	for _, part := range slices.Backward(slices.Collect(m.Parts)) {
		w := wire{once(v.messages, sum(part), func() *gulmv1.SessionReply { return slices.Collect(servertest.RpcMessageToWire(&part, nil))[0] }), o.taken}
		o.taken = once(v.wires, w, func() *wire { return &w })
	}
	return o.taken
}
