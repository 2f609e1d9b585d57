//go:build e2e

package server_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// setting returns a request that sets one key of the section lock_gulm.
func (w *world) setting(key, value string) *gulmv1.ConfigureRequest {
	req := w.edited("lock_gulm", "lock_gulm")
	rest := regexp.MustCompile(`\b`+key+` = \S+`).ReplaceAllString(req.GetFiles().GetCluster(), "")
	req.Files.Cluster = strings.Replace(rest, "lock_gulm {", "lock_gulm { "+key+" = "+value+" ", 1)
	return req
}

// set changes a setting, and waits until the nodes are back from a new term.
func (w *world) set(key, value string) {
	w.t.Helper()
	if _, err := w.apply(w.setting(key, value)); err != nil {
		w.t.Fatal(err)
	}
	time.Sleep(3 * time.Second)
}

func (u *user) countEvents(kind client.EventKind) (n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, e := range u.events {
		if e.Kind == kind {
			n++
		}
	}
	return n
}

func survivesOutage(w *world, u *user) bool {
	w.disconnect(u.name)
	time.Sleep(15 * time.Second)
	w.reconnect(u.name)
	time.Sleep(5 * time.Second)
	return u.countEvents(client.EventLost) == 0 && w.member(u.name).State == member.LoggedIn
}

func rejectsLocks(w *world, u *user) bool {
	for i := range 20 {
		if _, err := u.TryLock(w.t.Context(), fmt.Sprint(i), client.EX); err != nil {
			return errors.Is(err, client.ErrLimit)
		}
	}
	return false
}

func shedsAtLeast(times int) func(*world, *user) bool {
	return func(w *world, u *user) bool {
		rejectsLocks(w, u)
		time.Sleep(20 * time.Second)
		return u.countEvents(client.EventShed) >= times
	}
}

func retriesAtLeast(rounds int) func(*world, *user) bool {
	return func(w *world, u *user) bool {
		w.Power.Set(u.name, fencetest.Behaviour{Fail: -1})
		w.Node(u.name).Kill()
		time.Sleep(time.Minute)
		return int(w.member(u.name).Fence.Rounds) >= rounds
	}
}

// pausesFencing kills three of seven nodes.
func pausesFencing(gap time.Duration) func(*world, *user) bool {
	return func(w *world, _ *user) bool {
		for _, name := range w.NodeNames()[1:] {
			w.boot(name)
		}
		for _, name := range w.NodeNames()[:3] {
			w.Node(name).Kill()
			time.Sleep(gap)
		}
		time.Sleep(10 * time.Second)
		return w.breaker().Paused
	}
}

// liveSettings has a change for each live setting. shows is true after that change, and false without it.
var liveSettings = map[string]struct {
	before, value string
	shows         func(*world, *user) bool
}{
	"heartbeat_rate": {"", "10.0", survivesOutage},
	"allowed_misses": {"", "14", survivesOutage},
	"max_locks":      {"", "10", rejectsLocks},
	"max_resources":  {"", "10", rejectsLocks},
	"max_sessions": {"", "1", func(w *world, _ *user) bool {
		_, err := w.rawLogin("n2", w.Master())
		return errors.Is(gulmerr.FromStatus(err), gulmerr.ErrMaxSessions)
	}},
	"max_lockspaces": {"", "1", func(w *world, u *user) bool {
		_, err := u.node.Join(w.t.Context(), "second", client.JoinOptions{})
		return errors.Is(err, client.ErrLimit)
	}},
	"lt_high_locks":         {"", "5", shedsAtLeast(1)},
	"lt_drop_req_rate":      {"lt_high_locks = 5 lt_drop_req_rate = 3600", "2", shedsAtLeast(5)},
	"fence_retry_pause":     {"fence_retry_pause = 50", "1", retriesAtLeast(4)},
	"fence_retry_pause_max": {"fence_retry_pause = 1", "1", retriesAtLeast(25)},
	"breaker_nodes":         {"", "2", pausesFencing(0)},
	"breaker_percent":       {"", "30", pausesFencing(0)},
	"breaker_window":        {"breaker_nodes = 2", "300", pausesFencing(40 * time.Second)},
	"fence_rehearsal_interval": {"fence_rehearsal_interval = 0", "5", func(w *world, u *user) bool {
		w.Power.Set(u.name, fencetest.Behaviour{Power: fence.PowerNone})
		time.Sleep(30 * time.Second)
		return len(w.status(w.Master()).GetFaultyFences()) > 0
	}},
	"fence_settle_time": {"", "1000", func(w *world, u *user) bool {
		w.Power.Set(u.name, fencetest.Behaviour{Fail: 1, Late: true})
		w.Node(u.name).Kill()
		time.Sleep(10 * time.Minute)
		return w.member(u.name).Ledger.Held
	}},
	"trust_reboot": {"", `"no"`, func(w *world, u *user) bool {
		w.Node(u.name).Kill()
		w.Await(time.Minute, "the next boot", func() bool {
			return w.Node(u.name).Boot(func(ctx context.Context, boot *gulmtest.Boot) {
				_, _ = boot.Dial(ctx) // a fence cuts it off
				<-ctx.Done()
			})
		})
		time.Sleep(time.Minute)
		return len(w.member(u.name).Fence.Attempts) > 0
	}},
	"fence_servers": {"", `"no"`, func(w *world, _ *user) bool {
		standby := w.others(w.Master())[0]
		w.KillServer(standby)
		time.Sleep(time.Minute)
		return w.member(standby).Fence.State == member.FenceNone
	}},
	"replace_servers": {"", `"auto"`, func(w *world, _ *user) bool {
		standby := w.others(w.Master())[0]
		w.WipeServer(standby)
		w.StartServer(standby)
		time.Sleep(3 * time.Minute)
		return w.status(standby).GetQuorate()
	}},
}

// otherSettings says why a key is not in liveSettings.
var otherSettings = map[string]string{
	"servers":                "TestServers_GrowAndShrink",
	"core_port":              "at a restart",
	"raft_port":              "at a restart",
	"max_requests_in_flight": "at the next login",
	"fence_start_delay":      "at the next start",
	"dlm_master":             "at the next mount",
	"cluster_lease":          "never",
	"durability":             "it has one value",
	"fence_command":          "the simulator runs no program",
}

func TestSettings_AreLive(t *testing.T) {
	for _, key := range ccs.Keys() {
		x, live := liveSettings[key.Name]
		if live == (otherSettings[key.Name] != "") {
			t.Errorf("%s must be in one of the two tables", key.Name)
		}
		if !live {
			continue
		}
		for _, changed := range []bool{false, true} {
			t.Run(fmt.Sprint(key.Name, "/", changed), func(t *testing.T) {
				options := gulmtest.ClusterOptions{Nodes: 7, Settings: x.before, FenceServers: key.Name == "fence_servers"}
				bubble(t, options, func(t *testing.T, w *world) {
					u := w.boot("n1")
					u.take("r", client.EX)
					time.Sleep(10 * time.Second)
					if changed {
						w.set(key.Name, x.value)
					}
					if got := x.shows(w, u); got != changed {
						t.Errorf("the effect shows: %v", got)
					}
				})
			})
		}
	}
}

// S5: a node that has taken a longer expiry time keeps it with every later master and configuration.
func TestExpiry_RaisedOneOutlastsARollback(t *testing.T) {
	const want = 30 * time.Second
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		u := w.boot("n1")
		u.take("r", client.EX)
		w.set("allowed_misses", "14")
		w.set("allowed_misses", "2")
		if got := u.node.Expiry(); got != want {
			t.Errorf("the node's expiry time is %v, want %v", got, want)
		}
		w.disconnect("n1")
		w.KillServer(w.Master())
		w.Await(time.Minute, "the loss of the locks", func() bool { return u.countEvents(client.EventLost) > 0 })
		if n := w.member("n1"); n.State != member.LoggedIn {
			t.Errorf("n1 is %v before it was told", n.State)
		}
		w.awaitState("n1", member.Fenced, time.Minute)
	})
}
