package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"

	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/internal/stream"
	"lock_gulmd/client/internal/witness"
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

// attach begins a stream to a server whose Attached is in text format, and returns what the node has told it. Locks are ownNumber.
func (s *script) attach(text string, want error) *gulmv1.Attach {
	s.t.Helper()
	synctest.Wait()
	server := &attachingServer{}
	wantErr(s.t, prototext.Unmarshal([]byte(text), &server.attached), nil)
	for _, d := range server.attached.GetDiffering() {
		d.Lock = ownNumber
	}
	session := streamSession{s.ls.node}
	first, err := stream.Handshake(server, session, "script")
	if err == nil {
		err = session.Handle(first, "script")
	}
	wantErr(s.t, err, want)
	return server.got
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
			wantEqual(t, "position", witness.Position{Term: told.GetSeenTerm(), Index: told.GetSeenIndex()}, witness.Position{Term: 1, Index: 2})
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

func TestHoldings_HaveEveryLock(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		mustLock(t, joinSpace(t, dialNode(t, c, "n2")), "waiting", EX)
		ls := joinCached(t, c, &Cache{})
		mustLock(t, ls, "held", PR)
		wantErr(t, mustLock(t, ls, "cached", EX).Unlock(), nil)
		lockLater(t, ls, "waiting", EX)
		var got []string
		for _, l := range ls.node.holdings()[0].GetHoldings().GetLocks() {
			got = append(got, fmt.Sprintf("%s %v %v", l.GetName(), Mode(l.GetMode()), l.GetWaits()))
		}
		slices.Sort(got)
		wantEqual(t, "locks", strings.Join(got, ", "), "cached EX false, held PR false, waiting NL true")
	})
}

// The servers compare only locks. For everything else they need the position in the log.
func TestHoldings_HaveThePositionOfOtherResults(t *testing.T) {
	for name, result := range map[string]func(s *script){
		"journal": func(s *script) { s.accept("journals {}") },
		"view":    func(s *script) { s.accept("views {}") },
		"range": func(s *script) {
			s.tryRange(Range{})
			s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED}")
		},
		"queued range": func(s *script) {
			s.ls.node.lastLock = ownNumber - 1
			wantErr(s.t, s.ls.node.locks[ownNumber].user().Unlock(), nil)
			s.tryRange(Range{})
			s.accept("replies {seq: 3} replies {seq: 4 outcome: OUTCOME_QUEUED} index: 3")
			s.accept(grantsEX)
		},
		"inodes": func(s *script) {
			_, err := s.ls.StartLock(s.t.Context(), "inodes", EX, DelegateInodes)
			wantErr(s.t, err, nil)
			s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED}")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withScript(t, func(t *testing.T, s *script) {
				index := func() uint64 { return s.ls.node.holdings()[0].GetHoldings().GetOthersIndex() }
				s.hold(EX)
				wantEqual(t, "after a lock", index(), 1)
				result(s)
				wantEqual(t, "before the index", index(), witness.Unplaced)
				s.accept("index: 9")
				wantEqual(t, "after the index", index(), 9)
			})
		})
	}
}

// A correction would unlock what the withdrawal must retain.
func TestAttach_PendingWithdrawalCountsAsLost(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		_, _, err := s.ls.Gulm().startWithdraw([]byte(s.hold(EX).Name()))
		wantErr(t, err, nil)
		s.attach("term: 2 applied: 2 seen_index: 2", nil)
		s.attach("term: 3 applied: 2 lost: true differing {mode: MODE_EX}", gulmerr.ErrUnavailable)
		s.wantSent("WITHDRAW")
		report := s.ls.node.holdings()[0].GetHoldings()
		wantEqual(t, "term", report.GetOthersTerm(), 2)
		wantEqual(t, "index", report.GetOthersIndex(), witness.Unplaced)
	})
}

func TestCorrections_AfterLostEntries(t *testing.T) {
	idle := func(*script, *Lock) {}
	writes := func(s *script, l *Lock) { wantErr(s.t, l.Weaken(PR, nil, Value), nil) }
	converts := func(s *script, l *Lock) {
		wantErr(s.t, l.StartConvert(s.t.Context(), EX), nil)
		s.accept("replies {seq: 3 outcome: OUTCOME_QUEUED}")
	}
	restarts := func(s *script, _ *Lock) {
		s.ls.forget(ownNumber)
		s.ls.node.firstLock = 1
	}
	for name, x := range map[string]struct {
		before         func(*script, *Lock)
		attached, want string
	}{
		"lost weakening":          {idle, "differing {mode: MODE_EX}", "CONVERT PW"},
		"lost cancel":             {idle, "differing {mode: MODE_PW waits: true}", "CANCEL, CONVERT PW"},
		"lost conversion":         {converts, "", "CONVERT EX"},
		"write":                   {writes, "differing {mode: MODE_PW} values_lost: 1", "CONVERT PR writes"},
		"write, maybe replaced":   {writes, "differing {mode: MODE_PW} values_lost: 2", "CONVERT PR spoils"},
		"write of a lost grant":   {writes, "differing {mode: MODE_CR}", "CONVERT CR spoils"},
		"earlier process":         {restarts, "differing {mode: MODE_PW}", ""},
		"earlier process, untold": {func(s *script, l *Lock) { restarts(s, l); s.ls.Recalled() }, "differing {mode: MODE_PW}", "UNLOCK"},
	} {
		t.Run(name, func(t *testing.T) {
			withScript(t, func(_ *testing.T, s *script) {
				x.before(s, s.hold(PW))
				s.attach("term: 2 applied: 2 lost: true "+x.attached, nil)
				s.wantSent(x.want)
			})
		})
	}
}

func TestCorrections_UnlockOfALostGrantSucceeds(t *testing.T) {
	for attached, want := range map[string]error{"applied: 1": nil, "applied: 2": ErrNotHeld} {
		withScript(t, func(t *testing.T, s *script) {
			wantErr(t, s.hold(EX).StartUnlock(), nil)
			s.attach("term: 2 lost: true "+attached, nil)
			s.accept(`replies {seq: 2 reason: "NOT_HELD"} replies {seq: 3 reason: "NOT_HELD"}`)
			wantErr(t, <-s.results, want)
		})
	}
}

func TestWriteBack_SpoilsWhatMayBeReplaced(t *testing.T) {
	withScript(t, func(_ *testing.T, s *script) {
		s.attach("term: 2 applied: 1 values_lost: 2", nil)
		s.ls.WriteBack(ownNumber, PR, Value, []byte("old"), 1)
		s.ls.WriteBack(ownNumber+1, PR, Value, []byte("new"), 2)
		s.wantSent("CONVERT PR spoils, CONVERT PR writes")
	})
}

func TestHoldings_LongReportIsComplete(t *testing.T) {
	n := &Node{locks: map[uint64]*claim{}, doubts: []*gulmv1.Doubt{{Index: 7}}}
	for i := range uint64(locksPerReport + 1) {
		n.locks[i] = &claim{space: &Lockspace{}, number: i}
		n.locks[i].state.Adopt(0, nil)
	}
	parts := n.holdings()
	wantEqual(t, "messages", len(parts), 2)
	first, last := parts[0].GetHoldings(), parts[1].GetHoldings()
	wantEqual(t, "locks", len(first.GetLocks())+len(last.GetLocks()), len(n.locks))
	wantEqual(t, "only the second is the last", !first.GetLast() && last.GetLast(), true)
	wantEqual(t, "doubts", len(last.GetDoubts()), 1)
}

func TestTakeover_LockNumbersAreNew(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg := c.config("n1")
		cfg.RunDir = t.TempDir()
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
