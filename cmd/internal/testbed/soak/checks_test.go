//go:build e2e

package soak

import (
	"context"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/dev/bench"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/fence/agents"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// wantError checks that err contains want, or is nil if want is empty.
func wantError(t *testing.T, name string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %v, want %q", name, err, want)
	}
}

func TestCheckWrites_FindsPlantedViolations(t *testing.T) {
	for _, test := range []struct{ name, disk, want string }{
		{"in turn", "begin a 1 x|end a 1 x|begin a 2 y|end a 2 y", ""},
		{"two locks at once", "begin a 5 x|begin b 2 y|end a 5 x|end b 2 y", ""},
		{"holder killed", "begin a 1 x|begin a 2 y|end a 2 y", ""},
		{"cached lock", "begin a 1 x|end a 1 x|begin a 1 x|end a 1 x", ""},
		{"overlap", "begin a 1 x|begin a 2 y|end a 1 x|end a 2 y", "shared-disk:3: overlapping writes"},
		{"late write", "begin a 1 x|begin a 2 y|end a 2 y|end a 1 x", "shared-disk:4: overlapping writes"},
		{"two callers of one cache", "begin a 1 x|begin a 1 x|end a 1 x|end a 1 x", "shared-disk:4: overlapping writes"},
		{"token falls", "begin a 2 x|end a 2 x|begin a 1 y", "shared-disk:3: the token of lock a did not grow"},
		{"token given twice", "begin a 2 x|end a 2 x|begin a 2 y", "did not grow"},
		{"job without a token", "begin a 2 x|begin job x", "shared-disk:2:"},
	} {
		writes, err := checkWrites(strings.NewReader(strings.ReplaceAll(test.disk, "|", "\n") + "\n"))
		wantError(t, test.name, err, test.want)
		if ends := strings.Count(test.disk, "end"); err == nil && writes != ends {
			t.Errorf("%s: counted %d writes of %d", test.name, writes, ends)
		}
	}
}

func TestCompleteCalls(t *testing.T) {
	type ops = []bench.Operation
	const never, killed = math.MaxInt64, 50
	call := func(do string, start, end int64) bench.Operation {
		return bench.Operation{Lock: "a", Do: do, Start: start, End: end}
	}
	asks, gets := call("lock", 1, 0), call("lock", 1, 2)
	for _, test := range []struct {
		name        string
		calls, want ops
	}{
		{"complete", ops{asks, gets, call("unlock", 3, 0), call("unlock", 3, 4)}, ops{gets, call("unlock", 3, 4)}},
		{"killed while waiting", ops{asks}, nil},
		{"killed while holding", ops{asks, gets}, ops{gets, call("unlock", killed, never)}},
		{"killed while unlocking", ops{asks, gets, call("unlock", 3, 0)}, ops{gets, call("unlock", 3, never)}},
		{"rejected", ops{{Do: "try", Refused: true, Start: 1, End: 2}}, nil},
		{
			"value not valid",
			ops{{Do: "lock", HasValue: true, NotValid: true, End: 2}, {Do: "unlock", HasValue: true, End: 4}},
			ops{{Do: "lock", NotValid: true, End: 2}, {Do: "unlock", HasValue: true, End: 4}},
		},
	} {
		if got := completeCalls(test.calls, killed); !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s:\n got %+v\nwant %+v", test.name, got, test.want)
		}
	}
}

func TestCheckStatus_FindsPlantedViolations(t *testing.T) {
	for want, plant := range map[string]func(*gulmv1.StatusReply){
		"":                           func(*gulmv1.StatusReply) {},
		"lk1 does not vote":          func(s *gulmv1.StatusReply) { s.Servers[0].NoVote = true },
		"lk2 does not vote":          func(s *gulmv1.StatusReply) { s.Servers[1].Reachable = false },
		"lk3 does not vote":          func(s *gulmv1.StatusReply) { s.Servers = s.Servers[:2] },
		"the fence of n1 is pending": func(s *gulmv1.StatusReply) { s.PendingFences = []*gulmv1.Fence{{Node: "n1"}} },
		"entries may be lost":        func(s *gulmv1.StatusReply) { s.InDoubt = true },
	} {
		status := &gulmv1.StatusReply{}
		for _, name := range serverNames[:3] {
			status.Servers = append(status.Servers, &gulmv1.ServerStatus{Name: name, Reachable: true})
		}
		plant(status)
		wantError(t, "status", checkStatus(status, serverNames[:3]), want)
	}
}

func TestCheckWriters_FindsServiceWithoutGrant(t *testing.T) {
	const disk = "a 1 n1-app.1\nend a 2 n2-app.1\nbegin a 3 n3-app.7\nbegin a 4 n4-app.1"
	wantError(t, "granted", checkWriters(strings.NewReader(disk), []string{"n3-app"}), "")
	wantError(t, "not granted", checkWriters(strings.NewReader(disk), []string{"n1-app", "n2-app", "n3-app", "n4-app"}),
		"no lock is granted to n1-app, n2-app, n4-app")
}

// newIdleSoak returns a run with one machine, n1, that is down. It needs no privileges.
func newIdleSoak(t *testing.T) (*soak, context.Context) {
	t.Helper()
	c, err := localcluster.New(localcluster.Config{Dir: t.TempDir(), Nodes: []string{"n1"}})
	if err != nil {
		t.Fatal(err)
	}
	s := &soak{Cluster: c, out: io.Discard}
	s.machines = map[string]*machine{"n1": {Machine: c.Machine("n1"), s: s}}
	ctx, cancel := context.WithCancelCause(t.Context())
	s.done, s.cancel, s.power.s = ctx.Done(), cancel, s
	t.Cleanup(func() {
		c.Close()
		s.background.Wait()
	})
	return s, ctx
}

func TestPowerSwitch_FindsFenceWithoutFault(t *testing.T) {
	for excused, want := range map[bool]string{true: "", false: "n1 was fenced without a fault of its own"} {
		s, ctx := newIdleSoak(t)
		socket := filepath.Join(t.TempDir(), "s")
		var err error
		if s.power.listener, err = net.Listen("unix", socket); err != nil {
			t.Fatal(err)
		}
		s.background.Go(func() { s.power.serve(ctx) })
		ask := func(action, port string) int {
			return agentMain(strings.NewReader("action="+action+"\nport="+port+"\nsocket="+socket+"\n"), io.Discard, io.Discard, nil)
		}
		m := s.machines["n1"]
		m.excuse(excused)
		wantError(t, "before the fence", m.checkUp(), "n1 is down")
		got := []int{ask("status", "n1"), ask("off", "n9"), ask("off", "n1"), ask("status", "n1")}
		if !slices.Equal(got, []int{agents.ExitOK, agents.ExitError, agents.ExitOK, agents.ExitOff}) {
			t.Errorf("exit statuses of the agent: %v", got)
		}
		wantError(t, "result of the run", context.Cause(ctx), want)
		wantError(t, "after the fence", m.checkUp(), "n1 is powered off")
		wantError(t, "close", s.power.listener.Close(), "")
	}
}

func TestService_FindsExitByItself(t *testing.T) {
	for _, test := range []struct {
		role            string
		excused, killed bool
		want            string
	}{
		{roleServer, true, false, "n1-server exited by itself (exit status 1): last words"},
		{roleServer, false, true, ""},
		{roleClient, false, false, "n1-client exited by itself"},
		{roleClient, true, false, ""},
		{roleJob, false, false, ""},
	} {
		s, ctx := newIdleSoak(t)
		v := s.machines["n1"].addService(test.role, nil)
		v.m.excuse(test.excused)
		proc, err := s.Start(v.name(), exec.Command("sh", "-c", "echo last words; exit 1"))
		if err != nil {
			t.Fatal(err)
		}
		if v.proc = proc; test.killed {
			v.kill()
		}
		v.watch(proc)
		wantError(t, test.role, context.Cause(ctx), test.want)
	}
}

func TestParseOptions(t *testing.T) {
	for args, want := range map[string]string{
		"--time 1s --seed 7 --faults default,full-disk --log-store bolt":                  "",
		"--time 1s --seed 7 --faults all --log-store wal --layout dedicated --keep-going": "",
		"--layout mixed":             "--layout",
		"--time 0s":                  "--time",
		"--seed x":                   "--seed",
		"--faults kill-app,typo":     `no such kind "typo"`,
		"--log-store sqlite":         "--log-store",
		"--server " + os.DevNull:     "--server",
		"--faults all stray-operand": "stray-operand",
	} {
		o, err := parseOptions(strings.Fields(args), io.Discard)
		wantError(t, args, err, want)
		if err == nil && strings.Join(o.args(), " ") != args {
			t.Errorf("%s is repeated as %v", args, o.args())
		}
	}
}

func TestSelectKinds(t *testing.T) {
	names := func(list string) (names []string) {
		selected, err := selectKinds(list)
		wantError(t, list, err, "")
		for _, k := range selected {
			names = append(names, k.name)
		}
		return names
	}
	if got := names("default"); !slices.Contains(got, snapshotKind) || slices.Contains(got, "fence-power-cut") {
		t.Errorf("default: %v", got)
	}
	if got := names("full-disk,kill-app"); !slices.Equal(got, []string{"kill-app", "full-disk"}) || len(names("all")) != len(kinds) {
		t.Errorf("a list: %v; all: %v", got, names("all"))
	}
}

func TestDeck_DealsEachKindOnceBySeed(t *testing.T) {
	deal := func(seed uint64) (names []string) {
		d := newDeck(rand.New(rand.NewPCG(seed, 0)), kinds, func(kind) bool { return true })
		for range kinds {
			names = append(names, d.next().name)
		}
		return names
	}
	first := deal(1)
	if !slices.Equal(first, deal(1)) || slices.Equal(first, deal(2)) || len(slices.Compact(slices.Sorted(slices.Values(first)))) != len(kinds) {
		t.Errorf("seed 1: %v, again %v; seed 2: %v", first, deal(1), deal(2))
	}
}
