package client

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"

	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// attachingServer answers the first message of a stream.
type attachingServer struct {
	grpc.ClientStream
	attached gulmv1.Attached
	got      *gulmv1.Attach
}

func (a *attachingServer) Send(m *gulmv1.SessionRequest) error { a.got = m.GetAttach(); return nil }

func (a *attachingServer) Recv() (*gulmv1.SessionReply, error) {
	return &gulmv1.SessionReply{Attached: &a.attached}, nil
}

// attach begins a stream to a server whose Attached is in text format, and returns what the node has told it.
func (s *script) attach(text string, want error) *gulmv1.Attach {
	s.t.Helper()
	synctest.Wait()
	server := &attachingServer{}
	wantErr(s.t, prototext.Unmarshal([]byte(text), &server.attached), nil)
	server.attached.ExpiryMs = s.ls.node.Expiry().Milliseconds()
	session := s.ls.node.core.Stream.Session
	first, err := stream.Handshake(server, session, "script")
	if err == nil {
		err = session.Resume(first.GetAttached())
	}
	if err == nil {
		err = session.Handle(first, "script")
	}
	wantErr(s.t, err, want)
	return server.got
}

func TestAttach_RejectsAServerBefore050(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		for expiryMs, want := range map[int64]error{0: gulmerr.ErrVersion, 1000: nil} {
			server := &attachingServer{attached: gulmv1.Attached{Term: 1, Applied: 1, ExpiryMs: expiryMs}}
			_, err := stream.Handshake(server, s.ls.node.core.Stream.Session, "script")
			wantErr(t, err, want)
		}
	})
}

func TestAttach_RejectsAReplacedMaster(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		s.hold(EX)
		s.attach("term: 2 applied: 2 seen_index: 2", nil)
		s.attach("term: 1 applied: 2 seen_index: 2", route.ErrBehind)
		s.attach("term: 2 applied: 1 seen_index: 2", route.ErrBehind)
		wantErr(t, s.receive("index: 1"), route.ErrBehind)
		s.accept("index: 2")
	})
}

func TestAttach_TellsAllThatWasSeen(t *testing.T) {
	for _, applied := range []int{2, 4} { // with 4 the reply is a repeated one
		withScript(t, func(t *testing.T, s *script) {
			l, attached := s.hold(EX), "term: 1 seen_index: 2 applied: "
			wantErr(t, errors.Join(l.Weaken(PR, nil), l.Unlock()), nil)
			told := s.attach(fmt.Sprint(attached, applied), nil)
			wantEqual(t, "position", [2]uint64{told.GetSeenTerm(), told.GetSeenIndex()}, [2]uint64{1, 2})
			wantEqual(t, "has seen more", told.GetSeenMore(), false)
			s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED}")
			wantEqual(t, "has seen more", s.attach(attached+"4", nil).GetSeenMore(), true)
		})
	}
}

func TestAttach_RequestsWaitDuringADoubt(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		l := s.hold(EX)
		s.attach("term: 2 applied: 2 doubt: true", nil)
		wantErr(t, l.Unlock(), nil)
		s.wantSent("")
		s.attach("term: 2 applied: 2", nil)
		s.wantSent("UNLOCK")
	})
}

func TestAttach_SpoilsAWriteThatMayBeReplaced(t *testing.T) {
	for valuesLost, want := range map[int]string{1: "CONVERT PR writes", 2: "CONVERT PR spoils"} {
		withScript(t, func(t *testing.T, s *script) {
			wantErr(t, s.hold(PW).Weaken(PR, nil, Value), nil)
			s.attach(fmt.Sprint("term: 2 applied: 2 values_lost: ", valuesLost), nil)
			s.wantSent(want)
		})
	}
}

func TestWriteBack_SpoilsWhatMayBeReplaced(t *testing.T) {
	withScript(t, func(_ *testing.T, s *script) {
		s.attach("term: 2 applied: 1 values_lost: 2", nil)
		Internal().Kernel(s.ls).WriteBack(ownNumber, PR, Value, []byte("old"), 1)
		Internal().Kernel(s.ls).WriteBack(ownNumber+1, PR, Value, []byte("new"), 2)
		s.wantSent("CONVERT PR spoils, CONVERT PR writes")
	})
}

func TestTakeover_LockNumbersAreNew(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg := c.config("n1")
		cfg.daemon.RunDir = t.TempDir()
		for _, name := range []string{"a", "b"} {
			n, err := Dial(t.Context(), cfg)
			wantErr(t, err, nil)
			t.Cleanup(func() { _ = n.Close() })
			mustLock(t, joinSpace(t, n), name, EX)
			wantErr(t, n.Close(), nil)
		}
		wantEqual(t, "locks", c.left(), 2)
	})
}
