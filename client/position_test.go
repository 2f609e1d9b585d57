package client

import (
	"math"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/logpos"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// unknownPosition is what LogPosition returns for that.
var unknownPosition = [2]uint64{math.MaxUint64, math.MaxUint64}

func positionIn(dir string) [2]uint64 {
	term, index := machine.LogPosition(dir, fakeClusterName, "n1", "boot-n1")
	return [2]uint64{term, index}
}

// withRecord is withScript for a node daemon with one program.
func withRecord(t *testing.T, test func(t *testing.T, s *script, dir string)) {
	t.Helper()
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		c.with(func(f *faults) { f.rewrite = beginScript })
		cfg := c.config("n1")
		cfg.daemon.RunDir, cfg.daemon.Programs = t.TempDir(), func() []uint64 { return []uint64{7} }
		n, err := Dial(t.Context(), cfg)
		wantErr(t, err, nil)
		defer n.Close()
		s := &script{t: t, results: make(chan error, 8)}
		s.ls, err = n.Join(t.Context(), "gfs01", JoinOptions{OnResult: func(_ *Lock, err error) { s.results <- err }})
		wantErr(t, err, nil)
		c.with(func(f *faults) { f.deaf, f.mute = true, true })
		test(t, s, cfg.daemon.RunDir)
	})
}

func wantMessage(t *testing.T, got proto.Message, text string) {
	t.Helper()
	want := got.ProtoReflect().New().Interface()
	wantErr(t, prototext.Unmarshal([]byte(text), want), nil)
	if !proto.Equal(got, want) {
		t.Errorf("sent %v, want %v", got, want)
	}
}

func TestStream_NoResultWithoutItsPosition(t *testing.T) {
	withRecord(t, func(t *testing.T, s *script, dir string) {
		wantErr(t, s.hold(PR).StartConvert(t.Context(), EX), nil)
		wantEqual(t, "recorded", positionIn(dir), [2]uint64{1, 2})
		(*field[*logpos.Record](Internal().Machine(s.ls.node), "record")).Close()
		wantErr(t, s.receive("replies {seq: 3 outcome: OUTCOME_GRANTED mode: MODE_EX token: 2} index: 3"), ErrClosed)
		pending(t, s.results)
	})
}

// A program gets a result of the former master while the attach is on its way.
func TestAttach_IsRepeatedAfterALateResult(t *testing.T) {
	withRecord(t, func(t *testing.T, s *script, dir string) {
		synctest.Wait()
		session := s.ls.node.core.Stream.Session
		session.Attach()
		wantErr(t, Internal().Machine(s.ls.node).WitnessProgram(7)(&gulmv1.SessionReply{Attached: &gulmv1.Attached{Term: 1}, Index: 9}), nil)
		wantErr(t, session.Resume(&gulmv1.Attached{Term: 2, Applied: 1}), ErrUnavailable)
		wantEqual(t, "recorded", positionIn(dir), [2]uint64{1, 9})
		s.attach("term: 2 applied: 1", nil)
		wantEqual(t, "recorded", positionIn(dir), [2]uint64{2, 9})
	})
}

func TestPosition_IsSentWithAttachAndDuringADoubt(t *testing.T) {
	withRecord(t, func(t *testing.T, s *script, _ string) {
		session := s.ls.node.core.Stream.Session
		beat := func() *gulmv1.SessionRequest {
			m := &gulmv1.SessionRequest{Beat: 1}
			session.Fill(m, time.Now())
			return m
		}
		s.hold(EX)
		wantEqual(t, "without a doubt", beat().GetMachine(), nil)
		attach := session.Attach()
		wantEqual(t, "boot", attach.GetMachine().GetBootId(), "boot-n1")
		wantMessage(t, attach.GetMachine().GetPositions()[0], "term: 1 index: 2")

		s.attach("term: 2 applied: 2 seen_index: 2 doubt: true", nil)
		wantEqual(t, "positions in a heartbeat", len(beat().GetMachine().GetPositions()), 1)

		wantErr(t, Internal().Machine(s.ls.node).WitnessProgram(7)(&gulmv1.SessionReply{Attached: &gulmv1.Attached{Term: 2}, Replies: []*gulmv1.Reply{{}}}), nil)
		wantEqual(t, "unknown", beat().GetMachine().GetUnknown(), true)
	})
}

func TestDial_DaemonNeedsItsPositionFile(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, dir := c.config("n1"), t.TempDir()
		wantErr(t, os.WriteFile(filepath.Join(dir, "positions"), nil, 0o600), nil)
		cfg.daemon.RunDir = dir
		_, err := Dial(t.Context(), cfg)
		wantErr(t, err, syscall.ENOTDIR)

		cfg.daemon.RunDir, cfg.Socket = "", filepath.Join(dir, "node.sock")
		n, err := Dial(t.Context(), cfg)
		wantErr(t, err, nil)
		wantErr(t, n.Close(), nil)
	})
}

func TestLogPosition_IsThatOfOneNodeAndBoot(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, dir := c.config("n1"), t.TempDir()
		cfg.Socket = filepath.Join(dir, "node.sock")
		n, err := Dial(t.Context(), cfg)
		wantErr(t, err, nil)
		mustLock(t, joinSpace(t, n), "r", EX)
		wantErr(t, n.Close(), nil)
		wantEqual(t, "position", positionIn(dir), [2]uint64{fakeTerm, seenIndex(n)})
		for _, other := range [][3]string{{"beta", "n1", "boot-n1"}, {fakeClusterName, "n2", "boot-n1"}, {fakeClusterName, "n1", "next"}} {
			term, index := machine.LogPosition(dir, other[0], other[1], other[2])
			wantEqual(t, "position of another", [2]uint64{term, index}, [2]uint64{})
		}
	})
}

func TestDial_PrivateDirectoryIfTheRunDirectoryIsNotWritable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	wantErr(t, os.WriteFile(file, nil, 0o600), nil)
	t.Setenv(names.SocketVariable, filepath.Join(file, "node.sock"))
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg := c.config("n1")
		cfg.BootID = ""
		n, err := Dial(t.Context(), cfg)
		wantErr(t, err, nil)
		joinSpace(t, n)
		wantErr(t, n.Logout(t.Context()), nil)
		boot := field[machine.Process](Internal().Machine(n).Machine, "process").BootID
		own := job.LoginDir(fakeClusterName, "n1", boot)
		wantEqual(t, "term", logpos.Newest(logpos.Dir(own, fakeClusterName, "n1", boot)).Term, fakeTerm)
	})
}

// The second login tells the servers of the watchdog.
func TestWatchdog_RepeatedLoginIsRecorded(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, _ := guarded(c)
		dir, positions := t.TempDir(), make(chan int, 8)
		cfg.Socket = filepath.Join(dir, "node.sock")
		c.with(func(f *faults) {
			f.onLogin = func(req *gulmv1.LoginRequest, reply *gulmv1.LoginReply) {
				if req.GetWatchdogMs() != 0 {
					positions <- len(req.GetMachine().GetPositions())
					reply.Position = &gulmv1.LogPosition{Term: fakeTerm, Index: 99}
				}
			}
		})
		n, err := Dial(t.Context(), cfg)
		wantErr(t, err, nil)
		defer n.Close()
		wantEqual(t, "positions sent", <-positions, 1)
		wantEqual(t, "recorded", positionIn(dir), [2]uint64{fakeTerm, 99})
	})
}

func TestPosition_StaysDuringADoubt(t *testing.T) {
	withRecord(t, func(t *testing.T, s *script, _ string) {
		session := s.ls.node.core.Stream.Session
		s.hold(EX)
		synctest.Wait()
		wantErr(t, Internal().Machine(s.ls.node).WitnessProgram(7)(&gulmv1.SessionReply{Attached: &gulmv1.Attached{Term: 1}, Index: 9}), nil)
		told := func() [3]uint64 {
			m := session.Attach()
			p := m.GetMachine().GetPositions()[0]
			return [3]uint64{m.GetAttach().GetSeenTerm(), p.GetTerm(), p.GetIndex()}
		}
		s.attach("term: 2 applied: 2 seen_index: 2 doubt: true", nil)
		wantEqual(t, "in doubt", told(), [3]uint64{1, 1, 9})
		wantErr(t, Internal().Machine(s.ls.node).WitnessProgram(7)(&gulmv1.SessionReply{Attached: &gulmv1.Attached{Term: 1}, Index: 10}), ErrUnavailable)
		s.attach("term: 2 applied: 2 seen_index: 2", nil)
		wantEqual(t, "after it", told(), [3]uint64{2, 2, 9})
	})
}
