//go:build e2e

package noded

import (
	"bytes"
	"context"
	"errors"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
)

// successor is the process after one with KeepLocks that has crashed with the lock "backup".
type successor struct {
	*outage
	machine *machine
	process *simulated
}

func withSuccessor(t *testing.T, test func(s successor)) {
	inOutage(t, 1, func(o *outage) {
		o.hold(client.KeepLocks).exit()
		time.Sleep(5 * time.Second)
		m := o.machine("n1")
		test(successor{outage: o, machine: m, process: m.start()})
	})
}

func (s successor) config() client.Config {
	m, dial := s.machine, s.process.host.Dialer()
	return client.Config{
		Socket: filepath.Join(m.runDir, nodeSocket), Process: "backup", OnEnd: client.KeepLocks, SinceBoot: m.sinceBoot(0),
		Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx, m.name+":"+nodeSocket) },
	}
}

func (s successor) join() *client.Lockspace {
	node, err := s.machine.dial(s.t.Context(), s.process, "backup", client.KeepLocks, 0)
	if err != nil {
		s.t.Fatal(err)
	}
	space, err := node.Join(s.t.Context(), "jobs", client.JoinOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	return space
}

func (s successor) joinWith(cfg client.Config) *client.Lockspace {
	node, err := client.Dial(s.t.Context(), cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = node.Close() })
	space, err := node.Join(s.t.Context(), "jobs", client.JoinOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	return space
}

func (s successor) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), d)
	s.t.Cleanup(cancel)
	return ctx
}

// wantKept ends the process, and checks that the lock stays with its node until a further process has used it.
func (s successor) wantKept() {
	s.t.Helper()
	s.machine.end(s.process)
	if s.isGranted("backup", 10*time.Second) {
		s.t.Fatal("another node has got the inherited lock")
	}
	s.process = s.machine.start()
	err := client.RunLocked(s.within(time.Minute), "backup", func(context.Context) error { return nil }, client.WithConfig(s.config()))
	if s.machine.end(s.process); err != nil || !s.isGranted("backup", 10*time.Second) {
		s.t.Fatalf("the lock outlives a job that has ended with %v", err)
	}
}

func TestInherited_OutlivesFailedSet(t *testing.T) {
	set := []client.SetEntry{{Name: "backup", Mode: client.EX}, {Name: "taken", Mode: client.EX}}
	for name, take := range map[string]func(*client.Lockspace, context.Context, []client.SetEntry, ...client.Option) ([]*client.Lock, error){
		"LockSet": (*client.Lockspace).LockSet, "TryLockSet": (*client.Lockspace).TryLockSet,
	} {
		t.Run(name, func(t *testing.T) {
			withSuccessor(t, func(s successor) {
				defer s.lock("n2", "taken", client.ReleaseLocks, time.Minute).exit()
				space := s.join()
				if _, err := take(space, s.within(time.Second), set); err == nil {
					s.t.Fatal("the set is granted")
				}
				if err := space.Node().Logout(s.t.Context()); err != nil {
					s.t.Fatal(err)
				}
				s.wantKept()
			})
		})
	}
}

func TestInherited_OutlivesPanic(t *testing.T) {
	withSuccessor(t, func(s successor) {
		defer s.wantKept()
		defer func() {
			if recover() == nil {
				s.t.Error("the panic is swallowed")
			}
		}()
		_ = client.RunLocked(s.t.Context(), "backup", func(context.Context) error { panic("half written") }, client.WithConfig(s.config()))
	})
}

func TestInherited_OutlivesLogoutThatAPanicRuns(t *testing.T) {
	withSuccessor(t, func(s successor) {
		defer s.wantKept()
		defer func() { _ = recover() }()
		space := s.join()
		defer space.Node().Logout(s.t.Context()) //nolint:errcheck // only a call that is itself deferred notices the panic
		if _, err := space.Lock(s.within(time.Minute), "backup", client.EX); err != nil {
			s.t.Fatal(err)
		}
		panic("half written")
	})
}

// deafConn holds back what it receives after it has sent word, until heal ends.
type deafConn struct {
	net.Conn
	word   string
	joined *atomic.Bool
	deaf   atomic.Bool
	heal   context.Context
	closed context.CancelFunc
}

func (c *deafConn) Write(p []byte) (int, error) {
	if c.joined.Load() && bytes.Contains(p, []byte(c.word)) {
		c.deaf.Store(true)
	}
	if bytes.Contains(p, []byte("jobs")) {
		c.joined.Store(true)
	}
	return c.Conn.Write(p)
}

func (c *deafConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.deaf.Load() {
		<-c.heal.Done()
	}
	return n, err
}

func (c *deafConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// deafConfig is for a process whose request takes the lock over, and gets no reply for 20 seconds.
func (s successor) deafConfig() client.Config { return s.deafAfter("backup") }

func (s successor) deafAfter(word string) client.Config {
	cfg, joined, heal := s.config(), new(atomic.Bool), s.within(20*time.Second)
	dial := cfg.Dialer
	cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		open, closed := context.WithCancel(heal)
		return &deafConn{Conn: conn, word: word, joined: joined, heal: open, closed: closed}, nil
	}
	return cfg
}

func TestInherited_OutlivesLogoutAfterUnansweredRequest(t *testing.T) {
	withSuccessor(t, func(s successor) {
		ctx := s.within(time.Second)
		node, err := client.Dial(ctx, s.deafConfig())
		if err != nil {
			s.t.Fatal(err)
		}
		space, err := node.Join(ctx, "jobs", client.JoinOptions{})
		if err != nil {
			s.t.Fatal(err)
		}
		if _, err := space.Lock(ctx, "backup", client.EX); !errors.Is(err, context.DeadlineExceeded) {
			s.t.Fatal(err)
		}
		if node.Logout(ctx) == nil {
			s.t.Error("Logout reports nothing")
		}
		s.wantKept()
	})
}

// The application goes on, so its session has to end without it.
func TestInherited_OutlivesRunLockedWithoutAnswer(t *testing.T) {
	withSuccessor(t, func(s successor) {
		var started atomic.Bool
		job := func(context.Context) error { started.Store(true); return nil }
		began := time.Now()
		err := client.RunLocked(s.within(time.Second), "backup", job, client.WithConfig(s.deafConfig()))
		if !errors.Is(err, context.DeadlineExceeded) || started.Load() || time.Since(began) > 10*time.Second {
			s.t.Fatalf("RunLocked has returned %v after %v", err, time.Since(began))
		}
		if s.isGranted("backup", time.Minute) {
			s.t.Fatal("another node has got the inherited lock")
		}
		if err := client.RunLocked(s.within(time.Minute), "backup", job, client.WithConfig(s.config())); err != nil {
			s.t.Error("second attempt of the same process: ", err)
		}
		s.machine.end(s.process)
	})
}

// logOutDuring logs out while another goroutine waits in take, and returns the result of Logout.
func (s successor) logOutDuring(space *client.Lockspace, take func() error) error {
	taken := make(chan error, 1)
	go func() { taken <- take() }()
	time.Sleep(time.Second)
	err := space.Node().Logout(s.t.Context())
	if err := <-taken; !errors.Is(err, client.ErrClosed) {
		s.t.Errorf("the waiting call has returned %v", err)
	}
	return err
}

func TestInherited_OutlivesLogoutDuringSet(t *testing.T) {
	withSuccessor(t, func(s successor) {
		defer s.lock("n2", "taken", client.ReleaseLocks, time.Minute).exit()
		space := s.join()
		if _, err := space.Lock(s.t.Context(), "own", client.EX); err != nil {
			s.t.Fatal(err)
		}
		if err := s.logOutDuring(space, func() error {
			_, err := space.LockSet(s.t.Context(), []client.SetEntry{{Name: "backup", Mode: client.EX}, {Name: "taken", Mode: client.EX}})
			return err
		}); err != nil {
			s.t.Fatal(err)
		}
		if !s.isGranted("own", time.Second) {
			s.t.Error("a lock that the application had outlives its Logout")
		}
		s.wantKept()
	})
}

func TestInherited_OutlivesLogoutDuringUnansweredRequest(t *testing.T) {
	withSuccessor(t, func(s successor) {
		space := s.joinWith(s.deafConfig())
		if err := s.logOutDuring(space, func() error {
			_, err := space.Lock(s.t.Context(), "backup", client.EX)
			return err
		}); !errors.Is(err, client.ErrUnavailable) {
			s.t.Errorf("Logout has returned %v", err)
		}
		s.wantKept()
	})
}
