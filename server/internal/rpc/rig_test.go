package rpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// rig is the Edge of a single lock server, lk1. lk2 is a node like n1 and n2, and web has no fence device.
type rig struct {
	*Edge
	serving *master.Term
	t       *testing.T
	ca      *identity.Authority

	mu  sync.Mutex
	own *identity.Credentials
}

// noPeers is the Raft port of a single server.
type noPeers struct{ net.Listener }

func (noPeers) Dial(string, time.Duration) (net.Conn, error) { return nil, net.ErrClosed }

// withRig runs a test in a synctest bubble, once the server is master.
func withRig(t *testing.T, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t}
		nodes := `unfenced = ["web"]`
		for i, name := range []string{"lk1", "lk2", "n1", "n2"} {
			nodes += fmt.Sprintf(` %s { ip_interfaces { eth0 = "127.0.1.%d" } fence { hand { operator {} } } }`, name, i+1)
		}
		config, err := ccs.Parse(ccs.Source{
			Cluster: []byte(`cluster { name = "safe" lock_gulm { servers = ["lk1"] } }`),
			Nodes:   []byte("nodes { " + nodes + " }"), Fence: []byte(`fence_devices { operator { agent = "fence_manual" } }`),
		})
		r.must(err)
		r.ca, err = identity.NewAuthority("safe", time.Hour)
		r.must(err)
		r.reload()

		hub, cluster := outbox.NewHub(0), func() *ccs.Config { return config }
		m := machine.New(hub.Deliver)
		log, err := replica.Open(replica.Config{
			Cluster: "safe", Server: "lk1", Servers: []replica.Peer{{Name: "lk1", RaftAddr: "127.0.1.1:40041"}}, Level: m.Level,
			Memory: replica.NewMemory(), Stream: noPeers{bufconn.Listen(1)}, Digest: m.Digest, Fatal: func(err error) { t.Error(err) },
		}, m)
		r.must(err)
		defer func() { r.must(log.Close(t.Context())) }()
		lead := master.New(master.Config{
			Server: "lk1", Cluster: cluster, FollowConfiguration: func(context.Context) {}, Replica: log, Machine: m, Hub: hub,
			Fencer: &fence.Runner{}, BootID: "boot",
		})
		r.Edge = New(Config{
			Server: "lk1", Cluster: cluster, Replica: log, Machine: m, Hub: hub, Master: lead, Credentials: r.credentials, Reflection: true,
			Configured: func() (uint64, []string) { return 0, nil }, ShareKey: func(string, []byte) ([]byte, error) { return nil, nil },
		})
		defer r.Close()

		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { lead.Run(ctx) })
		for start := time.Now(); !lead.Serving(); time.Sleep(100 * time.Millisecond) {
			if time.Since(start) > time.Minute {
				t.Fatal("no master")
			}
		}
		r.serving = lead.Current()
		synctest.Wait()
		test(t, r)
	})
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// wantErr checks the result of a call; a nil want means success.
func (r *rig) wantErr(what string, err, want error) {
	r.t.Helper()
	if !errors.Is(err, want) && !errors.Is(gulmerr.FromStatus(err), want) {
		r.t.Errorf("%s: %v, want %v", what, err, want)
	}
}

// issue returns credentials for a name such as node/n1.
func (r *rig) issue(name string) *identity.Credentials {
	r.t.Helper()
	id, err := identity.Parse("safe", name)
	r.must(err)
	key, err := identity.NewKey()
	r.must(err)
	cert, err := r.ca.Issue(id, key.Public(), time.Hour)
	r.must(err)
	cas, err := identity.ParseAuthorities(r.ca.CAFile())
	r.must(err)
	return &identity.Credentials{ID: id, Authorities: cas, Pair: &tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}}
}

// reload gives the server the current revocation list.
func (r *rig) reload() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.own = r.issue("server/lk1")
}

func (r *rig) credentials() *identity.Credentials {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.own
}

// connected returns the context of a call after the TLS handshake.
func (r *rig) connected(c *identity.Credentials) context.Context {
	info := credentials.TLSInfo{State: tls.ConnectionState{PeerCertificates: []*x509.Certificate{c.Pair.Leaf}}}
	return peer.NewContext(r.t.Context(), &peer.Peer{Addr: &net.TCPAddr{}, AuthInfo: info})
}

// as returns the context that a handler gets for a caller.
func (r *rig) as(name string) context.Context {
	r.t.Helper()
	ctx, err := r.authorize(r.connected(r.issue(name)), gulmv1.CoreService_Locate_FullMethodName)
	r.must(err)
	return ctx
}

func (r *rig) commit(c state.Command) state.Result {
	r.t.Helper()
	result, err := r.serving.Do(r.t.Context(), c)
	r.must(errors.Join(err, master.Refused(result.Reason, "%T", c)))
	return result
}

// snapshot returns a copy of the state.
func (r *rig) snapshot() *state.State { return r.cfg.Machine.Clone() }

func loginOf(node string, id byte) *gulmv1.LoginRequest {
	return &gulmv1.LoginRequest{Cluster: "safe", Node: node, BootId: "boot", LoginId: bytes.Repeat([]byte{id}, 16)}
}

// programOf returns the login of an application behind a node daemon. Its locks outlast it.
func programOf(daemon *gulmv1.Attach) *gulmv1.LoginRequest {
	req := loginOf(daemon.GetNode(), 99)
	req.Program = &gulmv1.Program{Daemon: daemon.GetSession(), DaemonLoginId: daemon.GetLoginId(), OnEnd: gulmv1.ProgramEnd(member.KeepLocks)}
	return req
}

// login logs in with the node's own certificate, and returns what attaches the session.
func (r *rig) login(req *gulmv1.LoginRequest) *gulmv1.Attach {
	r.t.Helper()
	reply, err := r.Login(r.as("node/"+req.GetNode()), req)
	r.must(err)
	return &gulmv1.Attach{Session: reply.GetSession(), LoginId: req.GetLoginId(), Node: req.GetNode()}
}

// hold joins lockspace 1, and requests x in EX as lock 1.
func (r *rig) hold(a *gulmv1.Attach) {
	r.ask(a, state.Request{Op: state.OpJoin, Name: []byte("fs")})
	r.ask(a, state.Request{Op: state.OpLock, Lock: 1, Lockspace: 1, Name: []byte("x"), Mode: lock.EX, WaitOptions: lock.WaitOptions{Owner: 1}})
}

// ask commits the next request of a session, which must not be rejected.
func (r *rig) ask(a *gulmv1.Attach, req state.Request) {
	r.t.Helper()
	req.Seq = r.snapshot().Applied(a.GetSession()) + 1
	result := r.commit(&state.Batch{Groups: []state.Group{{Session: a.GetSession(), Requests: []state.Request{req}}}})
	r.must(master.Refused(result.Replies[0].Reason, "%+v", req))
}

// script is the stream of a client that sends some messages, and closes it once the server is idle.
type script[Reply any] struct {
	grpc.ServerStream
	ctx  context.Context
	in   []*gulmv1.SessionRequest
	sent []*Reply
}

func (s *script[Reply]) Context() context.Context { return s.ctx }

func (s *script[Reply]) Send(m *Reply) error {
	s.sent = append(s.sent, m)
	return nil
}

func (s *script[Reply]) Recv() (*gulmv1.SessionRequest, error) {
	if len(s.in) == 0 {
		time.Sleep(time.Millisecond)
		return nil, io.EOF
	}
	m := s.in[0]
	s.in = s.in[1:]
	return m, nil
}

// talk attaches a session with a node's certificate, sends more messages, and returns what the server has sent.
func (r *rig) talk(node string, a *gulmv1.Attach, more ...*gulmv1.SessionRequest) ([]*gulmv1.SessionReply, error) {
	s := &script[gulmv1.SessionReply]{ctx: r.as("node/" + node), in: append([]*gulmv1.SessionRequest{{Attach: a}}, more...)}
	err := r.Session(s)
	return s.sent, err
}
