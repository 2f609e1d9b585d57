package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// sources returns the Config of a single lock server, the master lk1, with this status and these resources.
func sources(status *gulmv1.StatusReply, resources ...*gulmv1.Resource) Config {
	status.Server, status.Master, status.Role, status.Quorate = "lk1", "lk1", gulmv1.ServerRole_SERVER_ROLE_MASTER, true
	only := func(keep func(*gulmv1.Resource) bool) []*gulmv1.Resource {
		return slices.DeleteFunc(slices.Clone(resources), func(r *gulmv1.Resource) bool { return !keep(r) })
	}
	return Config{
		Server:    "lk1",
		Answers:   func(context.Context) []diagnosis.Answer { return []diagnosis.Answer{{Name: "lk1", Status: status}} },
		Applied:   func() uint64 { return 0 },
		Contended: func(int, int64) ([]*gulmv1.Resource, []*gulmv1.RangeFile) { return resources, nil },
		LastRuns:  func() []*gulmv1.JobInfo { return nil },
		JobLocks:  func(int64) []*gulmv1.Resource { return only((*gulmv1.Resource).GetJob) },
		Fences:    func(int64) []*gulmv1.Fence { return nil },
		Events:    func() []*gulmv1.ClusterEvent { return nil },
		Named: func(_ string, name []byte, _ int64) ([]*gulmv1.Resource, []*gulmv1.RangeFile) {
			return only(func(r *gulmv1.Resource) bool { return string(r.GetName()) == string(name) }), nil
		},
		Walk: func(yield func(string, []byte, []uint64) bool) {
			for _, r := range resources {
				if !yield(r.GetLockspace(), r.GetName(), nil) {
					return
				}
			}
		},
	}
}

// ask returns what the page gets for a query string.
func ask(t *testing.T, cfg Config, query string) (a Answer) {
	t.Helper()
	w := httptest.NewRecorder()
	New(cfg).state(w, httptest.NewRequest("GET", "/?"+query, nil))
	if err := json.Unmarshal(w.Body.Bytes(), &a); err != nil {
		t.Fatalf("%v: %s", err, w.Body)
	}
	return a
}

func held(lockspace, name string) *gulmv1.Resource {
	return &gulmv1.Resource{Lockspace: lockspace, Name: []byte(name), Locks: []*gulmv1.Lock{lockOf("n1", 1, 1, 0, gulmv1.Queue_QUEUE_GRANTED)}}
}

func TestNode_UserTextStaysText(t *testing.T) {
	got := ask(t, sources(&gulmv1.StatusReply{Nodes: []*gulmv1.Node{{
		Name: "--yes", Fence: &gulmv1.Fence{Reason: "é \"a\\\" \u202egnp\n\x1b[2J"}, Sessions: []*gulmv1.Session{{Process: "\u2066x\u3000y"}},
	}}}), "panel=node/--yes").Node
	if got.Fence != `Declared failed: é "a\" \u202egnp \x1b[2J` || got.Programs[0].Process != `\u2066x`+"\u3000y" || got.Commands[0] != "gulm_tool nodeinfo -- --yes" {
		t.Errorf("%+v", got)
	}
}

// TestFind_LinkHasTheRealNames although the page shows them escaped.
func TestFind_LinkHasTheRealNames(t *testing.T) {
	cfg := sources(&gulmv1.StatusReply{}, held("a/b &\u202e", "x\xff"))
	hit := ask(t, cfg, "q=x").Found.Hits[0]
	if panel := ask(t, cfg, "panel="+hit.Panel).Lock; len(panel.Held) != 1 || hit.Lockspace != `a/b &\u202e` || hit.Lock != `"x\xff"` {
		t.Errorf("%+v leads to %+v", hit, panel)
	}
	for _, bad := range []string{"lock", "lock//", "lock/6/zz", "lock/61/62/63", "node/%25zz", "node/none"} {
		if a := ask(t, cfg, "panel="+bad); a.Lock != nil || a.Node != nil {
			t.Errorf("%s: %+v", bad, a)
		}
	}
}

func TestFind_ExactNameComesFirstHoweverManyMatch(t *testing.T) {
	all := []*gulmv1.Resource{held("s", "a vm"), held("s", "VM")}
	for i := range maxCollected {
		all = append(all, held("s", fmt.Sprint("vm", i)))
	}
	cfg := sources(&gulmv1.StatusReply{}, append(all, held("s", "vm"))...)
	if f := ask(t, cfg, "q=vm").Found; !f.Partial || f.Hits[0].Lock != "vm" || f.Hits[1].Lock != "VM" || f.Hits[2].Lock != "vm0" {
		t.Errorf("%+v", f)
	}
	if f := ask(t, cfg, "q=a+v").Found; f.Partial || len(f.Hits) != 1 {
		t.Errorf("%+v", f)
	}
}

func TestCut_AlwaysLeavesAPartOfTheList(t *testing.T) {
	status := &gulmv1.StatusReply{}
	for i := range 120 {
		status.Nodes = append(status.Nodes, &gulmv1.Node{Name: fmt.Sprint("n", i)})
	}
	for from, want := range map[string]int{"": 0, "x": 0, "-5": 0, "50": 50, "70": 50, "100": 100, "99999999999999999999": 100} {
		a := ask(t, sources(status), "from.nodes="+from)
		if a.Cuts["nodes"] != (Cut{want, 50, 120}) || a.Nodes[0].Name != fmt.Sprint("n", want) || len(a.Nodes) != min(50, 120-want) || a.Census.Total != 120 {
			t.Errorf("from %q: %+v, %d nodes", from, a.Cuts, len(a.Nodes))
		}
	}
}

func TestCut_KeepsTheHeadlineAndLeadsToAllProblems(t *testing.T) {
	status := &gulmv1.StatusReply{}
	for i := range 35 {
		status.Nodes = append(status.Nodes, &gulmv1.Node{Name: fmt.Sprint("n", i), State: gulmv1.NodeState_NODE_STATE_EXPIRED})
	}
	a := ask(t, sources(status), "from.problems=30")
	if len(a.Problems) != 5 || a.Problems[0].Node != "n0" || a.Problems[4].Node != "n34" {
		t.Errorf("%+v of %+v", a.Problems, a.Cuts)
	}
}

func TestDraw_UsesTheClockOfTheMaster(t *testing.T) {
	if a := ask(t, sources(&gulmv1.StatusReply{NowMs: 1234}), ""); a.NowMs != 1234 {
		t.Errorf("it is %d", a.NowMs)
	}
}

func TestDraw_SaysWhatIsNotCurrent(t *testing.T) {
	master := &gulmv1.StatusReply{Server: "lk1", Role: gulmv1.ServerRole_SERVER_ROLE_MASTER, Quorate: true, AppliedIndex: 7}
	refused, silent := diagnosis.Answer{Err: syscall.ECONNREFUSED}, diagnosis.Answer{Err: context.DeadlineExceeded}
	for _, c := range []struct {
		lk1, lk3          diagnosis.Answer
		applied           uint64
		unknown, outdated string
	}{
		{diagnosis.Answer{Status: master}, silent, 7, "", ""},
		{diagnosis.Answer{Status: master}, silent, 6, "", "lk2 is behind the master"},
		{refused, silent, 7, "", "No master answers lk2"},
		{silent, silent, 7, "lk2 cannot reach lk1 and lk3", "No master answers lk2"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := sources(&gulmv1.StatusReply{})
			c.lk1.Name, c.lk3.Name, cfg.Server, cfg.Applied = "lk1", "lk3", "lk2", func() uint64 { return c.applied }
			cfg.Answers = func(context.Context) []diagnosis.Answer {
				return []diagnosis.Answer{c.lk1, {Name: "lk2", Status: &gulmv1.StatusReply{Server: "lk2", Quorum: 2}}, c.lk3}
			}
			a := ask(t, cfg, "")
			if outdated, _, _ := strings.Cut(a.Outdated, ","); a.Unknown != c.unknown || outdated != c.outdated {
				t.Errorf("%+v: unknown %q, outdated %q", c, a.Unknown, a.Outdated)
			}
		})
	}
}
