package client

import (
	"slices"
	"time"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/servertest"
)

// Session serves one stream.
func (s *fakeServer) Session(stream grpc.BidiStreamingServer[gulmv1.SessionRequest, gulmv1.SessionReply]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	s.delay(stream.Context())
	if err := s.check(); err != nil {
		return err
	}
	session, out, err := s.cluster.attach(first.GetAttach())
	if err != nil {
		return gulmerr.ToStatus(err)
	}
	go func() {
		for {
			msg, err := stream.Recv()
			if err != nil || !s.cluster.receive(session, out, msg) {
				return
			}
		}
	}()
	defer s.cluster.hub.Detach(out.box)
	for due := true; ; {
		var messages []*gulmv1.SessionReply
		if messages, due, err = s.cluster.take(session, out, due); err != nil {
			return gulmerr.ToStatus(err)
		}
		for _, m := range messages {
			if err := stream.Send(m); err != nil {
				return err
			}
		}
		select {
		case <-out.box.Wake():
			due = true
		case <-out.wake:
		case <-stream.Context().Done():
			return nil
		}
	}
}

func (c *fakeCluster) attach(a *gulmv1.Attach) (*fakeSession, *fakeStream, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch found, ok := c.state.Members().Session(a.GetSession()); {
	case c.faults.attach != nil:
		return nil, nil, c.faults.attach
	case !ok || found.LoginID != servertest.MemberLoginID(a.GetLoginId()):
		return nil, nil, gulmerr.ErrNoSession
	case found.Expired:
		return nil, nil, gulmerr.ErrNodeExpired
	}
	s := c.sessions[a.GetSession()]
	s.end(gulmerr.ErrSessionTaken)
	s.confirmed = max(s.confirmed, a.GetConfirmed())
	attached := &gulmv1.Attached{Applied: c.state.Applied(s.number), Term: fakeTerm, SeenIndex: a.GetSeenIndex(), ExpiryMs: c.expiry.Milliseconds()}
	if c.faults.repeat {
		attached.SeenIndex = 0
	}
	a.ListSettled = false // a server need not list them
	box := c.hub.Attach(s.number, servertest.RpcMissed(c.state, a, attached))
	<-box.Wake() // the stream begins with a take
	s.stream = &fakeStream{box: box, forged: []*gulmv1.SessionReply{{Attached: attached}}, wake: make(chan struct{}, 1)}
	return s, s.stream, nil
}

// take returns the messages to send now. due says that the outbox has some.
func (c *fakeCluster) take(s *fakeSession, out *fakeStream, due bool) (messages []*gulmv1.SessionReply, stillDue bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if out.err != nil || c.faults.holdReplies && c.hub.Attached(s.number) {
		return nil, due, out.err
	}
	messages, out.forged = out.forged, nil
	if due {
		m, err := out.box.Take()
		if err != nil {
			return nil, false, err
		}
		messages = slices.AppendSeq(messages, servertest.RpcMessageToWire(&m, c.nodeNames))
	}
	if rewrite := c.faults.rewrite; rewrite != nil {
		for _, m := range messages {
			rewrite(s, m)
		}
	}
	return messages, false, nil
}

func (c *fakeCluster) nodeNames() map[uint64]string {
	names := map[uint64]string{}
	for number, s := range c.sessions {
		names[number] = s.node
	}
	return names
}

// receive applies one message. It returns false if the stream has ended.
func (c *fakeCluster) receive(s *fakeSession, out *fakeStream, msg *gulmv1.SessionRequest) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.stream != out {
		return false
	}
	if msg.GetBeat() != 0 && !c.faults.mute {
		s.beat, s.troubles = time.Now(), msg.GetTroubles()
		c.hub.Acknowledge(s.number, msg.GetBeat())
	}
	s.confirmed = max(s.confirmed, msg.GetConfirmed())
	requests := msg.GetRequests()
	if c.faults.deaf || len(requests) == 0 {
		return true
	}
	c.messages++
	c.requests += len(requests)
	c.largest = max(c.largest, len(requests))
	if cut := c.faults.cutAfter; cut != nil {
		if i := slices.IndexFunc(requests, cut); i >= 0 {
			requests = requests[:i+1]
			s.end(gulmerr.ErrUnavailable)
		}
	}
	c.submit(s, requests)
	return s.stream == out
}

// submit counts and commits requests. The test fails if their numbers break the protocol.
func (c *fakeCluster) submit(s *fakeSession, requests []*gulmv1.Request) {
	for _, req := range requests {
		switch seq := req.GetSeq(); {
		case seq <= s.confirmed:
			c.tb.Errorf("session %d sent request %d again after it confirmed %d", s.number, seq, s.confirmed)
		case seq > c.state.Applied(s.number):
			c.applied[req.GetOp().String()]++
			c.last[req.GetOp()] = req
		}
	}
	group := servertest.StateGroup{Session: s.number, Confirmed: s.confirmed, Requests: servertest.RpcRequestsFromWire(requests)}
	for _, r := range c.commit(&servertest.StateBatch{Groups: []servertest.StateGroup{group}}).Replies {
		numberInUse := r.Reason == servertest.ReasonInvalid && slices.ContainsFunc(requests, func(req *gulmv1.Request) bool {
			return req.GetSeq() == r.Seq && req.GetOp() == gulmv1.Op_OP_LOCK && req.GetFlags() == 0 // the library checks name and mode
		})
		if r.Reason == servertest.ReasonOutOfOrder || r.Reason == servertest.ReasonUnconfirmed || numberInUse {
			c.tb.Errorf("request %d of session %d: %v", r.Seq, s.number, r.Reason)
		}
	}
}
