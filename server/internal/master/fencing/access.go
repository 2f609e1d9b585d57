package fencing

import (
	"maps"
	"slices"
	"sync"

	"lock_gulmd/fence"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// powerUnknown stands for the answer of a server that could not be asked. It never enters the ledger.
const powerUnknown fence.Power = "unknown"

func isKnown(x fence.Sighting) bool { return x.Power != "" && x.Power != powerUnknown }

// accessTable has what each outlet has answered last to each server in this term. The zero value is ready.
type accessTable struct {
	mu     sync.Mutex
	byNode map[string]map[accessKey]fence.Sighting
}

type accessKey struct {
	outlet fence.Outlet
	server string
}

func (t *accessTable) note(node string, o fence.Outlet, server string, x fence.Sighting) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byNode == nil {
		t.byNode = map[string]map[accessKey]fence.Sighting{}
	}
	if t.byNode[node] == nil {
		t.byNode[node] = map[accessKey]fence.Sighting{}
	}
	t.byNode[node][accessKey{o, server}] = x
}

// answer returns the zero value if the server has not had its turn.
func (t *accessTable) answer(node string, o fence.Outlet, server string) fence.Sighting {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byNode[node][accessKey{o, server}]
}

func (t *accessTable) has(node string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byNode[node] != nil
}

// trim forgets the outlets that a node's plan no longer has.
func (t *accessTable) trim(plan fence.Plan) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byNode[plan.Node], func(k accessKey, _ fence.Sighting) bool { return !hasOutlet(plan, k.outlet) })
}

func hasOutlet(plan fence.Plan, o fence.Outlet) bool {
	return slices.ContainsFunc(plan.Rehearsed(), func(s fence.Step) bool { return s.Outlet() == o })
}

// fencersOf returns the servers that could have to fence a node: none fences its own machine.
func (f *Fencing) fencersOf(node string) (names []string) {
	for _, s := range f.Cluster().Servers() {
		if s.Name != node {
			names = append(names, s.Name)
		}
	}
	return names
}

// unable returns those of the servers for which each method of a plan has an outlet that failed. Methods that only wait are left out.
func (t *accessTable) unable(plan fence.Plan, servers []string) (unable []string) {
	methods := slices.DeleteFunc(slices.Clone(plan.Methods), func(m fence.Method) bool { return slices.ContainsFunc(m.Steps, onlyWaits) })
	if len(methods) == 0 {
		return nil
	}
	for _, server := range servers {
		fails := func(s fence.Step) bool { return t.answer(plan.Node, s.Outlet(), server).Power == fence.PowerNone }
		mayWork := func(m fence.Method) bool { return !slices.ContainsFunc(m.Steps, fails) }
		if !slices.ContainsFunc(methods, mayWork) {
			unable = append(unable, server)
		}
	}
	return unable
}

// exposure says why one server failure would leave a node without a fence, "" unless rehearsals have shown that.
func (f *Fencing) exposure(node string) string {
	plan, _ := f.Cluster().FencePlan(node)
	unable := f.access.unable(plan, f.fencersOf(node))
	others := slices.DeleteFunc(f.fencersOf(node), func(s string) bool { return slices.Contains(unable, s) })
	switch {
	case len(unable) == 0, len(others) > 1:
		return ""
	case len(others) == 0:
		return diagnosis.Fact{Cause: diagnosis.NoFencer, Node: node, Names: unable}.String()
	}
	return diagnosis.Fact{Cause: diagnosis.OneFencer, Node: node, Server: others[0], Names: unable}.String()
}

// ServerAnswer is what an outlet has answered to one server. Power is "unknown" if the server could not be asked.
type ServerAnswer struct {
	Server, Device string
	Power          fence.Power
	Reason         string
}

// answersOf returns the answers of an outlet to the servers that have had their turn.
func (f *Fencing) answersOf(node string, o fence.Outlet) (all []ServerAnswer) {
	for _, server := range f.fencersOf(node) {
		if x := f.access.answer(node, o, server); x.Power != "" {
			all = append(all, ServerAnswer{Server: server, Device: o.Device, Power: x.Power, Reason: x.Reason})
		}
	}
	return all
}

// Access is what the servers' rehearsals have shown for one node.
type Access struct {
	Node    string
	Answers []ServerAnswer
	// Alarm says why one server failure would leave the node without a fence; empty if it would not.
	Alarm string
}

// Access returns the results for the nodes that are logged in.
func (f *Fencing) Access() (all []Access) {
	var nodes []member.NodeID
	f.View(func(s *state.State) { nodes = loggedIn(s) })
	for _, l := range nodes {
		if !f.access.has(l.Node) {
			continue
		}
		a := Access{Node: l.Node, Alarm: f.exposure(l.Node)}
		plan, _ := f.Cluster().RehearsalPlan(l.Node)
		for _, s := range plan.Rehearsed() {
			a.Answers = append(a.Answers, f.answersOf(l.Node, s.Outlet())...)
		}
		all = append(all, a)
	}
	return all
}
