package lines

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io"

	"google.golang.org/protobuf/proto"

	"lock_gulmd/client"
	"lock_gulmd/client/joblock"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// receiver gets the results of a stream. It must expect each event again after a new attach.
type receiver interface {
	onReply(*gulmv1.Request, *gulmv1.Reply)
	onEvent(*gulmv1.Event)
}

// stream has the requests of a session applied exactly once, through any number of attaches. It reads only while its goroutine waits, and
// tells the servers of no position, so that each attach begins with the state of all its locks.
type stream struct {
	life    context.Context
	way     Servers
	machine *machine.Login
	to      receiver
	attach  *gulmv1.Attach
	// window bounds the requests that are not confirmed.
	window int

	// confirmed is the number of the newest request that has its reply. With skips it is not known before the first attach.
	confirmed uint64
	skips     bool
	// pending follow it, and so many of them were sent since the newest attach. replies are those of the newest exchange.
	pending []*gulmv1.Request
	sent    int
	replies []*gulmv1.Reply

	// open is nil without a stream, and attached until that has answered.
	open     gulmv1.LockService_SessionClient
	cancel   context.CancelFunc
	witness  func(*gulmv1.SessionReply) error
	attached *gulmv1.Attached
}

func newStream(life context.Context, q *request, login *gulmv1.LoginReply, tookOver bool, to receiver) stream {
	id, _ := hex.DecodeString(q.record.LoginID) // the daemon has encoded it
	return stream{
		life: life, way: q.servers, machine: client.Internal().Machine(q.node), to: to, window: min(cmp.Or(int(login.GetMaxInFlight()), names.MaxSlots), names.MaxSlots),
		attach:    &gulmv1.Attach{Session: login.GetSession(), LoginId: id, Node: login.GetNode(), ExpiryMs: login.GetExpiryMs()},
		confirmed: uint64(len(login.GetFirst())), skips: tookOver,
	}
}

// exchange returns the replies to requests. After an error they are still sent with the next ones.
func (s *stream) exchange(ctx context.Context, requests ...*gulmv1.Request) ([]*gulmv1.Reply, error) {
	s.pending, s.replies = append(s.pending, requests...), nil
	if err := s.until(ctx, func() bool { return len(s.pending) == 0 }); err != nil {
		return nil, err
	}
	return s.replies[len(s.replies)-len(requests):], nil
}

// until passes results on until done is true.
func (s *stream) until(ctx context.Context, done func() bool) error {
	return joblock.Retry(ctx, func() error {
		for !done() {
			if err := s.step(ctx); err != nil {
				s.detach()
				return err
			}
		}
		return nil
	})
}

func (s *stream) detach() {
	if s.cancel != nil {
		s.cancel()
	}
	s.open, s.cancel, s.attached = nil, nil, nil
}

// step sends what is due, and handles one message.
func (s *stream) step(ctx context.Context) (err error) {
	life := s.life
	if s.open == nil {
		life, s.cancel = context.WithCancel(life)
	}
	defer context.AfterFunc(ctx, s.cancel)()
	message := &gulmv1.SessionRequest{Confirmed: s.confirmed}
	if s.open == nil {
		s.witness = s.machine.WitnessProgram(s.attach.GetSession())
		if s.open, err = s.way.Attach(life); err != nil {
			return err
		}
		message.Attach = proto.CloneOf(s.attach)
		message.Attach.Confirmed = s.confirmed
	}
	for ; s.attached != nil && !s.attached.GetDoubt() && s.sent < min(len(s.pending), s.window); s.sent++ {
		s.pending[s.sent].Seq = s.confirmed + uint64(s.sent) + 1
		message.Requests = append(message.Requests, s.pending[s.sent])
	}
	if message.GetAttach() != nil || len(message.GetRequests()) > 0 {
		_ = s.open.Send(message) // Recv has the reason
	}
	reply, err := s.open.Recv()
	if errors.Is(err, io.EOF) {
		err = gulmerr.ErrUnavailable
	}
	if err != nil {
		return err
	}
	if err := s.witness(reply); err != nil {
		return gulmerr.New(gulmerr.ErrUnavailable, "node daemon cannot use a reply: %v", err)
	}
	return s.handle(reply)
}

func (s *stream) handle(message *gulmv1.SessionReply) error {
	if a := message.GetAttached(); a != nil {
		if s.skips {
			s.confirmed, s.skips = a.GetApplied(), false
		}
		if a.GetApplied() < s.confirmed || a.GetApplied() > s.confirmed+uint64(len(s.pending)) { // this master has another log
			return errStartOver
		}
		s.attached, s.sent = a, 0
	}
	for _, reply := range message.GetReplies() {
		if err := refusal(reply); errors.Is(err, gulmerr.ErrOutOfOrder) || errors.Is(err, gulmerr.ErrUnconfirmed) { // it was not applied
			return err
		}
		if len(s.pending) > 0 && reply.GetSeq() == s.confirmed+1 {
			s.to.onReply(s.pending[0], reply)
			s.confirmed, s.pending, s.sent, s.replies = s.confirmed+1, s.pending[1:], max(s.sent-1, 0), append(s.replies, reply)
		}
	}
	for _, e := range message.GetEvents() {
		s.to.onEvent(e)
	}
	return nil
}
