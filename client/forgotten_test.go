package client

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestLock_AgainAfterADoubt: a process that takes its lock again, since the context has ended, waits for
// itself; see TestTrap_LockDuringARollback. The lock can be used again.
func TestLock_AgainAfterADoubt(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		ls := joinSpace(t, dialNode(t, c, "n1"))
		l := mustLock(t, ls, "scheduler", EX)
		c.with(func(f *faults) { f.mute = true })
		<-l.Context().Done()
		time.AfterFunc(time.Second, func() { c.with(func(f *faults) { f.mute = false }) })
		_, err := ls.Lock(shortly(t, 10*time.Second), "scheduler", EX)
		wantErr(t, err, context.DeadlineExceeded)
		time.Sleep(5 * time.Second)
		if l.Valid() != nil || l.Context().Err() != nil {
			t.Fatalf("the lock is not held any more: %v", l.Valid())
		}
		waiting := lockLater(t, ls, "scheduler", EX) // another goroutine's, while this one goes on
		pending(t, waiting)
		if err := l.Unlock(); err != nil {
			t.Fatal(err)
		}
		<-waiting
	})
}

// TestEvents_Cause: a node in jeopardy says why.
func TestEvents_Cause(t *testing.T) {
	for name, fault := range map[string]func(*fakeCluster){
		"no heartbeat was acknowledged": func(c *fakeCluster) { c.with(func(f *faults) { f.mute = true }) },
		"connection refused":            func(c *fakeCluster) { c.stop(c.addr(0)) },
	} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			n := dialNode(t, c, "n1")
			fault(c)
			time.Sleep(time.Minute)
			synctest.Wait()
			seen := 0
			for len(n.Events()) > 0 {
				if e := <-n.Events(); e.Kind == EventJeopardy || e.Kind == EventLost {
					seen++
					if e.Err == nil || !strings.Contains(e.Err.Error(), name) {
						t.Errorf("%v: %v, want %q", e.Kind, e.Err, name)
					}
				}
			}
			if seen != 2 {
				t.Errorf("%d events", seen)
			}
		})
	}
}

// TestOnBlocking_MayLogOut, and Close.
func TestOnBlocking_MayLogOut(t *testing.T) {
	for _, leave := range []func(*Node) error{
		func(n *Node) error { return n.Logout(context.Background()) },
		(*Node).Close,
	} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			n := dialNode(t, c, "n1")
			left := make(chan error, 1)
			ls, err := n.Join(t.Context(), "gfs01", JoinOptions{OnBlocking: func(*Lock, Mode) { left <- leave(n) }})
			if err != nil {
				t.Fatal(err)
			}
			mustLock(t, ls, "r", EX)
			lockLater(t, joinSpace(t, dialNode(t, c, "n2")), "r", EX)
			if err := <-left; err != nil {
				t.Error(err)
			}
		})
	}
}

// TestDial_UnfitMachine: a probe that does not succeed once fails the login, and not the machine later.
func TestDial_UnfitMachine(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg := c.config("n1")
		cfg.Probes = []Probe{FileProbe("/nonexistent"), RoundTripProbe()}
		_, err := Dial(t.Context(), cfg)
		if err == nil || !strings.Contains(err.Error(), "/nonexistent") || !strings.Contains(err.Error(), "Config.Probes") {
			t.Errorf("error is %v", err)
		}
		if c.logouts != 1 {
			t.Errorf("%d logouts", c.logouts)
		}
	})
}
