//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
)

// mounter is a user that has mounted the lockspace. It records the journals that it is asked to
// replay.
type mounter struct {
	*user
	mount *client.Mount

	mu     sync.Mutex
	asked  []client.Recovery
	answer chan error // nil: at once
}

func (m *mounter) onRecover(ctx context.Context, r client.Recovery) error {
	m.mu.Lock()
	m.asked = append(m.asked, r)
	m.mu.Unlock()
	if m.answer == nil {
		return nil
	}
	select {
	case err := <-m.answer:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// recoveries returns the journals that it was asked to replay.
func (m *mounter) recoveries() string {
	synctest.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []string
	for _, r := range m.asked {
		out = append(out, fmt.Sprintf("%d of %s/%d", r.JID, r.Node, r.Incarnation))
	}
	slices.Sort(out) // each is asked in a goroutine of its own
	return fmt.Sprint(out)
}

// options returns those for a file system with three journals.
func (m *mounter) options() client.MountOptions {
	return client.MountOptions{Journals: 3, OnRecover: m.onRecover}
}

// mountNow mounts at once and checks the journal.
func mountNow(t *testing.T, u *user, jid int, first bool) *mounter {
	t.Helper()
	m := &mounter{user: u}
	var err error
	if m.mount, err = u.ls.Mount(t.Context(), m.options()); err != nil {
		t.Fatal(err)
	}
	if m.mount.JID() != jid || m.mount.First() != first {
		t.Fatalf("journal %d, first %v; want %d, %v", m.mount.JID(), m.mount.First(), jid, first)
	}
	return m
}

// mountLater mounts in the background.
func mountLater(t *testing.T, u *user) (*mounter, <-chan struct{}) {
	t.Helper()
	m, done := &mounter{user: u}, make(chan struct{})
	go func() {
		defer close(done)
		var err error
		if m.mount, err = u.ls.Mount(t.Context(), m.options()); err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
	}()
	wait(t, 2*time.Second)
	return m, done
}

func wait(t *testing.T, d time.Duration) {
	t.Helper()
	time.Sleep(d)
	synctest.Wait()
}

func notYet(t *testing.T, done <-chan struct{}, what string) {
	t.Helper()
	wait(t, 2*time.Second)
	select {
	case <-done:
		t.Fatalf("%s too early", what)
	default:
	}
}

// askLater requests a lock in the background.
func (m *mounter) askLater(name string) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if _, err := m.ls.Lock(m.t.Context(), name, client.EX); err != nil && m.t.Context().Err() == nil && !errors.Is(err, client.ErrClosed) {
			m.t.Error(err)
		}
	}()
	wait(m.t, time.Second)
	return done
}

// two mounts n1 as the first and n2 as the second.
func two(t *testing.T, c *gulmtest.Cluster) (n1, n2 *mounter) {
	t.Helper()
	n1 = mountNow(t, boot(t, c, "n1"), 0, true)
	n1.must(n1.mount.OthersMayMount(t.Context()))
	return n1, mountNow(t, boot(t, c, "n2"), 1, false)
}

// TestMount_FirstMounter: others wait until the first mounter has replayed all journals. A node
// mounts once, whichever process does it.
func TestMount_FirstMounter(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := mountNow(t, boot(t, c, "n1"), 0, true)
		n2, done := mountLater(t, boot(t, c, "n2"))
		notYet(t, done, "mounted")

		again := dial(t, n1.boot)
		_, err := again.ls.Mount(t.Context(), n1.options())
		wantIs(t, err, client.ErrMounted)
		_, err = n1.ls.Mount(t.Context(), n1.options())
		wantIs(t, err, client.ErrMounted)
		wantIs(t, n1.ls.Leave(t.Context()), client.ErrInUse)
		wantIs(t, n1.ls.LeaveForce(t.Context()), client.ErrInUse)

		n1.must(n1.mount.OthersMayMount(t.Context()))
		wantIs(t, n1.mount.OthersMayMount(t.Context()), client.ErrNotRecovering)
		<-done
		if n2.mount.JID() != 1 || n2.mount.First() {
			t.Fatalf("n2 has journal %d, first %v", n2.mount.JID(), n2.mount.First())
		}
		n1.must(n1.mount.Unmount(t.Context()))
		wantIs(t, n1.mount.Unmount(t.Context()), client.ErrNotMounted)
		n1.must(n1.ls.Leave(t.Context()))
		mountNow(t, again, 0, false)
	})
}

func wantIs(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("error is %v, want %v", err, want)
	}
}

// TestMount_Abandoned: nothing is left of an abandoned mount, and its answer does not reach the
// next one.
func TestMount_Abandoned(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := mountNow(t, boot(t, c, "n1"), 0, true)
		n2 := &mounter{user: boot(t, c, "n2")}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := n2.ls.Mount(ctx, n2.options())
		wantIs(t, err, context.DeadlineExceeded)
		n1.must(n1.mount.OthersMayMount(t.Context()))
		mountNow(t, n2.user, 1, false)
	})
}

// TestMount_Limits: mounts that are refused.
func TestMount_Limits(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, _ := two(t, c)
		n3 := &mounter{user: boot(t, c, "n3")}
		_, err := n3.ls.Mount(t.Context(), client.MountOptions{Journals: 2, OnRecover: n3.onRecover})
		if err == nil {
			t.Fatal("the file system has become smaller")
		}
		_, err = n3.ls.Mount(t.Context(), client.MountOptions{})
		wantIs(t, err, client.ErrInvalid)
		watcher, err := n3.ls.Mount(t.Context(), client.MountOptions{Spectator: true})
		if err != nil || watcher.JID() != -1 || watcher.First() {
			t.Fatalf("%v: spectator with journal %d", err, watcher.JID())
		}
		wantIs(t, watcher.OthersMayMount(t.Context()), client.ErrNotRecovering)
		n1.must(watcher.Unmount(t.Context()))
		_, err = n1.ls.Lock(t.Context(), "r", client.EX, client.DuringRecovery)
		wantIs(t, err, client.ErrNotRecovering)
	})
}

// TestRecovery: S2. The locks of a failed node are retained until its fence has succeeded and
// exactly one survivor has replayed its journal. Other locks are not affected.
func TestRecovery(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := two(t, c)
		n1.answer = make(chan error)
		n2.take("held", client.EX, client.EX, 0)
		n2.take("read", client.PR, client.PR, 0)
		c.Power.Set("n2", fencetest.Behaviour{Delay: 20 * time.Second})
		c.Node("n2").Kill()
		held, read := n1.askLater("held"), n1.askLater("read")
		wait(t, 15*time.Second)
		notYet(t, held, "granted before the fence")
		if n1.recoveries() != "[]" {
			t.Fatalf("journals %v before the fence", n1.recoveries())
		}
		n1.take("other", client.EX, client.EX, 0)
		wait(t, 30*time.Second)
		if n1.recoveries() != "[1 of n2/1]" {
			t.Fatalf("journals %v", n1.recoveries())
		}
		notYet(t, held, "granted before the recovery")
		notYet(t, read, "granted before the recovery")
		n1.take("held", client.EX, client.EX, 0, client.DuringRecovery)
		n1.take("third", client.EX, client.EX, 0)
		wantIs(t, n1.mount.RecoveryDone(t.Context(), 2, nil), client.ErrNotRecovering)
		n1.answer <- nil
		<-read
		notYet(t, held, "granted beside the lock of the recovery")
		if n1.recoveries() != "[1 of n2/1]" {
			t.Fatalf("journals %v", n1.recoveries())
		}
		mountNow(t, boot(t, c, "n2"), 1, false)
	})
}

// TestRecovery_RecovererFails: when a node fails that was replaying a journal, another node replays
// both journals after its fence.
func TestRecovery_RecovererFails(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := two(t, c)
		n1.answer = make(chan error)
		n2.take("two", client.EX, client.EX, 0)
		n1.take("one", client.EX, client.EX, 0)
		c.Node("n2").Kill()
		wait(t, 30*time.Second)
		if n1.recoveries() != "[1 of n2/1]" {
			t.Fatalf("journals %v", n1.recoveries())
		}
		n3 := mountNow(t, boot(t, c, "n3"), 2, false)
		wait(t, 10*time.Second)
		if n3.recoveries() != "[]" {
			t.Fatalf("n3 got %v while n1 replays", n3.recoveries())
		}
		one, twoo := n3.askLater("one"), n3.askLater("two")
		c.Node("n1").Kill()
		wait(t, 30*time.Second)
		if got := n3.recoveries(); got != "[0 of n1/1 1 of n2/1]" {
			t.Fatalf("n3 got %v", got)
		}
		<-one
		<-twoo
	})
}

// TestRecovery_NewMaster: the next master knows which node replays which journal, and the recovery
// goes on.
func TestRecovery_NewMaster(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := two(t, c)
		n1.answer = make(chan error)
		n2.take("r", client.EX, client.EX, 0)
		c.Node("n2").Kill()
		wait(t, 30*time.Second)
		r := n1.askLater("r")
		c.KillServer(c.AwaitMaster(time.Minute))
		c.AwaitMaster(time.Minute)
		wait(t, 5*time.Second)
		if n1.recoveries() != "[1 of n2/1]" {
			t.Fatalf("journals %v", n1.recoveries())
		}
		n1.answer <- nil
		<-r
	})
}

// TestRecovery_Error: a journal that one mounter cannot replay goes to the next one. When all have
// failed, it goes to the next node that mounts.
func TestRecovery_Error(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := two(t, c)
		n1.answer = make(chan error, 1)
		n1.answer <- errors.New("i/o error")
		n2.take("r", client.EX, client.EX, 0)
		r := n1.askLater("r")
		c.Node("n2").Kill()
		wait(t, 30*time.Second)
		if n1.recoveries() != "[1 of n2/1]" {
			t.Fatalf("journals %v", n1.recoveries())
		}
		notYet(t, r, "granted")
		n3 := mountNow(t, boot(t, c, "n3"), 2, false)
		<-r
		if n3.recoveries() != "[1 of n2/1]" {
			t.Fatalf("n3 got %v", n3.recoveries())
		}
	})
}

// TestRecovery_NoMounterLeft: the journals stay dirty until a node mounts. It is the first mounter
// and replays all.
func TestRecovery_NoMounterLeft(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := two(t, c)
		n1.take("one", client.EX, client.EX, 0)
		n2.take("two", client.EX, client.EX, 0)
		c.Node("n1").Kill()
		c.Node("n2").Kill()
		wait(t, time.Minute)
		n3 := boot(t, c, "n3")
		if _, err := n3.ls.TryLock(t.Context(), "one", client.CR); !errors.Is(err, client.ErrTryFailed) {
			t.Fatalf("error is %v", err)
		}
		first := mountNow(t, boot(t, c, "n2"), 1, true) // its own
		one := first.askLater("one")
		first.take("two", client.EX, client.EX, 0, client.DuringRecovery)
		notYet(t, one, "granted")
		first.must(first.mount.OthersMayMount(t.Context()))
		<-one
		if first.recoveries() != "[]" {
			t.Fatalf("journals %v", first.recoveries())
		}
	})
}

// TestWithdraw: a node gives up one lockspace without a fence. The survivor replays the journal,
// and the node goes on in other lockspaces.
func TestWithdraw(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := two(t, c)
		n1.answer = make(chan error)
		other, err := n2.node.Join(t.Context(), "other", client.JoinOptions{})
		n2.must(err)
		kept, err := other.Lock(t.Context(), "r", client.EX)
		n2.must(err)
		lost := n2.take("r", client.EX, client.EX, 0)
		n2.must(n2.mount.Withdraw(t.Context()))
		wantIs(t, lost.Valid(), client.ErrNotHeld)
		n2.must(kept.Valid())
		r := n1.askLater("r")
		if n1.recoveries() != "[1 of n2/1]" {
			t.Fatalf("journals %v", n1.recoveries())
		}
		notYet(t, r, "granted before the recovery")
		ls, err := n2.node.Join(t.Context(), "gfs01", client.JoinOptions{})
		n2.must(err)
		_, done := mountLater(t, &user{t, n2.boot, n2.node, ls})
		notYet(t, done, "mounted before the recovery")
		n1.answer <- nil
		<-r
		<-done
		if calls := c.Power.CallsFor("n2"); len(calls) > 0 {
			t.Fatalf("n2 was fenced: %v", calls)
		}
	})
}

// TestLogout_Mounted: the journal of a process that logs out without Unmount is replayed by others.
func TestLogout_Mounted(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := two(t, c)
		n1.answer = make(chan error)
		n2.take("r", client.EX, client.EX, 0)
		n2.must(n2.node.Logout(t.Context()))
		r := n1.askLater("r")
		if n1.recoveries() != "[1 of n2/1]" {
			t.Fatalf("journals %v", n1.recoveries())
		}
		notYet(t, r, "granted before the recovery")
		n1.answer <- nil
		<-r
	})
}

// TestUnmount_DuringReplay: another mounter continues a replay when the node unmounts.
func TestUnmount_DuringReplay(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := two(t, c)
		n1.answer = make(chan error)
		n3 := mountNow(t, boot(t, c, "n3"), 2, false)
		n2.must(n2.node.Logout(t.Context()))
		wait(t, time.Second)
		if n1.recoveries() != "[1 of n2/1]" || n3.recoveries() != "[]" {
			t.Fatalf("journals %v, %v", n1.recoveries(), n3.recoveries())
		}
		n1.must(n1.mount.Unmount(t.Context()))
		wait(t, time.Second)
		if n3.recoveries() != "[1 of n2/1]" {
			t.Fatalf("n3 got %v", n3.recoveries())
		}
		if !slices.Equal(n1.asked, []client.Recovery{{JID: 1, Node: "n2", Incarnation: 1}}) {
			t.Fatalf("%v", n1.asked)
		}
	})
}

// TestRecovery_MayLeave: OnRecover may log out, unmount or withdraw itself, and another node replays the journal.
func TestRecovery_MayLeave(t *testing.T) {
	for _, leave := range []func(context.Context, *mounter) error{
		func(ctx context.Context, m *mounter) error { return m.ls.Node().Logout(ctx) },
		func(ctx context.Context, m *mounter) error { return m.mount.Unmount(ctx) },
		func(ctx context.Context, m *mounter) error { return m.mount.Withdraw(ctx) },
	} {
		inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
			n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
			left := make(chan error, 1)
			first := &mounter{user: n1}
			options := first.options()
			options.OnRecover = func(ctx context.Context, _ client.Recovery) error {
				left <- leave(ctx, first)
				return nil
			}
			var err error
			if first.mount, err = n1.ls.Mount(t.Context(), options); err != nil {
				t.Fatal(err)
			}
			n1.must(first.mount.OthersMayMount(t.Context()))
			second := mountNow(t, n2, 1, false)
			n2.must(second.mount.Withdraw(t.Context()))
			n1.must(<-left)
		})
	}
}
