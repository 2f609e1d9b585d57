package client_test

import (
	"context"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server"
	"lock_gulmd/server/servertest"
)

// TestMain runs the examples on a machine with a node daemon, so that they are what users write.
func TestMain(m *testing.M) {
	flag.Parse()
	proctest.TuneForSimulation()
	if !selectsExample(flag.Lookup("test.run").Value.String()) {
		os.Exit(m.Run())
	}
	stop, err := startMachine()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	stop()
	os.Exit(code)
}

// selectsExample reports whether a pattern of -run may match an example. Package testing does not tell their names, so they come from
// the source.
func selectsExample(pattern string) bool {
	files, _ := filepath.Glob("*_test.go")
	selected, err := regexp.Compile(regexp.MustCompile(`/[^|]*`).ReplaceAllString(pattern, "")) // without subtests
	if err != nil || len(files) == 0 {
		return true
	}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			return true
		}
		for _, rest := range strings.Split(string(source), "\nfunc Example")[1:] {
			if name, _, _ := strings.Cut(rest, "("); selected.MatchString("Example" + name) {
				return true
			}
		}
	}
	return false
}

func TestSelectsExample(t *testing.T) {
	for pattern, want := range map[string]bool{"": true, ".": true, "Lead": true, "TestA/b|WithWait": true, "TestLead": false, "^TestA$/Lead": false} {
		if got := selectsExample(pattern); got != want {
			t.Errorf("-run %q selects an example: %v", pattern, got)
		}
	}
}

// alone is the raft port of the only lock server.
type alone struct{ net.Listener }

// Dial implements replica.StreamLayer.
func (alone) Dial(address string, _ time.Duration) (net.Conn, error) {
	return nil, fmt.Errorf("no server at %s", address)
}

// startMachine starts a lock server and a small node daemon: it vouches for all programs, and ends no
// session by itself.
func startMachine() (stop func(), err error) {
	dir, err := os.MkdirTemp("", "gulm-")
	if err != nil {
		return nil, err
	}
	config, err := ccs.Parse(ccs.Source{
		Cluster: []byte(`cluster { name = "farm7" lock_gulm { servers = ["lk1"] heartbeat_rate = 1.0 } }`),
		Nodes: []byte(`nodes {
			lk1 { ip_interfaces { lo = "127.0.0.81" } fence { power { pdu { port = 1 } } } }
			web1 { ip_interfaces { lo = "127.0.0.82" } fence { power { pdu { port = 2 } } } }
		}`),
		Fence: []byte(`fence_devices { pdu { agent = "fence_apc" } }`),
	})
	core, coreErr := net.Listen("tcp", "127.0.0.81:0")
	raft, raftErr := net.Listen("tcp", "127.0.0.81:0")
	socket, socketErr := net.Listen("unix", filepath.Join(dir, "node.sock"))
	if err := errors.Join(err, coreErr, raftErr, socketErr, os.Mkdir(filepath.Join(dir, "families"), 0o700)); err != nil {
		return nil, err
	}
	s, err := server.Open(server.Options{Cluster: config, Name: "lk1", Memory: servertest.ReplicaNewMemory(), Core: core, Raft: alone{raft}, Insecure: true})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cfg := client.Config{Cluster: "farm7", Node: "web1", Servers: []string{core.Addr().String()}, Probes: []client.Probe{}}
	client.Internal().Daemon(&cfg).RunDir = dir
	node, err := client.Dial(ctx, cfg)
	if err != nil {
		return nil, err
	}
	conn, err := client.Internal().Machine(node).Connect(core.Addr().String())
	if err != nil {
		return nil, err
	}

	d := &smallDaemon{node: node, dir: dir, core: gulmv1.NewCoreServiceClient(conn), locks: gulmv1.NewLockServiceClient(conn)}
	forward := grpc.NewServer()
	gulmv1.RegisterCoreServiceServer(forward, d)
	gulmv1.RegisterLockServiceServer(forward, d)
	gulmv1.RegisterLocalServiceServer(forward, d)
	gulmv1.RegisterLeaderServiceServer(forward, leaderRelay{master: gulmv1.NewLeaderServiceClient(conn)})
	go func() { _ = forward.Serve(socket) }()
	return func() {
		forward.Stop()
		_ = conn.Close()
		_ = node.Close()
		_ = s.Close(context.Background())
		_ = os.RemoveAll(dir)
	}, os.Setenv("GULM_SOCKET", socket.Addr().String())
}

// smallDaemon forwards the calls of programs.
type smallDaemon struct {
	gulmv1.UnimplementedCoreServiceServer
	gulmv1.UnimplementedLockServiceServer
	gulmv1.UnimplementedLocalServiceServer
	node  *client.Node
	dir   string
	core  gulmv1.CoreServiceClient
	locks gulmv1.LockServiceClient
}

func (d *smallDaemon) Login(ctx context.Context, req *gulmv1.LoginRequest) (*gulmv1.LoginReply, error) {
	if err := os.WriteFile(filepath.Join(d.dir, "families", hex.EncodeToString(req.GetLoginId())), nil, 0o600); err != nil {
		return nil, err
	}
	req.Program.User = "root"
	reply, err := d.core.Login(ctx, client.Internal().Machine(d.node).ProgramLogin(req))
	if err != nil {
		return nil, err
	}
	reply.Daemon = d.node.Session()
	return reply, nil
}

func (d *smallDaemon) Logout(ctx context.Context, req *gulmv1.LogoutRequest) (*gulmv1.LogoutReply, error) {
	return d.core.Logout(ctx, req)
}

func (d *smallDaemon) AddJob(_ context.Context, req *gulmv1.AddJobRequest) (*gulmv1.AddJobReply, error) {
	return &gulmv1.AddJobReply{Job: hex.EncodeToString(req.GetLoginId()), NoCgroup: "test", EnforcesTerms: true, GuardsLeases: true}, nil
}

func (d *smallDaemon) JobStarted(context.Context, *gulmv1.JobStartedRequest) (*gulmv1.JobStartedReply, error) {
	return &gulmv1.JobStartedReply{}, nil
}

func (d *smallDaemon) KillJob(context.Context, *gulmv1.KillJobRequest) (*gulmv1.KillJobReply, error) {
	return &gulmv1.KillJobReply{}, nil
}

func (d *smallDaemon) Nodes(ctx context.Context, req *gulmv1.NodesRequest) (*gulmv1.NodesReply, error) {
	return d.core.Nodes(ctx, req)
}

func (d *smallDaemon) Session(program grpc.BidiStreamingServer[gulmv1.SessionRequest, gulmv1.SessionReply]) error {
	return relayStream(program, d.locks.Session)
}

// leaderRelay forwards the calls of followers.
type leaderRelay struct {
	gulmv1.UnimplementedLeaderServiceServer
	master gulmv1.LeaderServiceClient
}

func (r leaderRelay) Watch(program grpc.BidiStreamingServer[gulmv1.LeaderRequest, gulmv1.LeaderReply]) error {
	return relayStream(program, r.master.Watch)
}

func relayStream[Request, Reply any](
	program grpc.BidiStreamingServer[Request, Reply], open func(context.Context, ...grpc.CallOption) (grpc.BidiStreamingClient[Request, Reply], error),
) error {
	master, err := open(program.Context())
	if err != nil {
		return err
	}
	go func() {
		for message, err := program.Recv(); err == nil && master.Send(message) == nil; {
			message, err = program.Recv()
		}
		_ = master.CloseSend()
	}()
	for {
		message, err := master.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := program.Send(message); err != nil {
			return err
		}
	}
}
