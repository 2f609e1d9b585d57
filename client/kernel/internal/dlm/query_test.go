package dlm

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
)

// queried is node 1 of a world whose fences last until a test ends them.
type queried struct {
	*testMachine
	// away: no master answers. failing: one does, but lists no nodes.
	away, failing atomic.Bool
	questions     atomic.Int32
}

// newQueried starts the daemons of so many nodes.
func newQueried(t *testing.T, nodes int) *queried {
	w := newWorld(t, nodes)
	w.fenceTime = time.Hour
	w.startAll()
	q := &queried{testMachine: w.machines[1]}
	q.restart()
	return q
}

func (q *queried) restart() {
	q.daemon.Close()
	c, err := New(Config{Cluster: "c", Node: "n1", RunDir: q.runDir, Kernel: q.testMachine, Log: slog.New(slog.NewTextHandler(&q.logged, nil))})
	if err != nil {
		q.w.t.Fatal(err)
	}
	q.change(func() { q.daemon = c })
	c.Start(q)
}

func (q *queried) connected() bool { return !q.away.Load() }

func (q *queried) Nodes(ctx context.Context) ([]client.NodeInfo, error) {
	q.questions.Add(1)
	if q.failing.Load() {
		return nil, errors.New("no list")
	}
	nodes, err := q.testMachine.Nodes(ctx)
	q.change(func() {
		for i, n := range nodes {
			for _, g := range q.w.groups {
				if g.unfenced[n.Number] {
					nodes[i].State, nodes[i].Since = client.NodeExpired, time.Unix(1800000000, 0)
				}
			}
		}
	})
	return nodes, err
}

func (q *queried) finishFences() {
	q.change(func() {
		for _, g := range q.w.groups {
			clear(g.unfenced)
			g.advance()
		}
	})
}

// watch returns what answers for the present daemon, without a socket.
func (q *queried) watch() *queries {
	answers := &queries{Controller: q.daemon, connected: q.connected}
	answers.tasks.Go(answers.watchNodes)
	return answers
}

// summary describes a state in the terms of dlm_tool.
func summary(r queryState) string {
	numbers := func(nodes []nodeRecord) (all []uint32) {
		for _, n := range nodes {
			all = append(all, n.Number)
		}
		return all
	}
	text := fmt.Sprintf("node %d quorate %v", r.own, r.quorate)
	for _, s := range r.spaces {
		record, lists := r.describe(s)
		done, next := record.Completed, record.Next
		text += fmt.Sprintf("; %s flags %d members %v +%d -%d failed %d", s.name, record.Flags, numbers(lists[listMembers]), done.Joined, done.Removed, done.Failed)
		if next.View != 0 {
			text += fmt.Sprintf(", next %v failed %d wait %d", numbers(lists[listNext]), next.Failed, next.Wait)
		}
	}
	return text
}

func TestQueries_FollowALockspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueried(t, 4)
		answers := q.watch()
		want := func(when, want string) {
			t.Helper()
			time.Sleep(5 * time.Second)
			if got := summary(answers.state()); got != want {
				t.Errorf("%s:\n got %s\nwant %s", when, got, want)
			}
		}
		want("at first", "node 1 quorate true")
		for n := 1; n <= 4; n++ {
			q.w.machines[n].mount("a")
			time.Sleep(time.Second)
		}
		const mounted = "a flags 0 members [1 2 3 4] +1 -0 failed 0"
		want("mounted", "node 1 quorate true; "+mounted)
		before := q.questions.Load()
		q.away.Store(true)
		want("without a master", "node 1 quorate false; "+mounted+", next [1 2 3 4] failed 0 wait 2")
		q.away.Store(false)
		if asked := q.questions.Load() - before; asked > 0 {
			t.Errorf("%d questions to the lock servers while nothing changes", asked)
		}

		q.w.machines[4].umount("a")
		want("after an unmount", "node 1 quorate true; a flags 0 members [1 2 3] +0 -1 failed 0")
		const stopped = "a flags 4 members [1 2 3] +0 -1 failed 0"
		q.w.machines[2].crash()
		want("after a crash", "node 1 quorate true; "+stopped+", next [1 3] failed 1 wait 3")
		q.w.machines[3].crash()
		want("after another in the same stop", "node 1 quorate true; "+stopped+", next [1] failed 2 wait 3")
		q.failing.Store(true)
		want("without the states of the nodes", "node 1 quorate false; "+stopped+", next [1 2 3] failed 0 wait 2")
		q.failing.Store(false)
		q.finishFences()
		want("after the fences", "node 1 quorate true; a flags 0 members [1] +0 -2 failed 2")

		q.restart()
		answers = q.watch()
		want("after a restart", "node 1 quorate true; a flags 0 members [1] +0 -0 failed 0")
		q.umount("a")
		want("unmounted", "node 1 quorate true")
	})
}

// stateWith returns the state of a node that has these members in the lockspace "a".
func stateWith(how machine.KernelDLM, members int) queryState {
	c := &Controller{notes: &notes{Own: own{Number: 2, DLM: how}, Lockspaces: map[string]*spaceNote{"a": {Run: running}}}}
	c.spaces = map[string]*space{"a": {news: make(chan struct{}, 1)}}
	v := machine.View{Number: 7, Phase: machine.ViewReady}
	for n := 1; n <= members; n++ {
		v.Members = append(v.Members, machine.ViewMember{Number: n, Joined: 1})
	}
	c.spaces["a"].onView(v)
	c.publish()
	r := *c.published.Load()
	r.quorate = true
	return r
}

func TestQueries_ShowTheNumbersOfNodesCCS(t *testing.T) {
	for how, want := range map[machine.KernelDLM]string{
		machine.DLMOverTCP:   "node 2 quorate true; a flags 0 members [1 2 3] +0 -0 failed 0",
		machine.DLMOfServers: "node 1 quorate true; a flags 0 members [1 2] +0 -0 failed 0",
	} {
		if got := summary(stateWith(how, central.Number+2)); got != want {
			t.Errorf("%v: got %s, want %s", how, got, want)
		}
	}
}

func request(command, option uint32, room int32, name string) queryHeader {
	req := queryHeader{Magic: queryMagic, Version: queryVersion, Command: command, Option: option, Data: room}
	copy(req.Name[:], name)
	return req
}

// dataOf returns the count or the error of a reply.
func dataOf(t *testing.T, reply []byte) int32 {
	t.Helper()
	var head queryHeader
	if _, err := binary.Decode(reply, binary.NativeEndian, &head); err != nil || int(head.Length) != len(reply) {
		t.Fatalf("a reply of %d bytes says %d: %v", len(reply), head.Length, err)
	}
	return head.Data
}

func TestQueries_RejectWhatTheyCannotAnswer(t *testing.T) {
	const dump = 1
	for _, c := range []struct {
		req  queryHeader
		want int32
	}{
		{request(askSpaces, 0, 0, ""), 1},
		{request(askSpace, 0, 0, "a"), 0},
		{request(askSpace, 0, 0, "ab"), -int32(unix.ENOENT)},
		{request(askNodes, listMembers, 3, "a"), 3},
		{request(askNodes, listMembers, 2, "a"), -int32(unix.EOVERFLOW)},
		{request(askNodes, listMembers, 3, ""), -int32(unix.ENOENT)},
		{request(dump, 0, 0, ""), -int32(unix.EOPNOTSUPP)},
	} {
		if got := dataOf(t, stateWith(machine.DLMOverTCP, 3).answer(c.req, 0)); got != c.want {
			t.Errorf("command %d with room for %d: got %d, want %d", c.req.Command, c.req.Data, got, c.want)
		}
	}
}

func TestQueries_StatusFitsTheLibraryAndKeepsFailedNodes(t *testing.T) {
	r := stateWith(machine.DLMOverTCP, 100)
	r.nodes = []client.NodeInfo{{Number: 100, State: client.NodeExpired}}
	status := string(r.status(0))
	if up, failed := strings.Count(status, "member=1"), strings.Count(status, "need_fencing=1"); up != maxStatusNodes-1 || failed != 1 {
		t.Errorf("%d members and %d failed nodes", up, failed)
	}
}

// A stop lasts until all failed members are fenced, so one of them can have booted again while the view still lists it.
func TestQueries_MemberThatHasBootedAgainHasFailed(t *testing.T) {
	view := machine.View{Number: 7, Phase: machine.ViewStopping, Members: []machine.ViewMember{{Number: 1, Incarnation: 5, Joined: 1}}}
	for incarnation, wantMembers := range map[uint64]uint32{4: 1, 5: 1, 6: 0} { // 4: the list of nodes is older than the view
		nodes := []client.NodeInfo{{Number: 1, Incarnation: incarnation, State: client.NodeLoggedIn}}
		if got, _ := (queryState{}).compare(view, view, nodes); got.Members != wantMembers || got.Failed != 1-wantMembers {
			t.Errorf("with incarnation %d logged in: %+v", incarnation, got)
		}
	}
}

// FuzzQueries: a reply says its own length, and has no more records than the caller has room for.
func FuzzQueries(f *testing.F) {
	for _, command := range []uint32{1, askSpace, askSpaces, askNodes, askStatus} {
		f.Add(appendC(nil, request(command, listAll, 2, "a")))
	}
	f.Add(slices.Repeat([]byte{0xff}, 96))
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		var req queryHeader
		if binary.Read(bytes.NewReader(data), binary.NativeEndian, &req) != nil {
			return
		}
		reply := stateWith(machine.DLMOverTCP, 3).answer(req, 0)
		if req.Command != askStatus && dataOf(t, reply) > req.Data && req.Data > 0 {
			t.Errorf("%d records, with room for %d", dataOf(t, reply), req.Data)
		}
	})
}

func TestQueries_PermissionsOfTheNodeSocket(t *testing.T) {
	for _, c := range []struct {
		mode, uid, group uint32
		want             bool
	}{{0o660, 10, 99, true}, {0o660, 11, 20, true}, {0o660, 11, 99, false}, {0o600, 11, 20, false}, {0o664, 11, 99, false}, {0o666, 11, 99, true}} {
		if got := mayWrite(&unix.Stat_t{Uid: 10, Gid: 20, Mode: c.mode}, c.uid, []uint32{98, c.group}); got != c.want {
			t.Errorf("mode %o, user %d, group %d: permitted: %v", c.mode, c.uid, c.group, got)
		}
	}
}
