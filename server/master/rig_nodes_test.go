package master

import (
	"fmt"
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/boot"
	"lock_gulmd/server/master/internal/heartbeat"
	"lock_gulmd/server/master/internal/tenure"
	"lock_gulmd/server/member"
	"lock_gulmd/server/retained"
	"lock_gulmd/server/state"
)

// n1 is the first incarnation of the node that most tests use.
var n1 = member.NodeID{Node: "n1", Incarnation: 1}

// apply commits a command that the state must accept.
func (r *rig) apply(c state.Command) state.Result {
	r.t.Helper()
	result, err := r.Leader.Do(r.Ctx, c)
	r.must(err)
	r.must(tenure.Refused(result.Reason, "%T", c))
	return result
}

// state returns the master's state itself, for use while nothing is being committed.
func (r *rig) state() (s *state.State) {
	r.View(func(current *state.State) { s = current })
	return s
}

// record returns a node in the master's state, so that a test can give it a history without playing that through.
func (r *rig) record(node string) *member.Node {
	nodes := r.state().Members().Nodes()
	return &nodes[slices.IndexFunc(nodes, func(n member.Node) bool { return n.Name == node })]
}

func (r *rig) stateOf(node string) member.State { return first(r.Node(node)).State }

func (r *rig) hasSession(number uint64) bool {
	_, known := r.state().Members().Session(number)
	return known
}

// request returns a login from the node's own machine.
func (r *rig) request(node, bootID string) member.LoginRequest {
	r.logins++
	return member.LoginRequest{Node: node, BootID: bootID, Hardware: boot.NamedHardware(node), LoginID: member.LoginID{r.logins}, Process: "test"}
}

func (r *rig) login(node string, changes ...func(*member.LoginRequest)) uint64 {
	r.t.Helper()
	req := r.request(node, "boot")
	for _, change := range changes {
		change(&req)
	}
	number := r.apply(state.Login{LoginRequest: req}).Login.Number
	if r.m == nil { // on a desk
		r.Beats.Received(node, number, 0)
	} else {
		r.m.LoggedIn(node, number)
	}
	return number
}

func promised(expiry time.Duration) func(*member.LoginRequest) {
	return func(req *member.LoginRequest) { req.Expiry = expiry.Milliseconds() }
}

func programOf(daemon uint64) func(*member.LoginRequest) {
	return func(req *member.LoginRequest) { req.Program = member.Program{Daemon: daemon, PID: 7} }
}

// holder logs a session in whose silence fails its node.
func (r *rig) holder(node string, changes ...func(*member.LoginRequest)) uint64 {
	r.t.Helper()
	return r.join(r.login(node, changes...), retained.PolicyFence, 0)
}

// join lets a session join a new lockspace, and returns the session.
func (r *rig) join(session uint64, policy retained.Policy, lease time.Duration) uint64 {
	r.t.Helper()
	r.requests[session]++
	seq := r.requests[session]
	join := state.Request{Seq: seq, Op: state.OpJoin, Name: fmt.Appendf(nil, "fs%d-%d", session, seq), Policy: policy, Lease: uint32(lease.Milliseconds())}
	result := r.apply(&state.Batch{Groups: []state.Group{{Session: session, Requests: []state.Request{join}}}})
	r.must(tenure.Refused(result.Replies[0].Reason, "join"))
	return session
}

// enter logs a lock server in like a node.
func (r *rig) enter(server string) {
	r.t.Helper()
	r.apply(state.ServerEntered{Server: server, BootID: "boot", Hardware: boot.NamedHardware(server), Follows: true})
}

// expire commits that a node was silent for too long.
func (r *rig) expire(node string) member.NodeID {
	r.t.Helper()
	id := member.NodeID{Node: node, Incarnation: r.record(node).Incarnation}
	r.apply(state.Expire{Term: r.Number, NodeID: id, Seen: ^uint64(0), Reason: "silent"})
	return id
}

// fail logs a holder in and expires it.
func (r *rig) fail(node string) member.NodeID {
	r.t.Helper()
	r.holder(node)
	return r.expire(node)
}

// getsAcks reports whether a heartbeat would be acknowledged after a confirmation. It is no sign of life.
func (r *rig) getsAcks(session uint64) (acknowledged bool) {
	r.Beats.AcknowledgeSafe(map[uint64]heartbeat.Beat{session: {Number: 1}}, 0, func(uint64, uint64) { acknowledged = true })
	return acknowledged
}

func (r *rig) plan() fence.Plan { return first(r.config.FencePlan("n1")) }

func (r *rig) outlet() fence.Outlet { return r.plan().Methods[0].Steps[0].Outlet() }

// makeIncomplete makes this a recovered cluster that has no majority of its servers yet.
func (r *rig) makeIncomplete() { r.state().Doubt().FormerServers = r.config.Lock.Servers }
