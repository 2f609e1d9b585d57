package rpc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/transport"
)

// permissions has the roles that may make each call. Calls that are not listed are refused.
var permissions = map[string]identity.Role{
	gulmv1.LockService_Session_FullMethodName:           identity.Node,
	gulmv1.CoreService_Locate_FullMethodName:            identity.Any,
	gulmv1.CoreService_Login_FullMethodName:             identity.Node,
	gulmv1.CoreService_Logout_FullMethodName:            identity.Node,
	gulmv1.CoreService_ReportKill_FullMethodName:        identity.Node,
	gulmv1.CoreService_Nodes_FullMethodName:             identity.Any,
	gulmv1.CoreService_Watch_FullMethodName:             identity.Any,
	gulmv1.LeaderService_Watch_FullMethodName:           identity.Any,
	gulmv1.AdminService_Status_FullMethodName:           identity.Any,
	gulmv1.AdminService_Locks_FullMethodName:            identity.Any,
	gulmv1.AdminService_Journals_FullMethodName:         identity.Any,
	gulmv1.AdminService_Lockspaces_FullMethodName:       identity.Any,
	gulmv1.AdminService_Timeouts_FullMethodName:         identity.Any,
	gulmv1.AdminService_Shutdown_FullMethodName:         identity.Admin,
	gulmv1.AdminService_ForceExpire_FullMethodName:      identity.Admin,
	gulmv1.AdminService_AcknowledgeFence_FullMethodName: identity.Admin,
	gulmv1.AdminService_DropValues_FullMethodName:       identity.Admin,
	gulmv1.AdminService_EndHold_FullMethodName:          identity.Admin,
	gulmv1.AdminService_DrainNode_FullMethodName:        identity.Admin,
	gulmv1.AdminService_EndJob_FullMethodName:           identity.Admin,
	gulmv1.AdminService_Fences_FullMethodName:           identity.Any,
	gulmv1.AdminService_RehearseFence_FullMethodName:    identity.Admin,
	gulmv1.AdminService_RecordFence_FullMethodName:      identity.Admin,
	gulmv1.AdminService_PauseFencing_FullMethodName:     identity.Admin,
	gulmv1.AdminService_ResumeFencing_FullMethodName:    identity.Admin,
	gulmv1.AdminService_ReplaceServer_FullMethodName:    identity.Admin,
	gulmv1.AdminService_FoundCluster_FullMethodName:     identity.Admin,
	gulmv1.AdminService_Configuration_FullMethodName:    identity.Server | identity.Admin | identity.Observer,
	gulmv1.AdminService_Configure_FullMethodName:        identity.Admin,
	gulmv1.AdminService_SaveState_FullMethodName:        identity.Admin,
	gulmv1.AdminService_RecoverCluster_FullMethodName:   identity.Admin,
	gulmv1.AdminService_Upgrade_FullMethodName:          identity.Any,
	gulmv1.AdminService_HoldUpgrade_FullMethodName:      identity.Admin,
	gulmv1.AdminService_FinishUpgrade_FullMethodName:    identity.Admin,
	gulmv1.AdminService_Jobs_FullMethodName:             identity.Any,
	gulmv1.AdminService_Events_FullMethodName:           identity.Any,
	gulmv1.TunnelService_Tunnel_FullMethodName:          identity.Any,
	gulmv1.PeerService_Settings_FullMethodName:          identity.Server,
	gulmv1.PeerService_Enter_FullMethodName:             identity.Server,
	gulmv1.PeerService_Leave_FullMethodName:             identity.Server,
	gulmv1.PeerService_ReportFence_FullMethodName:       identity.Server,
	gulmv1.PeerService_ShareKey_FullMethodName:          identity.Server,
	gulmv1.PeerService_ShareRevocations_FullMethodName:  identity.Server,
	gulmv1.PeerService_RehearseOutlet_FullMethodName:    identity.Server,
	"/grpc.health.v1.Health/Check":                      identity.Any,
	"/grpc.health.v1.Health/Watch":                      identity.Any,
	"/grpc.health.v1.Health/List":                       identity.Any,
	reflectionV1:                                        identity.Any,
	reflectionV1Alpha:                                   identity.Any,
}

// Reflection is registered in development mode only.
const (
	reflectionV1      = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
	reflectionV1Alpha = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo"
)

type identityKey struct{}

// caller returns the identity that the interceptor has established.
func caller(ctx context.Context) identity.ID {
	id, _ := ctx.Value(identityKey{}).(identity.ID)
	return id
}

// callerAddress returns the address that a call comes from, without the port; "" if unknown.
func callerAddress(ctx context.Context) string {
	if o, forwarded := ctx.Value(originKey{}).(transport.Origin); forwarded {
		return o.Address
	}
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return ""
	}
	if host, _, err := net.SplitHostPort(p.Addr.String()); err == nil {
		return host
	}
	return p.Addr.String()
}

// authorize identifies the caller and checks the permission for a call. It returns a
// context with the identity.
func (e *Edge) authorize(ctx context.Context, method string) (context.Context, error) {
	if err := e.awaitRevocations(ctx, method); err != nil {
		return nil, err
	}
	id := identity.ID{Role: identity.Any}
	if e.cfg.Credentials != nil {
		var err error
		if id, err = e.certificate(ctx); err != nil {
			e.countRefusal("certificate")
			if e.certificates.logsRefusal(err.Error()) {
				e.log.Warn("call refused", "audit", true, "call", method, "address", callerAddress(ctx), "err", err)
			}
			return nil, gulmerr.ToStatus(gulmerr.New(gulmerr.ErrPermission, "%v", err))
		}
	}
	ctx, id, err := e.originalCaller(ctx, method, id)
	if err != nil {
		e.countRefusal("role")
		e.log.Warn("call refused", "audit", true, "call", method, "caller", id.String(), "address", callerAddress(ctx), "err", err)
		return nil, gulmerr.ToStatus(err)
	}
	if permissions[method]&id.Role == 0 || beyondLeases[method] && e.leasesOnly(id) {
		e.countRefusal("role")
		e.log.Warn("call refused", "audit", true, "call", method, "caller", id.String(), "address", callerAddress(ctx))
		return nil, gulmerr.ToStatus(gulmerr.New(gulmerr.ErrPermission, "permission denied: the certificate %s/%s does not allow the operation %s",
			id.Role, id.Name, path.Base(method)))
	}
	return context.WithValue(ctx, identityKey{}, id), nil
}

// certificate returns whose certificate a call comes with, unless it is revoked.
func (e *Edge) certificate(ctx context.Context) (identity.ID, error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return identity.ID{}, fmt.Errorf("caller is unknown")
	}
	id, err := e.identify(p.AuthInfo)
	if err == nil {
		e.certificates.note(id, p.AuthInfo.(credentials.TLSInfo).State.PeerCertificates[0])
	}
	return id, err
}

// identify reads the certificate of a connection.
func (e *Edge) identify(info credentials.AuthInfo) (identity.ID, error) {
	t, ok := info.(credentials.TLSInfo)
	if !ok {
		return identity.ID{}, fmt.Errorf("connection is not encrypted")
	}
	return e.cfg.Credentials().Identify(t.State)
}

// checkName returns ErrPermission if a caller without the admin role uses a name other than
// its own.
func checkName(ctx context.Context, name string) error {
	if id := caller(ctx); id.Name != "" && id.Role != identity.Admin && id.Name != name {
		return gulmerr.New(gulmerr.ErrPermission, "certificate of %q is not valid for %q", id.Name, name)
	}
	return nil
}

func (e *Edge) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	ctx, err := e.authorize(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	master, err := e.masterToForward(ctx, info.FullMethod)
	switch {
	case err != nil:
		return nil, err
	case master != "":
		return e.forwardCall(ctx, master, info.FullMethod, req)
	}
	reply, err := handler(ctx, req)
	e.auditCall(ctx, info.FullMethod, req, err)
	if m, ok := reply.(proto.Message); ok && err == nil {
		transport.RepairTexts(m)
	}
	return reply, e.status(info.FullMethod, err)
}

func (e *Edge) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	ctx, err := e.authorize(ss.Context(), info.FullMethod)
	if err != nil {
		return err
	}
	if path.Base(info.FullMethod) == "Watch" { // of the nodes, of a leader, or of the health service
		end, err := e.limiter.Watch(watcherName(ctx))
		if err != nil {
			return gulmerr.ToStatus(err)
		}
		defer end()
	}
	ctx, leave := e.certificates.follow(ctx)
	defer leave()
	master, err := e.masterToForward(ctx, info.FullMethod)
	switch {
	case err != nil:
		return err
	case master != "":
		return e.status(info.FullMethod, e.forwardStream(ctx, master, info.FullMethod, ss))
	}
	repairs := info.FullMethod != gulmv1.LockService_Session_FullMethodName // its texts come from the state
	err = handler(srv, &authorized{ss, ctx, repairs})
	e.auditCall(ctx, info.FullMethod, nil, err)
	if cause := context.Cause(ctx); errors.Is(cause, gulmerr.ErrPermission) {
		err = cause
	}
	return e.status(info.FullMethod, err)
}

// watcherName returns whom a watch counts for, also if a standby has forwarded it. Without certificates that is the address.
func watcherName(ctx context.Context) string {
	if id := caller(ctx); id.Name != "" {
		return id.String()
	}
	return callerAddress(ctx)
}

// authorized is a stream whose context has the caller's identity.
type authorized struct {
	grpc.ServerStream
	ctx context.Context
	// repairs: texts that are not UTF-8 are repaired before they are sent.
	repairs bool
}

// SendMsg sends one message.
func (a *authorized) SendMsg(m any) error {
	if message, ok := m.(proto.Message); ok && a.repairs {
		transport.RepairTexts(message)
	}
	return a.ServerStream.SendMsg(m)
}

// Context returns the stream's context with the caller's identity.
func (a *authorized) Context() context.Context { return a.ctx }
