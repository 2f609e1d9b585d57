//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// maxGap is how long requests of a load may wait during a planned change.
const maxGap = 250 * time.Millisecond

// TestReconfigure_Times: nodes that are logged in notice nothing of shorter or longer times, and
// those that fail afterwards are expired as their last login was promised, not earlier.
func TestReconfigure_Times(t *testing.T) {
	for name, c := range map[string]struct {
		change         string
		silence, fresh time.Duration // until a node that was logged in before, or after the change, is expired
	}{
		"shorter": {"heartbeat_rate = 1.000 allowed_misses = 1", 6 * time.Second, 2 * time.Second},
		"longer":  {"heartbeat_rate = 5.000 allowed_misses = 3", 20 * time.Second, 20 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "longer" {
				proctest.Long(t)
			}
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				users := []*user{w.boot("n1"), w.boot("n2")}
				held := users[0].take("kept", client.EX)
				stop := w.load(users...)
				time.Sleep(5 * time.Second)
				master := w.Master()
				w.configure("heartbeat_rate = 2.000 allowed_misses = 2", c.change)
				time.Sleep(15 * time.Second)
				if gap := stop(); gap > maxGap {
					t.Errorf("a request took %v", gap)
				} else {
					t.Logf("longest request: %v", gap)
				}
				if w.Master() != master {
					t.Errorf("the master was %s and is %s", master, w.Master())
				}
				if err := held.Valid(); err != nil {
					t.Errorf("lock: %v", err)
				}
				for _, u := range users {
					u.checkUndisturbed()
				}
				w.checkNoneExpired()

				w.boot("n3")
				for node, silence := range map[string]time.Duration{"n2": c.silence, "n3": c.fresh} {
					w.Node(node).Kill()
					died := time.Now()
					w.awaitState(node, member.Fenced, time.Minute)
					if took := w.expiredAt(node).Sub(died); took < silence-silence/3 || took > silence+silence/2 {
						t.Errorf("%s was expired %v after its death, want about %v", node, took, silence)
					}
				}
			})
		})
	}
}

// TestReconfigure_Undisturbed: everything else changes without a new term.
func TestReconfigure_Undisturbed(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		u := w.boot("n1")
		stop := w.load(u)
		for _, c := range [][2]string{
			{"nodes {\n", "nodes {\n" + nodeSection("n9", "127.0.2.9")},
			{`agent = "fence_sim"`, `agent = "fence_sim" passwd = "geheim"`},
			{"allowed_misses = 2", "allowed_misses = 2 max_locks = 5000 breaker_nodes = 3 fence_rehearsal_interval = 60"},
		} {
			w.configure(c[0], c[1])
			time.Sleep(5 * time.Second)
		}
		if gap := stop(); gap > 20*time.Millisecond {
			t.Errorf("a request took %v", gap)
		}
		u.checkUndisturbed()
		w.view(w.Master(), func(s *state.State) {
			if s.Limits().Locks != 5000 {
				t.Errorf("the limits are %+v", s.Limits())
			}
		})
	})
}

// TestReconfigure_FencePassword: the next fence uses the new one. No password is in the log, or
// in an answer.
func TestReconfigure_FencePassword(t *testing.T) {
	const secret = "geheim-2"
	var open atomic.Int32
	opt := gulmtest.ClusterOptions{OnStore: func(_ string, stored bool, c state.Command) {
		text := string(codec.Encode(0, c))
		if configure, ok := c.(state.Configure); ok {
			text += unpacked(t, configure.Files)
		}
		if strings.Contains(text, secret) {
			open.Add(1)
		}
	}}
	bubble(t, opt, func(t *testing.T, w *world) {
		w.boot("n1").take("r", client.EX)
		reply := w.configure(`agent = "fence_sim"`, `agent = "fence_sim" passwd = "`+secret+`" # passwd = "`+secret+`"`+"\n")
		if strings.Contains(reply.String(), secret) {
			t.Errorf("the answer shows it: %v", reply)
		}
		now := w.configuration(w.Master())
		if text := now.String(); strings.Contains(text, secret) || !strings.Contains(text, "sealed:") {
			t.Errorf("the configuration shows it: %v", text)
		}
		if open.Load() > 0 {
			t.Error("it was written to the log")
		}

		// The next master knows it, too.
		w.KillServer(w.Master())
		w.AwaitMaster(time.Minute)
		w.Node("n1").Kill()
		w.awaitState("n1", member.Fenced, time.Minute)
		params := w.Power.Calls()[0].Plan.Methods[0].Steps[0].Params
		if !slices.Contains(params, fence.Param{Key: "passwd", Value: secret, Secret: true}) {
			t.Errorf("fenced with %v", params)
		}

		// The sealed text can be applied again as it is.
		if reply, err := w.apply(&gulmv1.ConfigureRequest{Base: 1, Files: now.GetFiles(), Operator: "bob"}); err != nil || reply.GetVersion() != 2 {
			t.Errorf("applied again: %v, %v", reply, err)
		}
	})
}

// TestReconfigure_TwoOperators: the second one is refused, unless both want the same.
func TestReconfigure_TwoOperators(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		first := w.edited("allowed_misses = 2", "allowed_misses = 2 breaker_nodes = 3")
		second := w.edited("allowed_misses = 2", "allowed_misses = 2 breaker_nodes = 4")
		if reply, err := w.apply(first); err != nil || reply.GetVersion() != 2 {
			t.Fatalf("the first: %v, %v", reply, err)
		}
		if _, err := w.apply(second); !is(err, gulmerr.ErrWrongState) || !strings.Contains(err.Error(), "made for version 1, the cluster has version 2") {
			t.Errorf("the second: %v", err)
		}
		if reply, err := w.apply(first); err != nil || reply.GetVersion() != 2 || len(reply.GetChanges()) > 0 {
			t.Errorf("the same again: %v, %v", reply, err)
		}

		// At the same moment only one of them gets through.
		var applied atomic.Int32
		var racing sync.WaitGroup
		var requests []*gulmv1.ConfigureRequest
		for _, nodes := range []string{"5", "6", "7", "8"} {
			requests = append(requests, w.edited("breaker_nodes = 3", "breaker_nodes = "+nodes))
		}
		for _, req := range requests {
			racing.Go(func() {
				if _, err := w.apply(req); err == nil {
					applied.Add(1)
				} else if !strings.Contains(err.Error(), "made for version 2, the cluster has version 3") {
					t.Errorf("refused with %v", err)
				}
			})
		}
		racing.Wait()
		if n := applied.Load(); n != 1 {
			t.Errorf("%d of four were applied", n)
		}
	})
}

// TestReconfigure_Faults: nothing that is faulty, or cannot take effect, is applied, and a dry run
// changes nothing.
func TestReconfigure_Faults(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		if _, err := w.apply(w.edited("allowed_misses = 2", "allowed_mises = 2")); !is(err, gulmerr.ErrInvalid) || !strings.Contains(err.Error(), "allowed_misses") {
			t.Errorf("a typo: %v", err)
		}
		if _, err := w.apply(w.edited(`name = "sim"`, `name = "other"`)); !is(err, gulmerr.ErrWrongState) {
			t.Errorf("another name: %v", err)
		}
		dry := w.edited("allowed_misses = 2", "allowed_misses = 3")
		dry.DryRun = true
		if reply, err := w.apply(dry); err != nil || reply.GetVersion() != 1 || len(reply.GetChanges()) != 1 || reply.GetChanges()[0].GetEffect() == "" {
			t.Errorf("a dry run: %v, %v", reply, err)
		}
		if v := w.configuration(w.Master()).GetVersion().GetVersion(); v != 1 {
			t.Errorf("there is version %d", v)
		}
	})
}

// TestReconfigure_MasterDies: wherever the master dies, the change is applied as a whole or not at
// all, and applying the same again brings it about once.
func TestReconfigure_MasterDies(t *testing.T) {
	for _, stored := range []bool{false, true} {
		for _, after := range []time.Duration{0, time.Millisecond, 20 * time.Millisecond} {
			t.Run(fmt.Sprint(stored, after), func(t *testing.T) {
				var hit atomic.Pointer[func(string)]
				opt := gulmtest.ClusterOptions{OnStore: func(server string, now bool, c state.Command) {
					if configure, ok := c.(state.Configure); ok && configure.Version == 2 && now == stored {
						if f := hit.Load(); f != nil {
							(*f)(server)
						}
					}
				}}
				bubble(t, opt, func(t *testing.T, w *world) {
					u := w.boot("n1")
					held := u.take("r", client.EX)
					master := w.Master()
					req := w.edited("nodes {\n", "nodes {\n"+nodeSection("n9", "127.0.2.9"))
					var once sync.Once
					kill := func(server string) {
						if server == master {
							once.Do(func() {
								go func() {
									time.Sleep(after)
									w.KillServer(master)
								}()
							})
						}
					}
					hit.Store(&kill)
					_, err := w.apply(req)
					time.Sleep(time.Second)
					if w.Server(master) != nil {
						t.Fatal("the master lives")
					}

					w.AwaitMaster(time.Minute)
					if v := w.configuration(w.Master()).GetVersion().GetVersion(); v != 1 && v != 2 || err == nil && v != 2 {
						t.Errorf("there is version %d after %v", v, err)
					}
					if reply, err := w.apply(req); err != nil || reply.GetVersion() != 2 {
						t.Errorf("applied again: %v, %v", reply, err)
					}
					w.StartServer(master)
					w.agree()
					w.Await(time.Minute, "version 2 everywhere", func() bool {
						for _, s := range w.servers() {
							if w.status(s).GetConfiguration() != 2 {
								return false
							}
						}
						return true
					})
					if err := held.Valid(); err != nil {
						t.Errorf("lock: %v", err)
					}
				})
			})
		}
	}
}

// TestReconfigure_Minority: a master without a majority cannot change anything; the operator reads
// afterwards which version there is.
func TestReconfigure_Minority(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		old := w.Master()
		req := w.edited("allowed_misses = 2", "allowed_misses = 2 breaker_nodes = 3")
		w.Net.Partition([]string{old}, w.others(old))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if reply, err := w.admin(old).Configure(ctx, req); err == nil {
			t.Errorf("a minority has applied it: %v", reply)
		}
		w.Await(time.Minute, "another master", func() bool { return w.Master() != "" && w.Master() != old })
		if v := w.configuration(w.Master()).GetVersion().GetVersion(); v != 1 {
			t.Errorf("the majority has version %d", v)
		}
		w.Net.HealAll()
		if reply, err := w.apply(req); err != nil || reply.GetVersion() != 2 {
			t.Errorf("applied again: %v, %v", reply, err)
		}
		w.agree()
	})
}

// TestReconfigure_PendingFence: a corrected password is tried at once, not after the pause that has grown.
func TestReconfigure_PendingFence(t *testing.T) {
	proctest.Long(t)
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1").take("r", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		w.Node("n1").Kill()
		time.Sleep(10*time.Minute + 10*time.Second) // pauses take a minute now
		if state := w.member("n1").State; state != member.Expired {
			t.Fatalf("the node is %v", state)
		}
		failed := w.logs.find("node is not fenced, its locks stay retained")
		w.Await(2*time.Minute, "one more attempt", func() bool {
			return len(w.logs.find("node is not fenced, its locks stay retained")) > len(failed)
		})
		w.Power.Set("n1", fencetest.Behaviour{})
		w.configure(`agent = "fence_sim"`, `agent = "fence_sim" passwd = "geheim"`)
		w.awaitState("n1", member.Fenced, 3*time.Second)
	})
}
