package noded

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server"
	"lock_gulmd/server/diagnosis"
)

const (
	// statusPeriod is how often the operator reads the status.
	statusPeriod = time.Second
	// callLimit is the longest that the operator waits for an answer.
	callLimit = 2 * time.Second
)

// operator judges the cluster by what gulm_tool can show. sim_advice_test.go has its actions.
type operator struct {
	// gaveUp: the cluster is stuck, and the test has failed.
	gaveUp atomic.Bool
	// upgrading: a step has begun the rolling upgrade.
	upgrading atomic.Bool
	// hasLimited: a step has lowered a limit, so requests may be rejected.
	hasLimited atomic.Bool
	// hasErred: a step has run needless commands, which may admit a disk.
	hasErred atomic.Bool
	// pauses counts the steps for which fencing stays paused.
	pauses atomic.Int32
	// limits counts the steps for which a limit stays lowered.
	limits atomic.Int32
	// raise is the most by which steps have made the expiry time longer, in nanoseconds.
	raise atomic.Int64
	// unaccounted has since when it waits for a node after possible log loss, without asking for help. Only operate uses it.
	unaccounted map[string]time.Time
	// advice is only for followAdvice.
	advice advice
	// announced is the shortest countdown of the present possible log loss. Only operate uses it.
	announced announcement

	mu sync.Mutex
	// conns are the connections to the processes of lock servers.
	conns map[*server.Server]*grpc.ClientConn
	// status is the newest one.
	status *gulmv1.StatusReply
	// calmAt is when the status last showed no failure, having shown none before either.
	calmAt time.Time
	// failoverAt is when the status first showed the present term.
	failoverAt time.Time
	// acknowledged has when gulm_tool ack can last have taken effect for a machine.
	acknowledged map[string]time.Time
}

func newOperator() operator {
	return operator{
		unaccounted: map[string]time.Time{}, conns: map[*server.Server]*grpc.ClientConn{},
		acknowledged: map[string]time.Time{}, advice: advice{resetAt: map[string]time.Time{}},
	}
}

// death is a machine that stays off.
type death struct {
	machine *machine
	at      time.Time
	// waited is for how long a master has kept its locks without naming a reason.
	waited time.Duration
}

// callMaster makes a call of gulm_tool.
func callMaster[Req, Reply any](
	w *room, call func(gulmv1.AdminServiceClient, context.Context, Req, ...grpc.CallOption) (Reply, error), req Req,
) (Reply, error) {
	return callServer(w, w.cluster.Master(), callLimit, call, req)
}

func callServer[Req, Reply any](
	w *room, name string, limit time.Duration, call func(gulmv1.AdminServiceClient, context.Context, Req, ...grpc.CallOption) (Reply, error), req Req,
) (reply Reply, err error) {
	ctx, cancel := context.WithTimeout(w.ctx, limit)
	time.AfterFunc(limit, cancel) // the caller may read a stream
	conn, err := w.connect(name)
	if err != nil {
		return reply, err
	}
	return call(gulmv1.NewAdminServiceClient(conn), ctx, req)
}

func (w *room) connect(name string) (*grpc.ClientConn, error) {
	o, process := &w.operator, w.cluster.Server(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	if process == nil || w.ctx.Err() != nil {
		return nil, errors.New("the server does not run")
	}
	if conn := o.conns[process]; conn != nil {
		return conn, nil
	}
	address, _, _ := strings.Cut(w.cluster.Config.Servers()[slices.Index(w.servers, name)].CoreAddr, ",")
	conn, err := grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(w.cluster.Dialer(name+"-operator")))
	if err == nil {
		o.conns[process] = conn
		context.AfterFunc(w.ctx, func() { _ = conn.Close() })
	}
	return conn, err
}

// readAll returns the messages of a listing.
func readAll[T any](stream grpc.ServerStreamingClient[T], err error) (all []*T, _ error) {
	for err == nil {
		var message *T
		if message, err = stream.Recv(); err == nil {
			all = append(all, message)
		}
	}
	if errors.Is(err, io.EOF) {
		return all, nil
	}
	return nil, err
}

// configure applies an edited configuration, and reports whether the servers have confirmed that.
func (w *room) configure(edit func(ccs.Source) (ccs.Source, error)) bool {
	now, err := callMaster(w, gulmv1.AdminServiceClient.Configuration, &gulmv1.ConfigurationRequest{})
	if err != nil {
		return false
	}
	f := now.GetFiles()
	next, err := edit(ccs.Source{Cluster: []byte(f.GetCluster()), Nodes: []byte(f.GetNodes()), Fence: []byte(f.GetFence())})
	if err == nil {
		_, err = callMaster(w, gulmv1.AdminServiceClient.Configure, &gulmv1.ConfigureRequest{
			Base: now.GetVersion().GetVersion(), Operator: "operator",
			Files: &gulmv1.ConfigurationFiles{Cluster: string(next.Cluster), Nodes: string(next.Nodes), Fence: string(next.Fence)},
		})
	}
	w.log.Info("configuration applied", "err", err)
	return err == nil
}

// stuck fails the test with the newest status.
func (w *room) stuck(format string, args ...any) {
	o := &w.operator
	status := locked(&o.mu, func() *gulmv1.StatusReply { return o.status })
	lines := append([]string{fmt.Sprintf(format, args...)}, status.GetWaitingFor()...)
	if w.cluster.Master() == "" {
		lines = append(lines, "that status is old, there is no master")
	}
	for _, n := range status.GetNodes() {
		lines = append(lines, fmt.Sprintf("%s is %v with %d locks", n.GetName(), n.GetState(), n.GetLocks()))
	}
	if !o.gaveUp.Swap(true) {
		w.t.Errorf("%s", strings.Join(lines, "\n    "))
	}
}

// isCalmSince reports whether the cluster has had time to answer the requests of time t, and has dealt with all failures.
func (w *room) isCalmSince(t time.Time) bool {
	return locked(&w.operator.mu, func() bool { return w.operator.calmAt.Sub(t) >= statusPeriod })
}

func (w *room) operate() {
	o, wasCalm := &w.operator, false
	renewals, wellSince := map[string]int{}, time.Now()
	for timing.Sleep(w.ctx, statusPeriod) {
		status, err := callMaster(w, gulmv1.AdminServiceClient.Status, &gulmv1.StatusRequest{})
		if err != nil {
			wasCalm, wellSince = false, time.Now()
			continue
		}
		failover := status.GetTerm() != o.status.GetTerm()
		if status.GetInDoubt() && o.status.GetInDoubt() && status.GetServer() != o.status.GetServer() {
			w.hit("new master during possible log loss")
		}
		if failover {
			clear(o.unaccounted)
		}
		if status.GetInDoubt() {
			w.harm.doubtAt.Store(time.Now().UnixNano())
		}
		if status.GetBreaker().GetOperator() != "" && status.GetBreaker().GetPaused() {
			w.excuseFeeding()
		}
		w.checkSteadyMaster(status)
		w.watchDoubt(status)
		w.checkCauseOfDoubt()
		w.checkCountdown(status)
		// Some changes of the settings give all nodes a new grace period, like a failover.
		count := w.cues.count(status.GetServer(), `"configuration changed, the term begins again"`)
		isRenewed := count > renewals[status.GetServer()]
		renewals[status.GetServer()] = count
		calm := w.watchDead(status, failover || isRenewed) && !status.GetInDoubt() && !slices.ContainsFunc(status.GetNodes(), w.isUnsettled)
		o.mu.Lock()
		o.status = status
		if failover {
			o.failoverAt = time.Now()
		}
		if calm && wasCalm {
			o.calmAt = time.Now()
		}
		o.mu.Unlock()
		wasCalm = calm
		if !calm || failover || isRenewed || status.GetBreaker().GetPaused() || !w.isPrompt(status.GetServer()) {
			wellSince = time.Now()
		} else if since := time.Now().Add(-3 * w.longestExpiry()); since.After(wellSince) { // time for the expiry of a silent node
			w.endExcuses(since)
		}
		w.checkExpired(status)
	}
}

// isUnsettled reports whether a sound node has failed, or has yet to return.
func (w *room) isUnsettled(n *gulmv1.Node) bool {
	if w.defects.has(n.GetName()) {
		return false
	}
	return n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED || slices.Contains(w.nodes, n.GetName()) && !w.isLoggedIn(n.GetName())
}

// asksForOperator reports whether the status says that the servers cannot deal with a node by themselves.
func asksForOperator(n *gulmv1.Node) bool {
	lacksFence := n.GetNoFenceMethod() && (!n.GetNoAgents() || n.GetAheadOfLog()) // otherwise the status says to wait for its leases
	return n.GetNeededForQuorum() || lacksFence || n.GetAwaitsOperator() || n.GetAwaitsBoot() > 0 || isDisbelieved(n)
}

// isDisbelieved reports whether a fence keeps failing because the outlet of its node has once reported off while that ran, or never on.
func isDisbelieved(n *gulmv1.Node) bool {
	attempts := n.GetFence().GetAttempts()
	return n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED && len(attempts) > 0 &&
		slices.Contains([]fence.Outcome{fence.OutcomeNotBelieved, fence.OutcomeMayBeSuspended}, fence.Outcome(attempts[len(attempts)-1].GetOutcome()))
}

// watchDoubt checks that possible log loss ends by itself, unless the status asks for an operator.
func (w *room) watchDoubt(status *gulmv1.StatusReply) {
	since := w.operator.unaccounted
	limit := max(w.leaseRelease(), w.startDelay()+4*time.Second) + 8*w.expiry() // the lease or fence_start_delay, and the fences of the other machines
	settles := slices.ContainsFunc(status.GetWaits(), func(x *gulmv1.Wait) bool { return x.GetKind() == string(diagnosis.KindLoginDelayed) })
	if w.mayBeSlow() || status.GetBreaker().GetPaused() || slices.ContainsFunc(status.GetNodes(), asksForOperator) || awaitsPowerOn(status) || settles {
		clear(since)
	}
	for _, n := range status.GetNodes() {
		switch name := n.GetName(); {
		case !n.GetUnaccounted():
			delete(since, name)
		case since[name].IsZero():
			since[name] = time.Now()
		case time.Since(since[name]) > limit:
			w.stuck("one master has waited %v for %s, and does not ask for an operator", limit, name)
		}
	}
}

// checkExpired judges the running machines that the servers have expired.
func (w *room) checkExpired(status *gulmv1.StatusReply) {
	for _, n := range status.GetNodes() {
		if m := w.live(n.GetName()); m != nil && n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED && n.GetIncarnation() == m.incarnation.Load() {
			w.checkBlame(m, "expired")
			w.checkLeases(m, n.GetLeases())
		}
	}
}

func (w *room) isAcknowledged(name string, since time.Time) bool {
	return locked(&w.operator.mu, func() bool { return w.operator.acknowledged[name].After(since) })
}

func (w *room) fence(name, by string) {
	w.log.Info("fence", "machine", name, "by", by)
	w.hit("fenced by " + by)
	if m := w.live(name); m != nil {
		w.checkBlame(m, "switched off by "+by)
	}
	w.powerOff(name, time.Second)
}

// nodeIn returns nil if the status has no such node.
func nodeIn(status *gulmv1.StatusReply, name string) *gulmv1.Node {
	if i := slices.IndexFunc(status.GetNodes(), func(n *gulmv1.Node) bool { return n.GetName() == name }); i >= 0 {
		return status.GetNodes()[i]
	}
	return nil
}

// watchDead checks that the locks of dead machines move in time, lets those boot whose locks have, and reports whether none is left.
func (w *room) watchDead(status *gulmv1.StatusReply, failover bool) bool {
	p, left := &w.power, 0
	for _, name := range w.all {
		d := locked(&p.mu, func() *death { return p.dead[name] })
		if d == nil {
			continue
		}
		n := nodeIn(status, name)
		kept := w.keptFor(status, n)
		if kept == "" && !status.GetInDoubt() && w.checkFailureEvent(d.machine) {
			w.hit("locks of a dead machine moved")
			p.mu.Lock()
			delete(p.dead, name)
			p.mu.Unlock()
			continue
		}
		left++
		if waited := locked(&p.mu, func() time.Duration { return d.count(w.expiry(), failover, w.mayBeSlow() || explains(status, n)) }); waited > max(w.leaseRelease(), 4*w.expiry())+2*statusPeriod {
			w.stuck("%s is dead, and after %v with a master and without a reason in the status it still has %s", name, waited, kept)
		}
	}
	return left == 0
}

// count adds a period of the operator to waited, and returns that.
func (d *death) count(expiry time.Duration, failover, explained bool) time.Duration {
	switch {
	case failover && d.waited < 2*expiry: // it may not be expired yet, and a new master gives it the full time
		d.waited = 0
	case failover: // the log has the time in steps
		d.waited -= timing.MinClockStep
	case !explained:
		d.waited += statusPeriod
	}
	return d.waited
}

// explains reports whether the status names a reason for which the locks of a node stay.
func explains(status *gulmv1.StatusReply, n *gulmv1.Node) bool {
	return status.GetInDoubt() || status.GetBreaker().GetPaused() || asksForOperator(n) || awaitsPowerOn(status) ||
		slices.ContainsFunc(status.GetWaits(), func(x *gulmv1.Wait) bool {
			return x.GetKind() == string(diagnosis.KindNotReturned) && x.GetNode() == n.GetName()
		})
}

// keptFor returns something that the servers keep for a node, "" for nothing. Locks that wait for the replay of a journal do not
// count: the status asks for a mount, which the end of the schedule makes. Nor do those under a long lease, or the long holds
// that outlast their machine with leases only.
func (w *room) keptFor(status *gulmv1.StatusReply, n *gulmv1.Node) string {
	if n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN {
		return "its login"
	}
	listing, err := readAll(callMaster(w, gulmv1.AdminServiceClient.Locks, &gulmv1.LocksRequest{}))
	if err != nil {
		return "locks that cannot be listed"
	}
	w.checkNoRequests(n, listing)
	for _, part := range listing {
		for _, r := range part.GetResources() {
			awaitsReplay := r.GetLockspace() == mountedSpace && len(status.GetDirtyJournals()) > 0
			isHeld := w.leasesOnly && strings.Contains(string(r.GetName()), heldRole)
			if awaitsReplay || isHeld || r.GetLockspace() == longSpace {
				continue
			}
			for _, l := range r.GetLocks() {
				if l.GetNode() == n.GetName() {
					return fmt.Sprintf("the lock %s/%s", r.GetLockspace(), r.GetName())
				}
			}
		}
	}
	return ""
}

// checkFailureEvent fails the test unless the end of a boot that died while it was logged in is recorded as a failure. It returns
// false if the events cannot be read.
func (w *room) checkFailureEvent(m *machine) bool {
	if m.incarnation.Load() == 0 {
		return true
	}
	if slices.Contains(w.defects.wiped(), m.name) { // the removal of its lock server may have ended its last session
		return true
	}
	if m.stops.Load() > m.earlierStops.Load() { // its logout may have been on its way
		return true
	}
	listing, err := readAll(callMaster(w, gulmv1.AdminServiceClient.Events, &gulmv1.EventsRequest{}))
	if err != nil {
		return false
	}
	last := "no event"
	for _, part := range listing {
		for _, e := range part.GetEvents() {
			if e.GetNode() == m.name && slices.Contains([]string{"node_logged_in", "node_logged_out", "node_expired"}, e.GetKind()) {
				last = e.GetKind()
			}
		}
	}
	if last != "node_expired" && !w.tolerates(m.name, "login lost", w.power.wasLost(m.booted, time.Now())) {
		w.t.Errorf("%s has died while it was logged in, but its last event is %s", m.name, last)
	}
	return true
}
