//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
)

// withFiles joins a lockspace whose files may be delegated, or one that uses only the servers.
func (u *user) withFiles(delegated bool) *user {
	u.t.Helper()
	options := client.JoinOptions{}
	if delegated {
		options.Cache = &client.Cache{}
	}
	ls, err := u.node.Join(u.t.Context(), "files", options)
	u.must(err)
	return &user{u.t, u.boot, u.node, ls}
}

// booter is the function boot, or one after which files may be delegated.
type booter func(t *testing.T, c *gulmtest.Cluster, name string, change ...func(*client.Config)) *user

// bothWays runs a test with nodes that use the servers for each range, and with nodes to which files are delegated.
func bothWays(t *testing.T, test func(t *testing.T, c *gulmtest.Cluster, boot booter)) {
	t.Run("servers", func(t *testing.T) {
		inCluster(t, func(t *testing.T, c *gulmtest.Cluster) { test(t, c, boot) })
	})
	t.Run("delegated", func(t *testing.T) {
		inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
			test(t, c, func(t *testing.T, c *gulmtest.Cluster, name string, change ...func(*client.Config)) *user {
				t.Helper()
				u := boot(t, c, name, change...)
				u.must(u.ls.Leave(t.Context()))
				ls, err := u.node.Join(t.Context(), u.ls.Name(), client.JoinOptions{ValueLen: 8, Cache: &client.Cache{}})
				u.must(err)
				u.ls = ls
				return u
			})
		})
	})
}

// TestDelegation_NoMessage: a node that uses a file alone needs the servers for the first range only.
func TestDelegation_NoMessage(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1 := boot(t, c, "n1").withFiles(true)
		first := n1.lockRange("f", at(0, 9, client.RangeWrite))
		c.Net.CutOneWay(c.Master(), "n1")
		began := time.Now()
		for i := range uint64(1000) {
			if token := n1.lockRange("f", at(10*i, 10*i+9, client.RangeWrite)); token != first {
				t.Fatalf("token %d, want %d", token, first)
			}
			other := client.Range{Owner: 2, Start: 10 * i, End: client.MaxOffset, Kind: client.RangeRead}
			if _, err := n1.ls.TryRangeLock(t.Context(), "f", other); !errors.Is(err, client.ErrTryFailed) {
				t.Fatalf("beside a writer: %v", err)
			}
			found, err := n1.ls.RangeTest(t.Context(), "f", other)
			if n1.must(err); len(found) != 1 || found[0].Node != "n1" || found[0].Range != at(10*i, 10*i+9, client.RangeWrite) {
				t.Fatalf("conflicts %v", found)
			}
			n1.must(n1.ls.RangeUnlock(t.Context(), "f", at(0, client.MaxOffset, 0)))
		}
		if passed := time.Since(began); passed > 0 {
			t.Errorf("1000 ranges took %v", passed)
		}

		// A node whose locks are in doubt gets no range.
		c.Net.Partition([]string{"n1"}, c.Config.Lock.Servers)
		time.Sleep(n1.node.Expiry())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := n1.ls.RangeLock(ctx, "f", at(0, 9, client.RangeWrite)); err == nil {
			t.Error("got a range after its node has failed")
		}
	})
}

// TestDelegation_Local: the calls that never block serve a delegated file like the others, and change nothing elsewhere.
func TestDelegation_Local(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1").withFiles(true), boot(t, c, "n2").withFiles(false)
		first, second := at(0, 9, client.RangeWrite), at(20, 29, client.RangeWrite)
		want := func(what string, got, want bool) {
			t.Helper()
			if got != want {
				t.Errorf("%s: %v", what, got)
			}
		}
		want("lock before the delegation", client.Internal().Kernel(n1.ls).RangeLockLocal("f", first), false)
		n1.lockRange("f", first)
		n1.lockRange("g", first)
		want("free range", client.Internal().Kernel(n1.ls).RangeLockLocal("f", second), true)
		want("range of another owner", client.Internal().Kernel(n1.ls).RangeLockLocal("f", client.Range{Owner: 2, Start: 25, End: 35, Kind: client.RangeRead}), false)
		want("invalid range", client.Internal().Kernel(n1.ls).RangeLockLocal("f", at(50, 40, client.RangeWrite)), false)
		want("unlock", client.Internal().Kernel(n1.ls).RangeUnlockLocal("f", first), true)

		n2.lockRange("f", first)
		want("lock after the recall", client.Internal().Kernel(n1.ls).RangeLockLocal("f", at(40, 49, client.RangeWrite)), false)
		want("unlock after the recall", client.Internal().Kernel(n1.ls).RangeUnlockLocal("f", second), false)
		found, err := n2.ls.RangeTest(t.Context(), "f", at(0, 99, client.RangeWrite))
		if n2.must(err); len(found) != 1 || found[0].Range != second {
			t.Errorf("conflicts %v", found)
		}

		want("lock in another file", client.Internal().Kernel(n1.ls).RangeLockLocal("g", second), true)
		c.Net.Partition([]string{"n1"}, c.Config.Lock.Servers)
		time.Sleep(n1.node.Expiry())
		want("lock after the expiry", client.Internal().Kernel(n1.ls).RangeLockLocal("g", at(40, 49, client.RangeWrite)), false)
	})
}

// TestDelegation_Others: when others want the file, they find all ranges that are held there, and the place of those that wait.
func TestDelegation_Others(t *testing.T) {
	for _, delegated := range []bool{false, true} {
		t.Run(fmt.Sprint("delegated=", delegated), func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
				n1, n2 := boot(t, c, "n1").withFiles(true), boot(t, c, "n2").withFiles(delegated)
				token := n1.lockRange("f", at(0, 9, client.RangeWrite))
				n1.lockRange("f", client.Range{Owner: 2, Start: 10, End: 19, Kind: client.RangeRead})
				waits := make(chan error, 1)
				go func() {
					_, err := n1.ls.RangeLock(t.Context(), "f", client.Range{Owner: 2, Start: 0, End: 4, Kind: client.RangeRead})
					waits <- err
				}()
				time.Sleep(time.Millisecond)
				served := client.Internal().Kernel(n1.ls).ServedRanges(func(name string) bool { return name == "f" })
				if len(served) != 1 || len(served[0].GetRanges()) != 2 || served[0].GetRanges()[1].GetOwner() != 2 {
					t.Errorf("node n1 serves %v", served)
				}

				if _, err := n2.ls.TryRangeLock(t.Context(), "f", at(5, 14, client.RangeRead)); !errors.Is(err, client.ErrTryFailed) {
					t.Errorf("range of another node: %v", err)
				}
				found, err := n2.ls.RangeTest(t.Context(), "f", at(0, 99, client.RangeWrite))
				if n2.must(err); len(found) != 2 || found[0].Range != at(0, 9, client.RangeWrite) || found[1].Owner != 2 || found[1].Node != "n1" {
					t.Errorf("conflicts %v", found)
				}
				if served = client.Internal().Kernel(n1.ls).ServedRanges(func(string) bool { return true }); len(served) > 0 {
					t.Errorf("node n1 serves %v, which the servers know", served)
				}
				n2.lockRange("f", at(10, 99, client.RangeRead))
				n1.must(n1.ls.RangeClose(t.Context(), "f", 1))
				n1.must(<-waits)
				n1.must(n1.ls.RangeCloseAll(t.Context(), 2))
				if next := n2.lockRange("f", at(0, 99, client.RangeWrite)); next <= token {
					t.Errorf("token %d after %d", next, token)
				}
				n2.must(n2.ls.RangeCloseAll(t.Context(), 1))
				n1.must(n1.ls.Leave(t.Context()))
				n2.must(n2.ls.Leave(t.Context()))
				nothingLeft(t, c)
			})
		})
	}
}

// TestDelegation_NodeFails: all ranges of a file of a failed node stay until its fence has succeeded.
func TestDelegation_NodeFails(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1").withFiles(true), boot(t, c, "n2").withFiles(true)
		n1.lockRange("f", at(0, 9, client.RangeWrite))
		c.Power.Set("n1", fencetest.Behaviour{Hang: true})
		c.Node("n1").Kill()
		began := time.Now()
		found, err := n2.ls.RangeTest(t.Context(), "f", at(5, 5, client.RangeRead))
		if n2.must(err); len(found) != 1 || found[0].Node != "n1" || found[0].Kind != client.RangeWrite {
			t.Errorf("conflicts %v", found)
		}
		c.Power.Set("n1", fencetest.Behaviour{})
		if _, err := n2.ls.RangeLock(t.Context(), "f", at(5, 5, client.RangeRead)); err != nil || time.Since(began) < n2.node.Expiry()/2 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// TestDelegation_Deadlock: owners that wait for each other over a delegated file and a lock are a deadlock.
func TestDelegation_Deadlock(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1").withFiles(true), boot(t, c, "n2").withFiles(true)
		n1.lockRange("f", at(0, 9, client.RangeWrite))
		_, err := n2.ls.Lock(t.Context(), "r", client.EX, client.WithOwner(7))
		n2.must(err)
		results := make(chan error, 2)
		go func() {
			_, err := n1.ls.Lock(t.Context(), "r", client.EX, client.WithOwner(1))
			results <- err
		}()
		time.Sleep(time.Second)
		go func() {
			_, err := n2.ls.RangeLock(t.Context(), "f", client.Range{Owner: 7, End: 9, Kind: client.RangeRead})
			results <- err
		}()
		if err := <-results; !errors.Is(err, client.ErrDeadlock) {
			t.Errorf("deadlock: %v", err)
		}
	})
}

// heldBytes checks that no two owners hold a byte in kinds that conflict.
type heldBytes struct {
	t  *testing.T
	mu sync.Mutex
	by [16]map[string]client.RangeKind
}

func (h *heldBytes) set(owner string, r client.Range, held bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for at := r.Start; at <= r.End; at++ {
		if !held {
			delete(h.by[at], owner)
			continue
		}
		for other, kind := range h.by[at] {
			if other != owner && (kind == client.RangeWrite || r.Kind == client.RangeWrite) {
				h.t.Errorf("%s got %v while %s has byte %d (%v)", owner, r, other, at, kind)
			}
		}
		if h.by[at] == nil {
			h.by[at] = map[string]client.RangeKind{}
		}
		h.by[at][owner] = r.Kind
	}
}

// weaken is for a request that may weaken what its owner holds before it returns.
func (h *heldBytes) weaken(owner string, to client.Range) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for at := to.Start; at <= to.End; at++ {
		if kind, ok := h.by[at][owner]; ok {
			h.by[at][owner] = min(kind, to.Kind)
		}
	}
}

// work takes and unlocks random ranges of a file.
func (h *heldBytes) work(u *user, name string, owner client.RangeOwner, rnd *rand.Rand) {
	ctx := u.t.Context()
	for range 150 {
		r := client.Range{Owner: owner, Start: rnd.Uint64N(16), Kind: client.RangeRead + client.RangeKind(rnd.IntN(2))}
		r.End = r.Start + rnd.Uint64N(16-r.Start)
		h.weaken(name, r)
		var err error
		switch rnd.IntN(4) {
		case 0:
			limited, cancel := context.WithTimeout(ctx, time.Duration(rnd.IntN(200))*time.Millisecond)
			_, err = u.ls.RangeLock(limited, "f", r)
			cancel()
		case 1:
			_, err = u.ls.TryRangeLock(ctx, "f", r)
		default:
			h.set(name, r, false)
			if err := u.ls.RangeUnlock(ctx, "f", r); err != nil {
				u.t.Error(err)
			}
			continue
		}
		if err == nil {
			h.set(name, r, true)
		} else if !errors.Is(err, client.ErrTryFailed) && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, client.ErrDeadlock) {
			u.t.Error(err)
		}
		time.Sleep(time.Duration(rnd.IntN(30)) * time.Millisecond)
		if rnd.IntN(20) == 0 { // leave the file to the others
			h.set(name, client.Range{End: 15, Kind: client.RangeRead}, false)
			if err := u.ls.RangeClose(ctx, "f", owner); err != nil {
				u.t.Error(err)
			}
			time.Sleep(time.Duration(rnd.IntN(4000)) * time.Millisecond)
		}
	}
	h.set(name, client.Range{End: 15, Kind: client.RangeRead}, false)
	if err := u.ls.RangeClose(ctx, "f", owner); err != nil {
		u.t.Error(err)
	}
}

// TestDelegation_Random: owners on nodes with and without delegations never hold ranges that conflict.
func TestDelegation_Random(t *testing.T) {
	for seed := range gulmtest.Seeds(t, proctest.Size(1, 3)) {
		inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
			held := &heldBytes{t: t}
			var all sync.WaitGroup
			for i, name := range []string{"n1", "n2", "n3"} {
				u := boot(t, c, name).withFiles(i < 2)
				for owner := range client.RangeOwner(3) {
					id := fmt.Sprint(name, " ", owner)
					all.Go(func() { held.work(u, id, owner, seed.Rand(id)) })
				}
			}
			all.Wait()
			nothingLeft(t, c)
		})
	}
}
