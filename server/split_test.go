//go:build e2e

package server_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// splits are ways to cut servers apart: which of them are on the first side, and
// whether one direction stays open.
var splits = []struct {
	servers int
	side    []string
	oneWay  bool
}{
	{3, []string{"lk1"}, false},
	{3, []string{"lk2", "lk3"}, false},
	{3, []string{"lk2"}, true},
	{3, []string{"lk1", "lk3"}, true},
	{5, []string{"lk1", "lk2"}, false},
	{5, []string{"lk3"}, false},
	{5, []string{"lk1", "lk4"}, true},
	{5, []string{"lk2", "lk3", "lk5"}, true},
}

// TestS3_SidesOfASplitNeverFenceEachOther: servers are nodes, are separated in every
// way, and their fences take so long that the other side has time to fence as well.
// The side that fences is not fenced, all fenced machines are on the other side, and
// a quorum is left.
func TestS3_SidesOfASplitNeverFenceEachOther(t *testing.T) {
	proctest.Long(t)
	fences := 0
	for i, split := range splits {
		t.Run(fmt.Sprint(split), func(t *testing.T) {
			seeded(t, uint64(i), gulmtest.ClusterOptions{Servers: split.servers, FenceServers: true}, func(t *testing.T, w *world) {
				w.awaitServers()
				other := slices.DeleteFunc(slices.Clone(w.servers()), func(s string) bool { return slices.Contains(split.side, s) })
				for _, s := range w.servers() {
					w.Power.Set(s, fencetest.Behaviour{Delay: 5 * expiry})
				}
				if split.oneWay {
					for _, a := range split.side {
						for _, b := range other {
							w.Net.CutOneWay(a, b)
						}
					}
				} else {
					w.Net.Partition(split.side, other)
				}
				time.Sleep(20 * expiry)
				by, victims := map[string]bool{}, map[string]bool{}
				for _, e := range w.logs.find("fence agent starts") {
					by[e.Attrs["server"]], victims[e.Attrs["node"]] = true, true
				}
				sides := [2]bool{}
				for v := range victims {
					if by[v] {
						t.Errorf("%s was to be fenced, and fenced others", v)
					}
					if slices.Contains(split.side, v) {
						sides[0] = true
					} else {
						sides[1] = true
					}
				}
				if sides[0] && sides[1] || len(victims) > split.servers-w.Config.Quorum() {
					t.Errorf("%v were fenced, by %v", victims, by)
				}
				fences += len(victims)
			})
		})
	}
	if fences == 0 {
		t.Error("no machine was fenced, so this test shows nothing")
	}
}

// TestS2S5_ClientThatIsCutOffLosesItsLocksAfterItsFence: the client is told that its
// locks are lost, then it is expired, then its fence succeeds, and only then are the
// locks granted to the next node, although the client's machine runs all the time.
func TestS2S5_ClientThatIsCutOffLosesItsLocksAfterItsFence(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		l := n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Delay: 2 * expiry})
		w.disconnect("n1")
		at := x.granted(5 * time.Minute)
		w.awaitState("n1", member.Fenced, time.Minute)
		time.Sleep(time.Millisecond) // the log follows the grant
		lost, proved, calls := n1.received(client.EventLost), w.logs.find("fence succeeded", "node=n1"), w.Power.CallsFor("n1")
		if len(lost) != 1 || len(proved) != 1 || len(calls) != 1 {
			t.Fatalf("told lost %d times, proved %d times, fenced %d times", len(lost), len(proved), len(calls))
		}
		expired := w.expiredAt("n1")
		if !lost[0].At.Before(expired) || calls[0].Start.Before(expired) || at.Before(calls[0].Start.Add(calls[0].Dur)) {
			t.Errorf("lost %v, expired %v, fenced from %v for %v, granted %v", lost[0].At, expired, calls[0].Start, calls[0].Dur, at)
		}
		if l.Valid() == nil {
			t.Error("the holder still believes in its lock")
		}
	})
}

// TestServers_HeldMasterLogsInLater: the login of a server's machine is blocked
// because an abandoned fence attempt may still take effect, and this server is
// elected. It is logged in like a node as soon as that is allowed, not only with its
// next term: otherwise it would not be fenced when it vanishes.
func TestServers_HeldMasterLogsInLater(t *testing.T) {
	elected := 0
	for seed := range uint64(6) {
		if !proctest.Full() && elected > 0 {
			break
		}
		seeded(t, seed, fenced, func(t *testing.T, w *world) {
			w.awaitServers()
			master := w.Master()
			held := w.others(master)[seed%2]
			w.Power.Set(held, fencetest.Behaviour{Fail: 1, Late: true})
			w.KillServer(held)
			w.awaitState(held, member.Fenced, time.Minute)
			w.StartServer(held)
			w.agree()
			w.KillServer(master)
			if w.AwaitMaster(time.Minute) != held {
				return
			}
			elected++
			w.StartServer(master)
			if n := w.member(held); n.State != member.Fenced || !n.Ledger.Held {
				t.Errorf("%s is %v, held %v: nothing is shown", held, n.State, n.Ledger.Held)
			}
			w.awaitState(held, member.LoggedIn, 5*time.Minute)
			if w.Master() != held {
				t.Errorf("%s is master", w.Master())
			}
		})
	}
	if elected == 0 {
		t.Error("the held server was never elected, so nothing was shown")
	}
}
