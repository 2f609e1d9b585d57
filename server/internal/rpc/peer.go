package rpc

import (
	"context"
	"strings"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// Settings returns the settings that must be equal on all servers.
func (e *Edge) Settings(context.Context, *gulmv1.SettingsRequest) (*gulmv1.SettingsReply, error) {
	reply := &gulmv1.SettingsReply{Server: e.cfg.Server, Digest: e.cfg.Cluster().Digest()}
	for _, s := range e.cfg.Cluster().Settings() {
		reply.Settings = append(reply.Settings, &gulmv1.Setting{Key: s.Key, Value: s.Value})
	}
	return reply, nil
}

// SettingsFromWire returns a peer's settings.
func SettingsFromWire(reply *gulmv1.SettingsReply) []ccs.Setting {
	var out []ccs.Setting
	for _, s := range reply.GetSettings() {
		out = append(out, ccs.Setting{Key: s.GetKey(), Value: s.GetValue()})
	}
	return out
}

// Enter logs a server in like a node when it has started.
func (e *Edge) Enter(ctx context.Context, req *gulmv1.EnterRequest) (*gulmv1.EnterReply, error) {
	if err := e.checkMember(ctx, req.GetServer()); err != nil {
		return nil, err
	}

	t, err := e.term()
	if err != nil {
		return nil, err
	}
	t.Arrivals.NoteCall(req.GetServer(), req.GetBootId())
	earlier := e.nodeState(req.GetServer())
	entered := state.ServerEntered{
		Server: req.GetServer(), BootID: req.GetBootId(), Replaces: req.GetReplaces(), Hardware: req.GetHardware(),
		MayPredateFence: e.mayPredateFence(req.GetServer(), req.GetReplaces()),
	}
	if req.GetContainer() {
		entered.Flags |= member.Container
	}
	result, err := t.Do(ctx, t.Entering(entered, callerAddress(ctx)))
	if err != nil {
		return nil, err
	}
	if result.Login.Number != 0 || result.Reason != reason.None {
		e.reportReboot(req.GetServer(), earlier, result)
	}
	if result.Reason != reason.None {
		return nil, e.refuseLogin(t, req.GetServer(), result.Reason)
	}

	if result.Login.Number != 0 {
		t.Alive(req.GetServer(), result.Login.Number, 0)
		if err := t.NoteKind(ctx, req.GetServer(), req.GetHardware()); err != nil {
			return nil, err
		}
	}
	e.log.Info("server entered", "server", e.cfg.Server, "peer", req.GetServer(), "incarnation", result.Login.Incarnation)
	reply := &gulmv1.EnterReply{}
	e.cfg.Machine.View(func(s *state.State) { reply.Index = s.Index() })
	return reply, nil
}

// Leave logs a server out, unless the cluster would lose its quorum.
func (e *Edge) Leave(ctx context.Context, req *gulmv1.LeaveRequest) (*gulmv1.LeaveReply, error) {
	if err := e.checkMember(ctx, req.GetServer()); err != nil {
		return nil, err
	}
	if err := e.LetGo(ctx, req.GetServer(), req.GetForce()); err != nil {
		return nil, err
	}
	return &gulmv1.LeaveReply{}, nil
}

// isMember reports whether a server is configured, or waits for its removal. Then it still votes, and nodes may use it.
func (e *Edge) isMember(name string) (is bool) {
	if e.cfg.Cluster().IsServer(name) {
		return true
	}
	e.cfg.Machine.View(func(s *state.State) { is = s.Disks().Has(name) })
	return is
}

// checkMember is checkServer, but also accepts a server that waits for its removal.
func (e *Edge) checkMember(ctx context.Context, name string) error {
	if e.isMember(name) {
		return checkName(ctx, name)
	}
	return e.checkServer(ctx, name)
}

func (e *Edge) checkServer(ctx context.Context, name string) error {
	if !e.cfg.Cluster().IsServer(name) {
		return gulmerr.New(gulmerr.ErrUnknownNode, "%q is not a lock server of cluster %q", clip(name), e.cfg.Cluster().Name)
	}
	return checkName(ctx, name)
}

// LetGo commits, on the master, that a server has logged out. Errors: ErrLastQuorum if
// nodes are logged in that would be left without quorum, unless force is set; ErrNotMaster
// and the other errors of Do.
func (e *Edge) LetGo(ctx context.Context, server string, force bool) error {
	t, err := e.term()
	if err != nil {
		return err
	}
	err = t.LogOutServer(ctx, server, func(catchingUp []string) error {
		err := e.nodesInTheWay(server)
		if err != nil && len(catchingUp) > 0 {
			err = waitForOthers(server, catchingUp)
		}
		if err != nil && force {
			e.log.Warn("server logs out by force", "server", e.cfg.Server, "peer", server, "operator", caller(ctx).Name, "reason", err.Error())
			return nil
		}
		return err
	})
	if err == nil {
		e.log.Info("server logged out", "server", e.cfg.Server, "peer", server)
	}
	return err
}

// waitForOthers returns the error for a server that the others need until some of them have caught up.
func waitForOthers(server string, catchingUp []string) error {
	names := strings.Join(catchingUp, ", ")
	err := gulmerr.New(gulmerr.ErrLastQuorum, "without %s the lock servers have no quorum until %s has caught up", server, names)
	err.Meta = map[string]string{gulmerr.MetaCatchingUp: names}
	return err
}
