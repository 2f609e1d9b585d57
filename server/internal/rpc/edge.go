package rpc

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"
	grpcstatus "google.golang.org/grpc/status"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/logqueue"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/internal/config"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state"
)

// Limits of the gRPC server. The keepalive must let clients ping every 10 s.
const (
	maxRecvMessage    = 1 << 20
	maxSendMessage    = transport.MaxReply
	maxHeaders        = 16 << 10
	maxStreams        = 64
	streamWindow      = 1 << 20
	connectionWindow  = 4 << 20
	connectTimeout    = 5 * time.Second
	keepaliveTime     = 10 * time.Second
	keepaliveTimeout  = 5 * time.Second
	keepaliveMinTime  = 5 * time.Second
	closeTime         = time.Second
	itemsPerMessage   = 4096
	requestsPerStream = 4096 // of one message
)

// Config has the parts of a server that an Edge uses. All fields except Log, Warnings, Addresses, Dial, Credentials,
// Revocations and Reflection are required.
type Config struct {
	// Cluster returns the configuration that this server uses at present.
	Cluster func() *ccs.Config
	// LogQueues are the queues behind Log, if any.
	LogQueues []*logqueue.Queue
	// Faults returns those of the daemon's own files; may be nil.
	Faults func() []string
	// Server is this server's name.
	Server  string
	Version string
	Replica *replica.Replica
	Machine *machine.Machine
	Hub     *outbox.Hub
	Master  *master.Master
	// Leave logs this server out for AdminService.Shutdown. err is that of the logout;
	// with force, the server stops in spite of it.
	Leave func(ctx context.Context, force bool) (stops bool, err error)
	// KnownState returns a copy of all that this server knows; see replica.Replica.Commands.
	KnownState func() (*state.State, error)
	// Recover begins a new cluster with this server; see replica.Replica.Recover. It returns the
	// nodes that are to be fenced. The server ends soon after it has returned nil.
	Recover func(Recovery) (fenced []string, err error)
	// Configure makes another configuration the present one; it returns the version and what
	// has changed, or would.
	Configure func(context.Context, Proposal) (version uint64, changes []ccs.Change, err error)
	// OldSession is told of each node that has a session while this server's disk is empty; may be nil.
	OldSession func(node string)
	// ShareKey takes a key for secrets from another server, or returns the one with this ID.
	ShareKey func(id string, key []byte) ([]byte, error)
	// KeyID names the key of the configuration in use; may be nil.
	KeyID func() string
	// Configured returns the version of the configuration that this server uses, and the
	// settings in which the files of its machine differ.
	Configured func() (version uint64, differing []string)
	// Warnings returns those of the configuration in use.
	Warnings func() []ccs.Fault
	// Addresses has where the servers answer.
	Addresses *config.AddressBook
	// Dial connects a tunnel to an address of another server; nil uses TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Connect returns a new connection to another server. The caller closes it.
	Connect func(server string) (*grpc.ClientConn, error)
	// Refusals describes the other servers that refuse this one or are refused by it.
	Refusals func() []string
	// RefusalReasons has the reasons in those sentences, by server. It may be nil.
	RefusalReasons func() map[string]string
	// Credentials returns the present credentials of this server. nil is development mode:
	// connections are not encrypted and clients are not authenticated.
	Credentials func() *identity.Credentials
	// Revocations is nil in development mode.
	Revocations *Revocations
	// Reflection offers the gRPC reflection service, for development mode.
	Reflection bool
	// Metrics get what the Edge counts; nil for none.
	Metrics *metrics.Metrics
	Log     *slog.Logger
}

// Edge is the gRPC side of one server. Use New and Close.
type Edge struct {
	cfg     Config
	log     *slog.Logger
	server  *grpc.Server
	health  *health.Server
	limiter *Limiter
	model   *status.Model
	readers sync.WaitGroup
	closing context.Context // ends when Close begins
	end     context.CancelFunc
	// certificates are those of callers.
	certificates *certificates
	// masterCalls lets all nodes that miss the master share one call to it.
	masterCalls singleflight.Group
	// forwarder forwards calls to the master, by its name.
	forwarder     *transport.Forwarder
	kernelQueries kernelQueries
	listings      listings
	tunnels       tunnels

	gulmv1.UnimplementedLockServiceServer
	gulmv1.UnimplementedCoreServiceServer
	gulmv1.UnimplementedAdminServiceServer
	gulmv1.UnimplementedPeerServiceServer
	gulmv1.UnimplementedTunnelServiceServer
}

// New returns an Edge that is ready to serve.
func New(cfg Config) *Edge {
	e := &Edge{cfg: cfg, log: cfg.Log, health: health.NewServer(), certificates: newCertificates()}
	e.model = e.newModel()
	e.forwarder = transport.NewForwarder(e.connectTarget)
	e.closing, e.end = context.WithCancel(context.Background())
	e.listings.all = semaphore.NewWeighted(maxListings)
	if e.log == nil {
		e.log = slog.New(slog.DiscardHandler)
	}

	if e.cfg.Metrics == nil {
		e.cfg.Metrics = metrics.New()
	}
	e.limiter = NewLimiter(OpenFiles(), e.connectionOwner, e.log, e.countRefusal)
	creds := insecure.NewCredentials()
	if cfg.Credentials != nil {
		creds = credentials.NewTLS(identity.Listening(cfg.Credentials, nil, "h2"))
	}

	// A connection is not closed while its node may still hold locks.
	expiry := timing.DefaultExpiry
	if cfg.Cluster != nil {
		expiry = cfg.Cluster().Expiry()
	}
	silence, handshake := max(keepaliveTimeout, timing.LostSilence(expiry)), max(connectTimeout, timing.ForRetry(expiry).Connect)
	options := []grpc.ServerOption{
		grpc.Creds(e.limiter.Credentials(creds)), grpc.InTapHandle(e.limiter.Call),
		grpc.ForceServerCodecV2(transport.Codec()), grpc.UnaryInterceptor(e.unary), grpc.StreamInterceptor(e.stream),
		grpc.MaxRecvMsgSize(maxRecvMessage), grpc.MaxSendMsgSize(maxSendMessage), grpc.MaxHeaderListSize(maxHeaders),
		grpc.MaxConcurrentStreams(maxStreams), grpc.ConnectionTimeout(handshake),
		grpc.InitialWindowSize(streamWindow), grpc.InitialConnWindowSize(connectionWindow),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveTime, Timeout: silence}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveMinTime, PermitWithoutStream: true}),
	}

	e.server = grpc.NewServer(options...)
	gulmv1.RegisterLockServiceServer(e.server, e)
	gulmv1.RegisterCoreServiceServer(e.server, e)
	gulmv1.RegisterLeaderServiceServer(e.server, leaderService{edge: e})
	gulmv1.RegisterAdminServiceServer(e.server, e)
	gulmv1.RegisterPeerServiceServer(e.server, e)
	gulmv1.RegisterTunnelServiceServer(e.server, e)
	healthpb.RegisterHealthServer(e.server, e.health)
	e.SetServing(false)
	if cfg.Reflection {
		reflection.Register(e.server)
	}
	return e
}

// newModel connects the status to the parts of the server.
func (e *Edge) newModel() *status.Model {
	cfg := &e.cfg
	sources := status.Config{
		Server: cfg.Server, Version: cfg.Version, Level: func() uint32 { return cfg.Machine.Level },
		Machine: cfg.Machine, Master: cfg.Master, Replica: cfg.Replica, Hub: cfg.Hub, Addresses: cfg.Addresses,
		Cluster: cfg.Cluster, Configured: cfg.Configured, Warnings: cfg.Warnings, KeyID: e.keyID,
		Refusals: cfg.Refusals, RefusalReasons: cfg.RefusalReasons, Faults: cfg.Faults, LogQueues: cfg.LogQueues,
		Credentials: cfg.Credentials, CertificateEnds: e.certificates.ends,
	}
	if cfg.Revocations != nil {
		sources.Revocations = cfg.Revocations.Status
	}
	return status.New(sources)
}

// Serve accepts connections until Close; it returns why it ended before that.
func (e *Edge) Serve(l net.Listener) error { return e.server.Serve(e.limiter.Listener(l)) }

// Connections returns how many connections are open.
func (e *Edge) Connections() int { return e.limiter.Connections() }

// countRefusal counts a connection or a call that was refused.
func (e *Edge) countRefusal(reason string) {
	e.cfg.Metrics.ConnectionsRefused.WithLabelValues("core", reason).Inc()
	if reason == "limit" {
		e.model.NoteRejectedConnection()
	}
}

// connectionOwner returns whose certificate a connection has shown, "" for none.
func (e *Edge) connectionOwner(info credentials.AuthInfo) string {
	id, err := e.identify(info)
	if err != nil {
		return ""
	}
	return id.String()
}

// SetServing sets the health of the lock service: serving if this server is the master.
// The health of "" stands for the process.
func (e *Edge) SetServing(master bool) {
	s := healthpb.HealthCheckResponse_NOT_SERVING
	if master {
		s = healthpb.HealthCheckResponse_SERVING
	}
	e.health.SetServingStatus(gulmv1.LockService_ServiceDesc.ServiceName, s)
}

// Close ends all streams, tells them the next master if it is known, waits up to closeTime for calls in
// progress, and returns when all goroutines have ended.
func (e *Edge) Close() {
	e.end()
	e.health.Shutdown()
	reason := e.notMaster()
	if gulmerr.Meta(reason, gulmerr.MetaAddress) == "" {
		reason = gulmerr.ErrShuttingDown
	}
	e.cfg.Hub.CloseAll(reason)
	e.FollowMaster("")
	var graceful sync.WaitGroup
	graceful.Go(e.server.GracefulStop)
	timer := time.AfterFunc(closeTime, e.server.Stop)
	graceful.Wait()
	timer.Stop()
	e.readers.Wait()
	e.forwarder.Close()
}

// status converts a handler's error to the gRPC status for the caller, and logs internal
// errors.
func (e *Edge) status(method string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, gulmerr.ErrNotMaster) && gulmerr.Meta(err, gulmerr.MetaAddress) == "" {
		err = e.notMaster()
	}
	if _, isStatus := grpcstatus.FromError(err); isStatus && !errors.Is(err, context.Canceled) {
		return err
	}
	st := gulmerr.ToStatus(err)
	if grpcstatus.Code(st) == codes.Internal {
		e.log.Error("call failed", "call", method, "err", err)
	}
	return st
}

// term returns the term that this server serves, or ErrNotMaster.
func (e *Edge) term() (*master.Term, error) {
	if t := e.cfg.Master.Current(); t != nil {
		return t, nil
	}
	return nil, e.notMaster()
}

// notMaster returns ErrNotMaster with the address of the master, or of the one that is about to take over,
// if it is known.
func (e *Edge) notMaster() error {
	s := e.cfg.Replica.Status()
	if s.Leading {
		return gulmerr.NotMaster("", "")
	}
	for _, server := range e.cfg.Addresses.Servers(e.cfg.Cluster()) {
		if server.Name == cmp.Or(s.Leader, s.Successor) {
			address, _ := e.cfg.Addresses.Core(server)
			return gulmerr.NotMaster(server.Name, address)
		}
	}
	return gulmerr.NotMaster("", "")
}
