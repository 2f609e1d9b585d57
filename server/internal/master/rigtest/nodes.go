package rigtest

import (
	"fmt"
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/proto/host"
	"lock_gulmd/server/internal/master/heartbeat"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// N1 is the first incarnation of the node that most tests use.
var N1 = member.NodeID{Node: "n1", Incarnation: 1}

// Apply commits a command that the state must accept.
func (r *Rig) Apply(c state.Command) state.Result {
	r.T.Helper()
	result, err := r.Term.Do(r.Term.Ctx, c)
	r.Must(err)
	r.Must(tenure.Refused(result.Reason, "%T", c))
	return result
}

// State returns the master's state itself, for use while nothing is being committed.
func (r *Rig) State() (s *state.State) {
	r.Term.View(func(current *state.State) { s = current })
	return s
}

// Record returns a node in the master's state, so that a test can give it a history without playing that through.
func (r *Rig) Record(node string) *member.Node {
	nodes := r.State().Members().Nodes()
	return &nodes[slices.IndexFunc(nodes, func(n member.Node) bool { return n.Name == node })]
}

// StateOf returns the state of a node.
func (r *Rig) StateOf(node string) member.State { return First(r.Term.Node(node)).State }

// HasSession reports whether the state knows a session.
func (r *Rig) HasSession(number uint64) bool {
	_, known := r.State().Members().Session(number)
	return known
}

// Request returns a login from the node's own machine.
func (r *Rig) Request(node, bootID string) member.LoginRequest {
	r.logins++
	return member.LoginRequest{Node: node, BootID: bootID, Hardware: host.NamedHardware(node), LoginID: member.LoginID{r.logins}, Process: "test"}
}

// Login logs a session of a node in, and returns its number.
func (r *Rig) Login(node string, changes ...func(*member.LoginRequest)) uint64 {
	r.T.Helper()
	req := r.Request(node, "boot")
	for _, change := range changes {
		change(&req)
	}
	number := r.Apply(state.Login{LoginRequest: req}).Login.Number
	r.Subject.LoggedIn(node, number)
	return number
}

// Promised changes a login to one that was told this expiry time.
func Promised(expiry time.Duration) func(*member.LoginRequest) {
	return func(req *member.LoginRequest) { req.Expiry = expiry.Milliseconds() }
}

// ProgramOf changes a login to that of a program behind a node daemon.
func ProgramOf(daemon uint64) func(*member.LoginRequest) {
	return func(req *member.LoginRequest) { req.Program = member.Program{Daemon: daemon, PID: 7} }
}

// Holder logs a session in whose silence fails its node.
func (r *Rig) Holder(node string, changes ...func(*member.LoginRequest)) uint64 {
	r.T.Helper()
	return r.Join(r.Login(node, changes...), retained.PolicyFence, 0)
}

// Join lets a session join a new lockspace, and returns the session.
func (r *Rig) Join(session uint64, policy retained.Policy, lease time.Duration) uint64 {
	r.T.Helper()
	r.requests[session]++
	seq := r.requests[session]
	join := state.Request{Seq: seq, Op: state.OpJoin, Name: fmt.Appendf(nil, "fs%d-%d", session, seq), Policy: policy, Lease: uint32(lease.Milliseconds())}
	result := r.Apply(&state.Batch{Groups: []state.Group{{Session: session, Requests: []state.Request{join}}}})
	r.Must(tenure.Refused(result.Replies[0].Reason, "join"))
	return session
}

// Enter logs a lock server in like a node.
func (r *Rig) Enter(server string) {
	r.T.Helper()
	r.Apply(state.ServerEntered{Server: server, BootID: "boot", Hardware: host.NamedHardware(server), Follows: true})
}

// Expire commits that a node was silent for too long.
func (r *Rig) Expire(node string) member.NodeID {
	r.T.Helper()
	id := member.NodeID{Node: node, Incarnation: r.Record(node).Incarnation}
	r.Apply(state.Expire{Term: r.Term.Number, NodeID: id, Seen: ^uint64(0), Reason: "silent"})
	return id
}

// Fail logs a holder in and expires it.
func (r *Rig) Fail(node string) member.NodeID {
	r.T.Helper()
	r.Holder(node)
	return r.Expire(node)
}

// GetsAcks reports whether a heartbeat would be acknowledged after a confirmation. It is no sign of life.
func (r *Rig) GetsAcks(session uint64) (acknowledged bool) {
	var x member.Session
	r.Term.View(func(s *state.State) { x, _ = s.Members().Session(session) })
	r.Term.Beats.AcknowledgeSafe(map[uint64]heartbeat.Beat{session: {Number: 1, Node: x.Node}}, 0, func(uint64, uint64) { acknowledged = true })
	return acknowledged
}

// Plan returns the fence methods of n1.
func (r *Rig) Plan() fence.Plan { return First(r.Config.FencePlan("n1")) }

// Outlet returns the only outlet of n1.
func (r *Rig) Outlet() fence.Outlet { return r.Plan().Methods[0].Steps[0].Outlet() }

// MakeIncomplete makes this a recovered cluster that has no majority of its servers yet.
func (r *Rig) MakeIncomplete() { r.State().Doubt().FormerServers = r.Config.Lock.Servers }

// Combined logs a standby in as a lock server and as a node that holds locks.
func (r *Rig) Combined() (machine string, holder uint64) {
	r.Enter(r.Standbys[0])
	return r.Standbys[0], r.Holder(r.Standbys[0])
}

// Acknowledge commits that an operator has acknowledged the fence of a node, or during a doubt that it is off.
func (r *Rig) Acknowledge(node string) {
	r.T.Helper()
	id := member.NodeID{Node: node, Incarnation: First(r.Term.Node(node)).Incarnation}
	r.Apply(state.FenceAcknowledged{Term: r.Term.Number, NodeID: id, Operator: "alice"})
}

// PauseFencing commits an operator's pause.
func (r *Rig) PauseFencing() {
	r.T.Helper()
	r.Apply(state.PauseFencing{Term: r.Term.Number, Operator: "alice", Reason: "test"})
}

// Reboot returns a login of n1 from another boot of some hardware, which wants to replace its first incarnation.
func (r *Rig) Reboot(hardware string) member.LoginRequest {
	req := r.Request("n1", "next boot")
	req.Replaces, req.Hardware = 1, host.NamedHardware(hardware)
	return req
}

// Group makes a group of a session with requests from to to-1.
func Group(session uint64, from, to int) state.Group {
	g := state.Group{Session: session}
	for seq := from; seq < to; seq++ {
		g.Requests = append(g.Requests, state.Request{Seq: uint64(seq)})
	}
	return g
}

// Fabric is a switch whose metadata shows that it cuts only the access to the storage.
type Fabric struct{ *fencetest.Switch }

// Refine implements fence.Refiner.
func (Fabric) Refine(plan fence.Plan) fence.Plan {
	plan = fencetest.Plan(plan.Node)
	plan.Methods[0].Name, plan.Methods[0].Steps[0].Declared = "power", fence.KindAccess
	return plan
}
