package client

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/stream"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// replacedMaster serves one stream from a state before the login of the process, and acknowledges no heartbeat. Later streams
// go to the fake, which lists nothing, like an older server.
type replacedMaster struct {
	*fakeServer
	script []*gulmv1.SessionReply
	over   atomic.Bool
}

func (m *replacedMaster) Session(stream grpc.BidiStreamingServer[gulmv1.SessionRequest, gulmv1.SessionReply]) error {
	if m.over.Swap(true) {
		return m.fakeServer.Session(stream)
	}
	if _, err := stream.Recv(); err != nil {
		return err
	}
	for _, message := range m.script {
		if err := stream.Send(message); err != nil {
			return err
		}
	}
	return gulmerr.ToStatus(gulmerr.NotMaster("", ""))
}

// TestRecall_IgnoresReplacedMaster: the first stream leads to a master that has missed the last request of the earlier
// process, an unlock. Neither its list nor its request numbers count.
func TestRecall_IgnoresReplacedMaster(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, began := c.config("n1"), time.Now()
		cfg.daemon.RunDir, cfg.SinceBoot = t.TempDir(), func() time.Duration { return time.Since(began) + time.Minute }
		results := make(chan error, 1)
		start := func() *Lockspace {
			n, err := Dial(t.Context(), cfg)
			wantErr(t, err, nil)
			t.Cleanup(func() { _ = n.Close() })
			ls, err := n.Join(shortly(t, time.Minute), "gfs01", JoinOptions{OnResult: func(_ *Lock, err error) { results <- err }})
			wantErr(t, err, nil)
			return ls
		}
		ls := start()
		l, err := ls.Lock(t.Context(), "r", EX, Internal().Number(machine.FirstOwnNumber))
		wantErr(t, err, nil)
		listed := &gulmv1.HeldLock{Lock: machine.FirstOwnNumber, Lockspace: ls.core.Number(), Name: []byte("r"), Mode: gulmv1.Mode(EX), Token: l.Token()}
		wantErr(t, l.UnlockWait(t.Context()), nil)
		wantErr(t, ls.node.Close(), nil)

		c.stop(c.addr(0))
		s := &fakeServer{cluster: c, addr: c.addr(0), lis: listen(), grpc: grpc.NewServer()}
		gulmv1.RegisterCoreServiceServer(s.grpc, s)
		gulmv1.RegisterLockServiceServer(s.grpc, &replacedMaster{fakeServer: s, script: []*gulmv1.SessionReply{
			{Attached: &gulmv1.Attached{Applied: 2}}, {Settled: []*gulmv1.HeldLock{listed}}, {Index: 1},
		}})
		c.mu.Lock()
		c.servers[s.addr] = s
		c.mu.Unlock()
		go func() { _ = s.grpc.Serve(s.lis) }()

		Internal().Kernel(start()).Recall(machine.FirstOwnNumber, "r", EX, EX, 0)
		wantErr(t, <-results, ErrNotHeld)
	})
}

func TestSettledLocks_AreDropped(t *testing.T) {
	for name, x := range map[string]struct {
		after func(n *Node)
		kept  bool
	}{
		"not in time":        {func(*Node) { time.Sleep(stream.SettledLifetime) }, true},
		"after a long time":  {func(*Node) { time.Sleep(stream.SettledLifetime + time.Second) }, false},
		"in a doubt":         {func(n *Node) { n.core.Pipe.Settled.Note(&gulmv1.SessionReply{Attached: &gulmv1.Attached{Doubt: true}}) }, false},
		"not for a view":     {pushing(gulmv1.Op_OP_CONFIRM_VIEW, 1), true},
		"with a withdrawal":  {pushing(gulmv1.Op_OP_WITHDRAW, 1), false},
		"not with any other": {pushing(gulmv1.Op_OP_WITHDRAW, 2), true},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &Node{core: &core.Session{}}
			s := &n.core.Pipe.Settled
			s.Note(&gulmv1.SessionReply{Settled: []*gulmv1.HeldLock{{Lock: machine.FirstOwnNumber, Lockspace: 1, Name: []byte("r")}}})
			s.Note(&gulmv1.SessionReply{Beat: 1})
			x.after(n)
			s.Note(&gulmv1.SessionReply{Beat: 2})
			if _, kept := s.Take(1, machine.FirstOwnNumber, "r", gulmv1.Mode_MODE_NL); kept != x.kept {
				t.Errorf("%s: the lock is listed: %v", name, kept)
			}
		})
	}
}

func pushing(op gulmv1.Op, space uint32) func(*Node) {
	return func(n *Node) { n.core.Pipe.Push(&stream.Request{Msg: &gulmv1.Request{Op: op, Lockspace: space}}) }
}
