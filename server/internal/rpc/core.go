package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// Locate returns the name of this server, its role, and the master if it is known.
func (e *Edge) Locate(ctx context.Context, req *gulmv1.LocateRequest) (*gulmv1.LocateReply, error) {
	if id := caller(ctx); id.Role == identity.Node || id.Role == identity.Server {
		e.model.NoteAddresses(id.Name, callerAddress(ctx), req.GetOwnAddresses())
	}
	cannotForward := e.cfg.Replica.CannotReach
	if req.GetLost() {
		answered := e.checkMaster(ctx) // the probes are older than the fault that the caller has met
		cannotForward = func(leader string) bool { return leader != answered }
	}
	s := e.cfg.Replica.Status()
	if id := caller(ctx); req.GetHasSession() && id.Role == identity.Node && s.Cluster == "" && e.cfg.OldSession != nil {
		e.cfg.OldSession(id.Name)
	}
	cluster := e.cfg.Cluster()
	reply := &gulmv1.LocateReply{
		Cluster: cluster.Name, Server: e.cfg.Server, Role: status.RoleToWire(e.cfg.Master.Role(s)), Servers: e.addressesOf(cluster.Servers()),
		Level: e.cfg.Machine.ClusterLevel(), CannotForward: cannotForward(s.Leader),
		ClusterId: s.Cluster, KeyId: e.keyID(), TestPeriodMs: status.ConnectionPeriod(cluster).Milliseconds(),
	}
	for _, server := range e.addressesOf(e.cfg.Addresses.Servers(cluster)) {
		if server.GetName() == s.Leader && (!s.Leading || e.cfg.Master.Serving()) {
			reply.Master = server
		}
	}
	return reply, nil
}

// Login starts a session of a configured node.
func (e *Edge) Login(ctx context.Context, req *gulmv1.LoginRequest) (*gulmv1.LoginReply, error) {
	version, _ := e.cfg.Configured() // before the node is looked for: it may be removed meanwhile
	t, err := e.admitLogin(ctx, req)
	if err != nil {
		return nil, err
	}

	login := state.Login{Configuration: version, TakesOver: req.GetTakesOver(), LoginRequest: member.LoginRequest{Node: req.GetNode(), BootID: req.GetBootId(), Process: req.GetProcess()}}
	cluster := e.cfg.Cluster() // which may change meanwhile
	login.Expiry = cluster.Expiry().Milliseconds()
	login.Watchdog, login.WatchdogUse = names.DecodeWatchdog(req.GetWatchdogMs()), small[member.WatchdogUse](req.GetWatchdogUse())
	login.EndsWithdrawal = req.GetEndsWithdrawal()
	login.Job = jobWait(req)
	login.BarsLogin = req.GetProgram().GetLoginUnanswered()
	login.Flags = flagsOf(req) | e.releaseFlag(req)
	if cluster.IsUnfenced(req.GetNode()) {
		login.Flags |= member.Unfenced
	}
	copy(login.LoginID[:], req.GetLoginId())
	login.Hardware, login.Replaces = req.GetHardware(), req.GetReplaces()
	login.MayPredateFence = e.mayPredateFence(req.GetNode(), req.GetReplaces())
	login.Number = e.cfg.Master.Number(req.GetNode())
	if err := e.setProgram(ctx, t, req, &login.LoginRequest); err != nil {
		return nil, err
	}
	if err := e.checkLeasesOnly(&login.Program); err != nil {
		return nil, err
	}
	if login.First, err = e.firstRequests(req); err != nil {
		return nil, err
	}
	login.Replaces = t.Arrivals.Replaces(login.LoginRequest, callerAddress(ctx))

	earlier := e.nodeState(req.GetNode())
	result, err := e.commitLogin(ctx, t, req, login)
	if err != nil {
		return nil, err
	}
	e.reportReboot(req.GetNode(), earlier, result)
	if result.Reason != reason.None {
		return nil, e.refuseLogin(t, req.GetNode(), result.Reason)
	}

	t.LoggedIn(req.GetNode(), result.Login.Number)
	if err := t.NoteKind(ctx, req.GetNode(), req.GetHardware()); err != nil {
		return nil, err
	}
	first := e.firstReplies(&login, &result)
	position, err := e.position(t.Number)
	if err != nil {
		return nil, err
	}
	e.log.Log(ctx, levelOf(&result.Login), "node logged in", "server", e.cfg.Server, "node", req.GetNode(), "incarnation", result.Login.Incarnation,
		"session", result.Login.Number, "process", req.GetProcess())
	return &gulmv1.LoginReply{
		Session: result.Login.Number, Incarnation: result.Login.Incarnation,
		HeartbeatRateMs: min(cluster.Lock.HeartbeatRate.Milliseconds(), result.Login.Expiry), ExpiryMs: result.Login.Expiry,
		MaxInFlight: uint32(cluster.Lock.MaxRequestsInFlight), Servers: e.serversForNodes(),
		Cluster: cluster.Name, Node: req.GetNode(), ClusterLeaseMs: cluster.Lock.ClusterLease.Milliseconds(),
		Watchdog: &gulmv1.KnownWatchdog{
			WatchdogMs: result.Login.Watchdog.Encode(), Use: gulmv1.WatchdogUse(login.WatchdogUse),
			Withdrawal: result.Login.Withdrawal, PinnedMs: e.pinnedWatchdog(req.GetNode()),
		},
		NoOrphans: login.WatchdogUse == member.WatchdogFeedIdle && e.hasNoOrphans(req.GetNode()),
		Position:  position, First: first,
	}, nil
}

// levelOf keeps jobs out of the log: a program may take a thousand locks a second, and its node daemon logs each run.
func levelOf(x *member.Session) slog.Level {
	if x.Program.Daemon != 0 && x.Job != member.JobWaitUnknown {
		return slog.LevelDebug
	}
	return slog.LevelInfo
}

// admitLogin returns the term that has checked a login, or why it must not be committed. The master also judges a machine that the
// configuration lacks: the entry that added it may be lost.
func (e *Edge) admitLogin(ctx context.Context, req *gulmv1.LoginRequest) (*master.Term, error) {
	if err := checkDaemonLogin(req); err != nil {
		return nil, err
	}
	rejected := e.checkLogin(ctx, req)
	ours := req.GetCluster() == e.cfg.Cluster().Name && speaksFor(ctx, req.GetNode())
	if rejected != nil && !ours {
		return nil, rejected
	}
	t, err := e.termForNodes()
	hasRun := len(req.GetMachine().GetPositions()) > 0 || req.GetMachine().GetUnknown() || req.GetTakesOver()
	switch {
	case hasRun && errors.Is(err, gulmerr.ErrNotMaster):
		return nil, err
	case err != nil:
		return nil, cmp.Or(rejected, err)
	}
	t.Arrivals.NoteCall(req.GetNode(), req.GetBootId())
	return t, cmp.Or(t.Doubt.CheckLogin(ctx, req), rejected)
}

// programsOf describes the programs of a node daemon.
func (e *Edge) programsOf(daemon uint64) (all []string) {
	e.cfg.Machine.View(func(s *state.State) {
		for _, number := range s.Members().Programs(daemon) {
			x, _ := s.Members().Session(number)
			all = append(all, fmt.Sprintf("%s[%d]", x.Process, x.Program.PID))
		}
	})
	return all
}

// setProgram adds the local program of a node daemon to its login, if it is one. The daemon proves
// that its session is its own. The program's locks are lost when the daemon has been silent for as long as
// the daemon was told, also if the configuration has changed.
func (e *Edge) setProgram(ctx context.Context, t *master.Term, req *gulmv1.LoginRequest, login *member.LoginRequest) error {
	p := req.GetProgram()
	if p == nil {
		return nil
	}
	var daemon member.Session
	var err error
	e.cfg.Machine.View(func(s *state.State) { daemon, err = e.session(ctx, s, p.GetDaemon(), p.GetDaemonLoginId()) })
	if err != nil {
		return confirmed(ctx, t, err)
	}
	login.Expiry = daemon.Expiry
	login.Program = member.Program{
		Daemon: p.GetDaemon(), PID: p.GetPid(), User: p.GetUser(), OnEnd: small[member.ProgramEnd](p.GetOnEnd()), Lockspaces: p.GetLockspaces(),
	}
	return nil
}

func (e *Edge) checkLogin(ctx context.Context, req *gulmv1.LoginRequest) error {
	if req.GetCluster() != e.cfg.Cluster().Name {
		return gulmerr.New(gulmerr.ErrWrongCluster, "this is cluster %q, not %q", e.cfg.Cluster().Name, clip(req.GetCluster()))
	}
	n, ok := e.cfg.Cluster().Node(req.GetNode())
	switch {
	case e.cfg.Cluster().IsUnfenced(req.GetNode()):
	case ok && len(n.Methods) == 0:
		return gulmerr.New(gulmerr.ErrBadConfig, "node %q has no fence methods in nodes.ccs: its locks would never be released if it failed",
			req.GetNode())
	case !ok:
		return e.unknownNode(req.GetNode())
	}
	if len(req.GetLoginId()) != len(member.LoginID{}) {
		return gulmerr.New(gulmerr.ErrInvalid, "login_id has %d bytes, want %d", len(req.GetLoginId()), len(member.LoginID{}))
	}
	return checkName(ctx, req.GetNode())
}

// checkNode returns ErrUnknownNode unless the configuration or the state has a node of this name. Only
// the master knows for certain, so other servers return nil.
func (e *Edge) checkNode(name string) error {
	_, known := e.cfg.Cluster().Node(name)
	if t := e.cfg.Master.Current(); !known && t != nil {
		e.cfg.Machine.View(func(s *state.State) {
			_, known = s.Members().Node(name)
			known = known || slices.Contains(t.Doubt.Ahead(s), name)
		})
		if !known {
			return e.unknownNode(name)
		}
	}
	return nil
}

// unknownNode returns ErrUnknownNode with the name that the caller probably meant.
func (e *Edge) unknownNode(name string) error {
	return gulmerr.New(gulmerr.ErrUnknownNode, "node %q is not in nodes.ccs of cluster %q%s", clip(name), e.cfg.Cluster().Name, e.cfg.Cluster().DidYouMean(name))
}

// clip shortens a caller's text for an error message.
func clip(s string) string {
	const limit = 64
	if len(s) > limit {
		return text.Clip(s, limit) + "..."
	}
	return s
}

// Logout ends a session. It is no error if the session has ended already.
func (e *Edge) Logout(ctx context.Context, req *gulmv1.LogoutRequest) (*gulmv1.LogoutReply, error) {
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	if err := e.returnNode(ctx, t, req.GetSession(), req.GetLoginId()); err != nil {
		return nil, err
	}
	found, gone, err := e.ownSession(ctx, req.GetSession(), req.GetLoginId())
	if err != nil {
		return nil, confirmed(ctx, t, err)
	}
	node, term := cmp.Or(found.Node, req.GetNode()), t.Number
	if !speaksFor(ctx, node) {
		term = 0 // no position for a machine that was not checked
	} else if err := t.Doubt.CheckLogout(ctx, node, req.GetMachine()); err != nil {
		return nil, err
	}
	if gone {
		if err := confirmed(ctx, t, nil); err != nil {
			return nil, err
		}
		return e.loggedOut(term, req)
	}

	logout := state.Logout{Session: found.Number, Shutdown: req.GetShutdown(), Ended: req.GetEnded()}
	logout.BarsLogin, logout.Run = req.GetLoginUnanswered(), e.runEnd(&found, req.GetFinished())
	logout.StaysArmed = req.GetStaysArmed() && e.pinnedWatchdog(found.Node) > 0 // there is no pin below the level of the field
	if req.GetHoldMs() > 0 {
		if err := t.AddHold(&logout, req.GetHoldMs()); err != nil {
			return nil, err
		}
	}
	// First, because a repeated logout does not find the session's node any more.
	if err := t.LogOutSilentServer(ctx, &found, req.GetShutdown()); err != nil {
		return nil, err
	}
	result, err := doUnpinned(ctx, t, found.Node, logout)
	if err != nil {
		return nil, err
	}
	if result.Reason == reason.InUse {
		return nil, gulmerr.New(gulmerr.ErrInUse, "node daemon of %s cannot log out while these applications are logged in: %s",
			found.Node, list(e.programsOf(found.Number)))
	}
	if result.Reason != reason.NoSession {
		if err := master.Refused(result.Reason, "logout of session %d", found.Number); err != nil {
			return nil, err
		}
	}
	e.log.Log(ctx, levelOf(&found), "node logged out", "server", e.cfg.Server, "node", found.Node, "incarnation", found.Incarnation, "session", found.Number)
	return e.loggedOut(term, req)
}

// loggedOut returns the reply for a session that has ended. term is the one in which its machine was checked, 0 for none.
func (e *Edge) loggedOut(term uint64, req *gulmv1.LogoutRequest) (reply *gulmv1.LogoutReply, err error) {
	reply = &gulmv1.LogoutReply{NoOrphans: e.hasNoOrphans(req.GetNode())}
	if term != 0 {
		reply.Position, err = e.position(term)
	}
	return reply, err
}

// ownSession returns the caller's session; gone is true if it does not exist.
func (e *Edge) ownSession(ctx context.Context, number uint64, loginID []byte) (found member.Session, gone bool, err error) {
	e.cfg.Machine.View(func(s *state.State) {
		if _, ok := s.Members().Session(number); !ok {
			gone = true
			return
		}
		found, err = e.session(ctx, s, number, loginID)
	})
	return found, gone, err
}

// Nodes lists all nodes of the configuration.
func (e *Edge) Nodes(_ context.Context, req *gulmv1.NodesRequest) (*gulmv1.NodesReply, error) {
	if node := req.GetFenceOf(); node != "" {
		return &gulmv1.NodesReply{FenceStops: e.cfg.Master.FenceStops(node)}, nil
	}
	if len(req.GetTokensOf()) > 0 {
		return &gulmv1.NodesReply{Tokens: e.tokensOf(req)}, nil
	}
	if len(req.GetLockspace()) > 0 {
		return e.model.Members(req), nil
	}
	if name := req.GetNode(); name != "" {
		n, _ := e.model.Node(name)
		if _, configured := e.cfg.Cluster().Node(name); configured || n.GetIncarnation() > 0 {
			return &gulmv1.NodesReply{Nodes: []*gulmv1.Node{n}}, nil
		}
	}
	return &gulmv1.NodesReply{Nodes: e.model.Nodes()}, nil
}

// Watch sends all nodes, then every one that changes.
func (e *Edge) Watch(_ *gulmv1.WatchRequest, stream grpc.ServerStreamingServer[gulmv1.WatchReply]) error {
	t, err := e.term()
	if err != nil {
		return err
	}
	var watcher *outbox.Watcher
	var index uint64
	e.cfg.Machine.View(func(s *state.State) { watcher, index = e.cfg.Hub.Watch(), s.Index() })
	defer e.cfg.Hub.Unwatch(watcher)
	if !t.Serves() {
		return e.notMaster()
	}

	nodes := e.model.Nodes()
	for i, n := range nodes {
		if err := stream.Send(&gulmv1.WatchReply{Node: n, Index: index, Listed: i == len(nodes)-1}); err != nil {
			return err
		}
	}

	for {
		select {
		case <-stream.Context().Done():
			return stream.Context().Err()
		case <-watcher.Wake():
		}
		changed, err := watcher.Take()
		if err != nil {
			return err
		}
		for _, name := range changed {
			n, index := e.model.Node(name)
			if err := stream.Send(&gulmv1.WatchReply{Node: n, Index: index}); err != nil {
				return err
			}
		}
	}
}
