package lines

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/joblock"
	"lock_gulmd/cmd/internal/noded/programs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// session is a joblock.Session for one goroutine. The number of a lock is its slot, so that the daemon's next process knows it too. It
// has a stream only if the reply to its login leaves something to ask.
type session struct {
	*request
	stream
	lockspace uint32
	// first are the replies of the login that no step has used yet.
	first []*gulmv1.Reply
	// tokens has the locks that the servers may have, with 0 for those that are not known to be granted.
	tokens map[uint64]uint64
	// inherits: the daemon's previous process may have requested any of them.
	inherits bool
	// denial ends a wait.
	denial error
	// granted has no slot until a lock is kept.
	granted programs.Grant
}

func newSession(ctx context.Context, q *request, login *gulmv1.LoginReply, inherits bool) *session {
	s := &session{request: q, first: login.GetFirst(), tokens: map[uint64]uint64{}, inherits: inherits}
	s.stream = newStream(ctx, q, login, inherits, s)
	return s
}

// ask returns the reply to a request. The login has carried the first ones.
func (s *session) ask(ctx context.Context, req *gulmv1.Request) (*gulmv1.Reply, error) {
	if len(s.first) > 0 {
		reply := s.first[0]
		s.first = s.first[1:]
		s.onReply(req, reply)
		return reply, nil
	}
	replies, err := s.exchange(ctx, req)
	if err != nil {
		return nil, err
	}
	return replies[0], nil
}

// refusal returns why the servers have refused a request, nil if they have not.
func refusal(reply *gulmv1.Reply) error {
	if reply.GetOutcome() != gulmv1.Outcome_OUTCOME_REFUSED {
		return nil
	}
	return gulmerr.FromReason(reply.GetReason())
}

func (s *session) join(ctx context.Context) error {
	reply, err := s.ask(ctx, s.joinRequest())
	s.lockspace = reply.GetNumber()
	return cmp.Or(err, refusal(reply))
}

// isQueued reports whether the first attempt for the lock has been made, and may wait.
func (s *session) isQueued() bool {
	return s.inherits || s.terms.Wait != 0 && len(s.first) > 0 && s.first[0].GetOutcome() == gulmv1.Outcome_OUTCOME_QUEUED
}

// onReply implements receiver. A grant can be told before the reply to its request is repeated, so only a refusal or an unlock clears one.
func (s *session) onReply(req *gulmv1.Request, reply *gulmv1.Reply) {
	switch err := refusal(reply); {
	case req.GetOp() == gulmv1.Op_OP_UNLOCK:
		delete(s.tokens, req.GetLock())
	case req.GetOp() != gulmv1.Op_OP_LOCK:
	case reply.GetOutcome() == gulmv1.Outcome_OUTCOME_GRANTED:
		s.noteGrant(req.GetLock(), reply.GetToken())
	case err != nil && !(s.inherits && errors.Is(err, gulmerr.ErrInvalid)): // that is for a number in use, since the terms are checked
		delete(s.tokens, req.GetLock())
		s.denial = err
	}
}

// onEvent implements receiver.
func (s *session) onEvent(e *gulmv1.Event) {
	switch e.GetKind() {
	case gulmv1.EventKind_EVENT_KIND_GRANTED:
		s.noteGrant(e.GetLock(), e.GetToken())
	case gulmv1.EventKind_EVENT_KIND_DENIED:
		if s.denial = gulmerr.FromReason(e.GetReason()); errors.Is(s.denial, gulmerr.ErrUnavailable) { // the node was expired, and has returned
			s.denial = errStartOver
		}
	}
}

func (s *session) noteGrant(number, token uint64) {
	if token <= s.attached.GetLostTokens() { // others may have held the lock since
		s.denial = errStartOver
		return
	}
	s.tokens[number] = token
	if s.lease() != 0 && s.granted.Proven == 0 {
		s.granted.Proven = client.Internal().Machine(s.node).Proven()
	}
}

func (s *session) lockRequest(name string, queues bool) *gulmv1.Request {
	req := s.terms.Request(name, uint64(1+slices.Index(s.terms.Names(), name)), queues)
	req.Lockspace = s.lockspace
	if _, exists := s.tokens[req.GetLock()]; !exists {
		s.tokens[req.GetLock()] = 0
	}
	return req
}

// keepFirst waits for a grant, and keeps that.
func (s *session) keepFirst(ctx context.Context) error {
	err := s.until(ctx, func() bool {
		for _, number := range slices.Sorted(maps.Keys(s.tokens)) {
			if token := s.tokens[number]; token != 0 && s.granted.Slot == 0 {
				s.granted.Slot, s.granted.Token = int(number), token
			}
		}
		return s.granted.Slot != 0 || s.denial != nil
	})
	if err == nil && s.granted.Slot == 0 {
		err, s.denial = s.denial, nil
	}
	return err
}

// withdrawOthers returns when the servers have no request of the session but the one that it keeps.
func (s *session) withdrawOthers(ctx context.Context) error {
	var unlocks []*gulmv1.Request
	for _, number := range slices.Sorted(maps.Keys(s.tokens)) {
		if number != uint64(s.granted.Slot) {
			unlocks = append(unlocks, &gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: number})
		}
	}
	_, err := s.exchange(ctx, unlocks...)
	return err
}

// Try implements joblock.Session.
func (s *session) Try(ctx context.Context, name string) error {
	if err := s.withdrawOthers(ctx); err != nil {
		return err
	}
	s.inherits, s.denial = false, nil
	if _, err := s.ask(ctx, s.lockRequest(name, false)); err != nil {
		return err
	}
	return s.keepFirst(ctx)
}

// Await implements joblock.Session.
func (s *session) Await(ctx context.Context, names []string) (err error) {
	var requests []*gulmv1.Request
	for _, name := range names {
		requests = append(requests, s.lockRequest(name, true))
	}
	if len(s.first) > 0 {
		_, err = s.ask(ctx, requests[0])
	} else {
		_, err = s.exchange(ctx, requests...)
	}
	if err != nil {
		return err
	}
	return s.keepFirst(ctx)
}

// Holders implements joblock.Session.
func (s *session) Holders(ctx context.Context, names []string, mode gulmv1.Mode) [][]*gulmv1.Holder {
	holders := make([][]*gulmv1.Holder, len(names))
	if s.withdrawOthers(ctx) != nil {
		return holders
	}
	var queries []*gulmv1.Request
	for _, name := range names {
		queries = append(queries, &gulmv1.Request{Op: gulmv1.Op_OP_QUERY, Lockspace: s.lockspace, Name: []byte(name), Mode: mode})
	}
	replies, _ := s.exchange(ctx, queries...) // without an answer there are none
	for i, reply := range replies {
		holders[i] = reply.GetHolders()
	}
	return holders
}

// Members implements joblock.Session.
func (s *session) Members(ctx context.Context, sessions []uint64) (reply *gulmv1.NodesReply) {
	_ = joblock.Retry(ctx, func() (err error) { // the result is nil then
		reply, err = s.servers.Nodes(ctx, &gulmv1.NodesRequest{Lockspace: []byte(s.terms.Lockspace), Sessions: sessions})
		return err
	})
	return reply
}

// IsWithin implements joblock.Session.
func (s *session) IsWithin(_ context.Context, _ []string, _ gulmv1.Mode, holders []*gulmv1.Holder) bool {
	enclosing, _ := s.programs.Enclosing(s.record) // after an error it waits like any other job
	return slices.ContainsFunc(holders, func(h *gulmv1.Holder) bool { return slices.Contains(enclosing, h.GetSession()) })
}

// Allow implements joblock.Session.
func (s *session) Allow(limit time.Duration, answers int) time.Duration {
	return client.Internal().Machine(s.node).Allow(limit, answers)
}

// ClusterLease implements joblock.Session.
func (s *session) ClusterLease() time.Duration { return s.node.ClusterLease() }
