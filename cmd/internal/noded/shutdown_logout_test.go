//go:build e2e

package noded

import (
	"context"
	"encoding/hex"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/peer"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/programs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/servertest"
)

// A machine shuts down while there is no master. The logout of its node leaves all remaining locks held until the next
// boot, so it must not overtake the logout of a program.
func TestShutdown_DeliversEarlierLogouts(t *testing.T) {
	for name, c := range map[string]struct {
		onEnd   client.ProgramEnd
		logsOut bool
	}{
		"KeepLocks, logout":    {client.KeepLocks, true},
		"KeepLocks, no logout": {client.KeepLocks, false},
		"FenceNode, logout":    {client.FenceNode, true},
		"FenceNode, no logout": {client.FenceNode, false},
	} {
		t.Run(name, func(t *testing.T) {
			withDirect(t, func(d *direct) {
				p := d.n1.start()
				holder, err := d.lockAs(d.n1, p, c.onEnd)
				d.must(err)
				d.cluster.KillServer("lk1")
				if c.logsOut {
					ctx, cancel := context.WithTimeout(d.t.Context(), time.Second)
					defer cancel()
					if holder.Logout(ctx) == nil {
						d.t.Fatal("logged out without a lock server")
					}
				}
				close(d.n1.shutdown)
				p.host.Crash()
				_ = holder.Close() // it fails after a logout
				d.n1.end(p)
				time.Sleep(time.Second)
				d.cluster.StartServer("lk1")

				n2 := d.machine("n2")
				next, err := d.lockAs(n2, n2.start(), client.ReleaseLocks)
				d.must(next.Close())
				if c.logsOut && err != nil {
					d.t.Errorf("the lock is not free after a logout: %v", err)
				}
				if !c.logsOut && !errors.Is(err, context.DeadlineExceeded) {
					d.t.Errorf("the lock is not kept without a logout: %v", err)
				}
				time.Sleep(time.Minute) // longer than the delay of fences after a start
				synctest.Wait()
				if !d.loggedOut {
					d.t.Error("the node has not logged out")
				}
				if calls := d.cluster.Power.Calls(); len(calls) > 0 {
					d.t.Errorf("%s was fenced", calls[0].Plan.Node)
				}
			})
		})
	}
}

func TestShutdown_DeliversNoLogoutThatWaitsForAJob(t *testing.T) {
	withDirect(t, func(d *direct) {
		a := d.loggedIn(client.KeepLocks, 0)
		job := d.heir(a)
		_, err := d.forwarder.Logout(a.ctx, &gulmv1.LogoutRequest{LoginId: a.loginID, AfterJobs: true})
		d.must(err)
		d.wantSession("after the logout", a, true)
		d.programs.EndDueSessions(d.t.Context())
		d.wantSession("while the job runs", a, true)
		job.Fate()
		d.wantSession("after its exit", a, false)
	})
}

// lockAs logs a process in, and returns its session with the result of a request that waits up to a minute.
func (d *direct) lockAs(m *machine, p *simulated, onEnd client.ProgramEnd) (*client.Node, error) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	node, err := m.dial(ctx, p, "app", onEnd, 0)
	d.must(err)
	space, err := node.Join(ctx, "shutdown", client.JoinOptions{})
	d.must(err)
	_, err = space.Lock(ctx, "disk", client.EX)
	return node, err
}

// The end of a hold would release what KeepLocks has left, so the servers reject it. The node must log out in any case.
func TestShutdown_HoldReleasesNoKeptLock(t *testing.T) {
	for onEnd, want := range map[client.ProgramEnd]error{client.ReleaseLocks: nil, client.KeepLocks: context.DeadlineExceeded} {
		withDirect(t, func(d *direct) {
			p := d.n1.start()
			holder, err := d.lockAs(d.n1, p, onEnd)
			d.must(err)
			id, err := hex.DecodeString(d.programs.List()[0].LoginID)
			d.must(err)
			caller := peer.NewContext(d.t.Context(), &peer.Peer{AuthInfo: programs.Caller{Process: p.Process}})
			const hold = 30 * time.Second
			began := time.Now()
			d.must(errorOf(d.local.Hold(caller, &gulmv1.HoldRequest{LoginId: id, HoldMs: hold.Milliseconds()})))
			d.must(holder.Close())
			d.n1.end(p)
			close(d.n1.shutdown)
			time.Sleep(5 * time.Second)
			if got := d.stateOf("n1"); got != servertest.MemberLoggedOut {
				d.t.Errorf("%v: n1 is %v", onEnd, got)
			}
			n2 := d.machine("n2")
			next, err := d.lockAs(n2, n2.start(), client.ReleaseLocks)
			if !errors.Is(err, want) || time.Since(began) < hold {
				d.t.Errorf("%v: the next request has ended after %v: %v", onEnd, time.Since(began), err)
			}
			d.must(next.Close())
		})
	}
}

func TestShutdown_WaitsForApplicationsThatKeepTheirLocks(t *testing.T) {
	for _, onEnd := range []client.ProgramEnd{client.KeepLocks, client.FenceNode} {
		for logsOut, want := range map[bool]error{true: nil, false: context.DeadlineExceeded} {
			withDirect(t, func(d *direct) {
				holder, err := d.lockAs(d.n1, d.n1.start(), onEnd)
				d.must(err)
				defer holder.Close()
				close(d.n1.shutdown)
				time.Sleep(shutdownTimeout / 2)
				d.must(holder.Valid())
				if logsOut {
					d.must(holder.Logout(d.t.Context()))
				} else {
					time.Sleep(shutdownTimeout)
				}
				time.Sleep(5 * time.Second)
				if got := d.stateOf("n1"); got != servertest.MemberLoggedOut {
					d.t.Errorf("%v, logout %v: n1 is %v", onEnd, logsOut, got)
				}
				n2 := d.machine("n2")
				next, err := d.lockAs(n2, n2.start(), client.ReleaseLocks)
				if !errors.Is(err, want) {
					d.t.Errorf("%v, logout %v: the next request: %v", onEnd, logsOut, err)
				}
				d.must(next.Close())
			})
		}
	}
}
