package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/internal/rpc"
	"lock_gulmd/server/internal/state"
)

const (
	// probeConnectTimeout allows for two lost SYN packets.
	probeConnectTimeout = 4 * time.Second
	// probeParallel is how many addresses are asked at once.
	probeParallel = 64
)

// inconclusive are the errors of a connection that say nothing about an absence: this machine could not try, or something accepted it.
var inconclusive = []syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.ECONNRESET}

// Probe looks for a running cluster before a recovery starts another one. An address passes only if it accepts no connection,
// or if an empty lock server or the survivor answers there. A cluster that rejects the caller's certificate still serves its nodes.
//
// Both gulm_tool and the recovering server probe, since each may reach addresses that the other cannot.
type Probe struct {
	// Dial opens a connection; nil is TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Status asks the lock server at one address, whatever its name. It must have a timeout.
	Status func(ctx context.Context, address string) (*gulmv1.StatusReply, error)
	// Survivor asks the server whose data the new cluster takes. It is nil for the restore of a backup.
	Survivor func(ctx context.Context) (*gulmv1.StatusReply, error)
}

// ProbeResult is what a Probe has found at one address.
type ProbeResult struct {
	// Server is the first name for which the address was listed. Address is host:port.
	Server, Address string
	// Found describes the answer for the operator.
	Found string
	// Live reports whether a cluster may be running there.
	Live bool
}

// String names the server, the address and the answer.
func (r ProbeResult) String() string {
	return fmt.Sprintf("%s at %s: %s", r.Server, r.Address, r.Found)
}

// Run asks each address in the CoreAddr of the servers once, and returns the results in that order.
func (p Probe) Run(ctx context.Context, servers []ccs.Server) []ProbeResult {
	var results []ProbeResult
	for _, s := range servers {
		for _, address := range host.SplitEndpoint(s.CoreAddr) {
			if !slices.ContainsFunc(results, func(r ProbeResult) bool { return r.Address == address }) {
				results = append(results, ProbeResult{Server: s.Name, Address: address})
			}
		}
	}
	var group errgroup.Group
	group.SetLimit(probeParallel)
	for i := range results {
		group.Go(func() error {
			r := &results[i]
			r.Found, r.Live = p.ask(ctx, r.Address)
			return nil
		})
	}
	_ = group.Wait() // they return no errors
	return results
}

func (p Probe) ask(ctx context.Context, address string) (found string, live bool) {
	if err := p.connect(ctx, address); err != nil {
		if ctx.Err() != nil {
			return "not asked: " + ctx.Err().Error(), true
		}
		if op := (*net.OpError)(nil); errors.As(err, &op) {
			err = op.Err
		}
		if errno := syscall.Errno(0); errors.As(err, &errno) && slices.Contains(inconclusive, errno) {
			return fmt.Sprintf("could not be asked (%v), so repeat the command", errno), true
		}
		return fmt.Sprintf("no answer (%s)", strings.TrimPrefix(err.Error(), "connect: ")), false
	}
	reply, err := p.Status(ctx, address)
	switch {
	case err != nil:
		return fmt.Sprintf("accepts connections, but does not show that it has no data (%s)", status.Convert(err).Message()), true
	case !hasData(reply):
		return "an empty lock server", false
	case p.isSurvivor(ctx, address):
		return "the survivor", false
	case reply.GetMaster() != "":
		return fmt.Sprintf("lock server %s answers and has data, and its master is %s", reply.GetServer(), reply.GetMaster()), true
	}
	return fmt.Sprintf("lock server %s answers and has data", reply.GetServer()), true
}

func (p Probe) connect(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, probeConnectTimeout)
	defer cancel()
	open := p.Dial
	if open == nil {
		open = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	conn, err := open(ctx, address)
	if err == nil {
		_ = conn.Close() // nothing was written
	}
	return err
}

// hasData also recognizes servers of earlier releases, which show no cluster ID.
func hasData(s *gulmv1.StatusReply) bool {
	return cmp.Or(s.GetClusterId(), s.GetMaster()) != "" || max(s.GetTerm(), s.GetCommitIndex(), s.GetAppliedIndex()) > 0
}

// isSurvivor reports whether the survivor's own process answers at an address. A copy of its disk has the same name and
// cluster ID, but its uptime does not lie between two readings of the survivor's.
func (p Probe) isSurvivor(ctx context.Context, address string) bool {
	if p.Survivor == nil {
		return false
	}
	before, errBefore := p.Survivor(ctx)
	reply, err := p.Status(ctx, address)
	after, errAfter := p.Survivor(ctx)
	if errors.Join(errBefore, err, errAfter) != nil {
		return false
	}
	sameDisk := reply.GetServer() == before.GetServer() && reply.GetClusterId() == before.GetClusterId()
	sameStart := before.GetUptimeMs() <= reply.GetUptimeMs() && reply.GetUptimeMs() <= after.GetUptimeMs()
	return sameDisk && sameStart
}

// checkNoLiveCluster probes the servers of every version in a state, of the caller's files, and of this server's.
func (s *Server) checkNoLiveCluster(ctx context.Context, st *state.State, r rpc.Recovery) error {
	servers := slices.Concat(s.opt.Cluster.Servers(), s.configuration.now().Servers())
	var sources []ccs.Source
	if len(r.Files.Cluster) > 0 {
		sources = append(sources, r.Files)
	}
	for _, v := range st.Configurations() {
		source, err := ccs.Unpack(v.Files)
		if err != nil {
			return fmt.Errorf("version %d of the configuration: %w", v.Version, err)
		}
		sources = append(sources, source)
	}
	for _, source := range sources {
		source.Closed = true
		config, err := ccs.Parse(source)
		if err != nil {
			return fmt.Errorf("find the addresses of the former lock servers: %w", err)
		}
		servers = append(servers, config.Servers()...)
	}

	probe := Probe{Dial: s.opt.Dial, Status: s.statusAt}
	if r.Saved == nil {
		probe.Survivor = func(ctx context.Context) (*gulmv1.StatusReply, error) {
			return s.edge.Status(ctx, &gulmv1.StatusRequest{Brief: true})
		}
	}
	var live []string
	for _, result := range probe.Run(ctx, servers) {
		if result.Live {
			live = append(live, result.String())
		}
	}
	if len(live) > 0 {
		return fmt.Errorf("server %s finds that the cluster may still be running: %s; stop these servers if it is really lost", s.opt.Name, strings.Join(live, "; "))
	}
	return nil
}

// statusAt asks the lock server at an address, whatever its name.
func (s *Server) statusAt(ctx context.Context, address string) (*gulmv1.StatusReply, error) {
	options := s.peers.dialOptions("")
	if s.opt.Credentials != nil {
		options = append(options, grpc.WithTransportCredentials(credentials.NewTLS(identity.Dialing(s.opt.Credentials, nil))))
	}
	conn, err := transport.NewClient(address, options...)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return gulmv1.NewAdminServiceClient(conn).Status(ctx, &gulmv1.StatusRequest{Brief: true})
}
