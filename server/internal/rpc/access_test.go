package rpc

import (
	"context"
	"errors"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/test/bufconn"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// mayCall has the certificates that each method accepts. It is independent of the table permissions.
var mayCall = map[string]string{
	"LockService/Session":                   "node/n1 node/web node/removed",
	"CoreService/Locate":                    everyone,
	"CoreService/Login":                     "node/n1 node/web node/removed",
	"CoreService/Logout":                    "node/n1 node/web node/removed",
	"CoreService/ReportKill":                "node/n1 node/web node/removed",
	"CoreService/Nodes":                     everyone,
	"CoreService/Watch":                     everyone,
	"LeaderService/Watch":                   everyone,
	"AdminService/Status":                   everyone,
	"AdminService/Locks":                    everyone,
	"AdminService/Journals":                 "node/n1 server/lk1 admin/alice observer/bob",
	"AdminService/Lockspaces":               everyone,
	"AdminService/Timeouts":                 everyone,
	"AdminService/Shutdown":                 "admin/alice",
	"AdminService/ForceExpire":              "admin/alice",
	"AdminService/DropValues":               "admin/alice",
	"AdminService/DrainNode":                "admin/alice",
	"AdminService/EndJob":                   "admin/alice",
	"AdminService/EndHold":                  "admin/alice",
	"AdminService/AcknowledgeFence":         "admin/alice",
	"AdminService/Fences":                   "node/n1 server/lk1 admin/alice observer/bob",
	"AdminService/RehearseFence":            "admin/alice",
	"AdminService/RecordFence":              "admin/alice",
	"AdminService/PauseFencing":             "admin/alice",
	"AdminService/ResumeFencing":            "admin/alice",
	"AdminService/ReplaceServer":            "admin/alice",
	"AdminService/FoundCluster":             "admin/alice",
	"AdminService/Configuration":            "server/lk1 admin/alice observer/bob",
	"AdminService/Configure":                "admin/alice",
	"AdminService/SaveState":                "admin/alice",
	"AdminService/RecoverCluster":           "admin/alice",
	"AdminService/Upgrade":                  "node/n1 server/lk1 admin/alice observer/bob",
	"AdminService/HoldUpgrade":              "admin/alice",
	"AdminService/FinishUpgrade":            "admin/alice",
	"AdminService/Jobs":                     "node/n1 server/lk1 admin/alice observer/bob",
	"AdminService/Events":                   "node/n1 server/lk1 admin/alice observer/bob",
	"TunnelService/Tunnel":                  everyone,
	"PeerService/Settings":                  "server/lk1",
	"PeerService/Enter":                     "server/lk1 server/removed", // its handler rejects the latter
	"PeerService/Leave":                     "server/lk1 server/removed", // its handler rejects the latter
	"PeerService/RehearseOutlet":            "server/lk1 server/removed", // its handler rejects the latter
	"PeerService/ReportFence":               "server/lk1 server/removed", // its handler rejects the latter
	"PeerService/ShareKey":                  "server/lk1 server/removed", // its handler rejects the latter
	"PeerService/ShareRevocations":          "server/lk1 server/removed", // its handler rejects the latter
	"Health/Check":                          everyone,
	"Health/Watch":                          everyone,
	"Health/List":                           everyone,
	"ServerReflection/ServerReflectionInfo": everyone,
}

const everyone = "node/n1 node/web node/removed server/lk1 server/removed admin/alice observer/bob"

// methods returns the key in mayCall of each registered method, by its full name.
func (r *rig) methods() map[string]string {
	all := map[string]string{}
	for service, info := range r.server.GetServiceInfo() {
		for _, m := range info.Methods {
			all["/"+service+"/"+m.Name] = service[strings.LastIndex(service, ".")+1:] + "/" + m.Name
		}
	}
	return all
}

// wantCaller checks as whom a call reaches its handler through both interceptors, or that it is rejected.
func (r *rig) wantCaller(ctx context.Context, method, name string, allowed bool) {
	r.t.Helper()
	var got []string
	_, callErr := r.unary(ctx, nil, &grpc.UnaryServerInfo{FullMethod: method}, func(ctx context.Context, _ any) (any, error) {
		got = append(got, caller(ctx).String())
		return "reply", nil
	})
	streamErr := r.stream(nil, &script[any]{ctx: ctx}, &grpc.StreamServerInfo{FullMethod: method}, func(_ any, s grpc.ServerStream) error {
		got = append(got, caller(s.Context()).String())
		return nil
	})
	want, wantErr := []string{name, name}, error(nil)
	if !allowed {
		want, wantErr = nil, gulmerr.ErrPermission
	}
	r.wantErr(method+" as "+name, callErr, wantErr)
	r.wantErr(method+" as "+name, streamErr, wantErr)
	if !slices.Equal(got, want) {
		r.t.Errorf("%s as %s: handled as %q, want %q", method, name, got, want)
	}
}

func TestAccess_EveryMethodAndRole(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		for name := range strings.FieldsSeq(everyone) {
			revoked := r.issue(name)
			r.must(r.ca.Revoke(revoked.Pair.Leaf))
			r.reload()
			valid := r.connected(r.issue(name))
			for method, key := range r.methods() {
				if mayCall[key] == "" {
					t.Fatalf("%s has no row in mayCall", method)
				}
				r.wantCaller(valid, method, name, strings.Contains(mayCall[key], name))
				r.wantCaller(r.connected(revoked), method, "revoked "+name, false)
				r.wantCaller(t.Context(), method, "no peer", false)
				r.wantCaller(peer.NewContext(t.Context(), &peer.Peer{}), method, "plain text", false)
			}
			r.wantCaller(valid, "/gulm.v1.AdminService/Unlisted", name, false)
		}
	})
}

// followCall is forwarded for every role.
const followCall = "LeaderService/Watch"

// nodeCalls may be forwarded.
var nodeCalls = []string{"LockService/Session", "CoreService/Login", "CoreService/Logout", "CoreService/ReportKill", "CoreService/Nodes", "CoreService/Watch", followCall}

func TestAccess_OnlyServersSpeakForNodes(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		for _, c := range []struct {
			certificate, server, caller string
			allowed, twice              bool
		}{
			{"server/lk1", "lk1", "node/n1", true, false},
			{"server/lk1", "lk1", "node/n1", false, true},
			{"server/lk1", "lk1", "admin/alice", true, false},
			{"server/lk1", "lk1", "observer/bob", true, false},
			{"server/lk1", "lk1", "server/removed", true, false},
			{"observer/lk1", "lk1", "admin/alice", false, false},
			{"server/lk1", "lk1", "node/", false, false},
			{"server/lk1", "lk1", "", false, false},
			{"server/lk2", "lk1", "node/n1", false, false},
			{"server/lk2", "lk2", "node/n1", false, false},
			{"node/lk1", "lk1", "node/n1", false, false},
			{"admin/lk1", "lk1", "node/n1", false, false},
		} {
			ctx := transport.Origin{Server: c.server, Caller: c.caller}.Add(r.connected(r.issue(c.certificate)))
			md, _ := metadata.FromOutgoingContext(ctx)
			if c.twice {
				md = metadata.Join(md, md)
			}
			for method, key := range r.methods() {
				forwarded := key == followCall || strings.HasPrefix(c.caller, "node/") && slices.Contains(nodeCalls, key)
				r.wantCaller(metadata.NewIncomingContext(ctx, md), method, c.caller, c.allowed && forwarded)
			}
		}
	})
}

func TestAccess_StandbyForwardsNodeCallsOnce(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		if got := r.origin(r.as("node/n1")); got.Server != "lk1" || got.Caller != "node/n1" {
			t.Errorf("a call of n1 is forwarded as %+v", got)
		}
		standby := &Edge{cfg: r.cfg}
		standby.cfg.Master = master.New(master.Config{Replica: r.cfg.Replica, Cluster: r.cfg.Cluster})
		for name, ctx := range map[string]context.Context{
			"node": r.as("node/n1"), "admin": r.as("admin/alice"), "observer": r.as("observer/bob"),
			"forwarded": context.WithValue(r.as("node/n1"), originKey{}, transport.Origin{Server: "lk1"}),
		} {
			ctx, cancel := context.WithCancel(metadata.NewIncomingContext(ctx, metadata.Pairs("gulm-forward", "master")))
			cancel() // no wait for an election
			for method, key := range r.methods() {
				_, err := standby.masterToForward(ctx, method)
				if forwards := errors.Is(err, errNoMaster); forwards != (name == "node" && slices.Contains(nodeCalls, key) || name != "forwarded" && key == followCall) {
					t.Errorf("%s of %s needs the master: %v", method, name, forwards)
				}
			}
		}
	})
}

// Each call between servers that names its sender needs that server's certificate.
func TestAccess_ServersSpeakForThemselves(t *testing.T) {
	for _, method := range gulmv1.PeerService_ServiceDesc.Methods {
		if method.MethodName == "Settings" {
			continue
		}
		withRig(t, func(t *testing.T, r *rig) {
			call := func(certificate, name string) error {
				_, err := method.Handler(r.Edge, r.as(certificate), func(req any) error {
					reflect.ValueOf(req).Elem().FieldByName("Server").SetString(name)
					return nil
				}, nil)
				return err
			}
			r.wantErr(method.MethodName+" for another server", call("server/lk2", "lk1"), gulmerr.ErrPermission)
			r.wantErr(method.MethodName+" of a former server", call("server/lk2", "lk2"), gulmerr.ErrUnknownNode)
			if err := call("server/lk1", "lk1"); errors.Is(err, gulmerr.ErrPermission) || errors.Is(err, gulmerr.ErrUnknownNode) {
				t.Errorf("%s for itself: %v", method.MethodName, err)
			}
		})
	}
}

func TestAccess_SessionNeedsCertificateAndLoginID(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		own, serverID := r.login(loginOf("n1", 1)), member.ServerLogin()
		ofServer := r.commit(state.ServerEntered{Server: "lk1", BootID: "boot"}).Login.Number
		for name, a := range map[string]*gulmv1.Attach{
			"other node":    {Node: "n2", Session: own.GetSession(), LoginId: own.GetLoginId()},
			"other process": {Node: "n1", Session: own.GetSession(), LoginId: make([]byte, 16)},
			"no login ID":   {Node: "n1", Session: own.GetSession()},
			"lock server":   {Node: "lk1", Session: ofServer, LoginId: serverID[:]},
		} {
			ctx := r.as("node/" + a.GetNode())
			_, err := r.Login(ctx, programOf(a))
			r.wantErr("application login, "+name, err, gulmerr.ErrPermission)
			_, err = r.talk(a.GetNode(), a)
			r.wantErr("attach, "+name, err, gulmerr.ErrPermission)
			_, err = r.Logout(ctx, &gulmv1.LogoutRequest{Session: a.GetSession(), LoginId: a.GetLoginId()})
			r.wantErr("logout, "+name, err, gulmerr.ErrPermission)
			_, err = r.ReportKill(ctx, &gulmv1.ReportKillRequest{Session: a.GetSession(), LoginId: a.GetLoginId()})
			r.wantErr("report of a killed job, "+name, err, gulmerr.ErrPermission)
		}
		r.login(programOf(own))
		own.Node = "n2"
		if _, err := r.talk("n1", own); err != nil || own.GetNode() != "n1" {
			t.Errorf("the heartbeats of n1 count for %s: %v", own.GetNode(), err)
		}
	})
}

func TestAccess_OperatorIsNamedByCertificate(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		_, err := r.PauseFencing(r.as("admin/alice"), &gulmv1.PauseFencingRequest{Operator: "bob", Reason: "test"})
		if got := r.snapshot().Breaker().Operator; err != nil || got != "alice" {
			t.Errorf("paused by %q: %v", got, err)
		}
	})
}

func TestAccess_UnfencedNodeSeesOnlyLeases(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		for i, a := range []*gulmv1.Attach{r.login(loginOf("n1", 1)), r.login(loginOf("n2", 1))} {
			r.ask(a, state.Request{Op: state.OpJoin, Name: []byte("fs")})
			r.ask(a, state.Request{Op: state.OpRangeLock, Lock: 2, Lockspace: 1, Name: []byte{byte(i)}, Mode: lock.EX})
			r.ask(a, state.Request{Op: state.OpLock, Lock: 1, Lockspace: 1, Name: []byte("x"), Mode: lock.PR})
		}
		for _, node := range []string{"n1", "n2"} { // a conversion deadlock
			r.ask(r.login(loginOf(node, 1)), state.Request{Op: state.OpConvert, Lock: 1, Mode: lock.EX, Flags: lock.NoDlckWt})
		}
		for name, want := range map[string][4]int{"node/n1": {1, 1, 2, 1}, "node/web": {}, "node/removed": {}} {
			spaces, err := r.Lockspaces(r.as(name), &gulmv1.LockspacesRequest{})
			s := &script[gulmv1.LocksReply]{ctx: r.as(name)}
			r.must(errors.Join(err, r.Locks(&gulmv1.LocksRequest{}, s)))
			list := s.sent[0]
			if got := [4]int{len(spaces.GetLockspaces()), len(list.GetResources()), len(list.GetRangeFiles()), len(list.GetDeadlocks())}; got != want {
				t.Errorf("%s sees %v lockspaces, resources, files and deadlocks, want %v", name, got, want)
			}
		}
	})
}

func TestAccess_RevocationEndsStreams(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		port := bufconn.Listen(1 << 16)
		go func() { _ = r.Serve(port) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		node := r.issue("node/n1")
		conn, err := grpc.NewClient("passthrough:///lk1",
			grpc.WithTransportCredentials(credentials.NewTLS(identity.Dialing(func() *identity.Credentials { return node }, nil))),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return port.DialContext(ctx) }))
		r.must(err)
		defer func() { _ = conn.Close() }()
		watch, err := gulmv1.NewCoreServiceClient(conn).Watch(ctx, &gulmv1.WatchRequest{})
		r.must(err)
		_, err = gulmv1.NewLockServiceClient(conn).Session(ctx) // its handler blocks in Recv, which no context ends
		r.must(err)
		check := func(when string, want int) {
			synctest.Wait()
			r.CheckCertificates()
			if got := r.Connections(); got != want {
				t.Errorf("%s: %d connections, want %d", when, got, want)
			}
		}
		check("valid", 1)
		check("still valid", 1)

		r.must(r.ca.Revoke(node.Pair.Leaf))
		r.reload()
		check("revoked", 1)
		for err == nil {
			_, err = watch.Recv()
		}
		r.wantErr("watch", err, gulmerr.ErrPermission)
		check("a stream has not ended", 0)
	})
}
