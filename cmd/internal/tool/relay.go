package tool

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

// relayed returns the cluster of the node daemon, which relays queries for a user without a certificate.
func (s *search) relayed() (*Cluster, error) {
	c := &Cluster{env: s.env, socket: s.socket, learns: len(s.hosts) > 0}
	reply, err := c.daemonServers(s.socket)
	if err != nil {
		return nil, &Advised{
			gulmerr.New(gulmerr.ErrUnavailable, "node daemon at %s does not answer: %v", s.socket, gulmerr.FromStatus(err)),
			"systemctl status gulm_noded shows whether it runs",
		}
	}
	c.Name, c.lockspace = reply.GetCluster(), reply.GetLockspace()

	if s.named && hasConfig(s.dir) && !isPrivateConfig(s.dir) {
		config, err := s.env.readConfig(s.dir, false)
		if err != nil {
			return nil, err
		}
		if config.Name != c.Name {
			return nil, gulmerr.New(gulmerr.ErrWrongCluster, "node daemon at %s belongs to cluster %q, not %q", s.socket, c.Name, config.Name)
		}
	}
	c.listFrom(reply.GetAddresses())
	return c, c.choose(s.hosts)
}

// daemonServers asks a node daemon for the lock servers that it knows.
func (c *Cluster) daemonServers(socket string) (reply *gulmv1.ServersReply, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), min(askLimit, c.env.Timeout))
	defer cancel()
	err = askDaemon(ctx, socket, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewLocalServiceClient(conn).Servers(ctx, &gulmv1.ServersRequest{})
		return err
	})
	return reply, err
}

// askDaemon makes a call on the socket of a node daemon.
func askDaemon(ctx context.Context, socket string, call func(context.Context, *grpc.ClientConn) error) error {
	conn, err := transport.NewClient("localhost",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}),
		grpc.WithDisableServiceConfig(), grpc.WithDisableRetry(), grpc.WithUnaryInterceptor(repairRequest),
	)
	if err != nil {
		return fmt.Errorf("node daemon at %s: %w", socket, err)
	}
	defer conn.Close()
	return call(ctx, conn)
}

// askRelayed is Ask through the node daemon. That relays only queries, so a call without an answer has had no effect.
func (c *Cluster) askRelayed(ctx context.Context, s Server, call func(context.Context, *grpc.ClientConn) error) error {
	start := time.Now()
	err := gulmerr.FromStatus(askDaemon(transport.RelayTo(ctx, s.Address), c.socket, call))
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return &Unreachable{Server: s, Why: fmt.Errorf("no answer within %v", time.Since(start).Round(100*time.Millisecond))}
	case errors.Is(err, gulmerr.ErrUnavailable) && !isAnswer(err):
		why := status.Convert(err).Message()
		if inner, err := strconv.Unquote(strings.TrimPrefix(why, "connection error: desc = ")); err == nil {
			why = strings.TrimPrefix(strings.TrimPrefix(inner, "transport: "), "Error while dialing: ")
		}
		return &Unreachable{Server: s, Why: errors.New(why)}
	case errors.Is(err, gulmerr.ErrPermission) && c.lockspace != "":
		return c.adviseConfined(err)
	}
	return err
}

// SeesAll returns gulmerr.ErrPermission if the user may see only one lockspace, and so not the status of the cluster.
func (c *Cluster) SeesAll() error {
	if c.lockspace == "" {
		return nil
	}
	return c.adviseConfined(gulmerr.New(gulmerr.ErrPermission, "%s shows only lockspace %q", c.socket, c.lockspace))
}

func (c *Cluster) adviseConfined(err error) error {
	return &Advised{err, "gulm_tool locks lists the locks of lockspace " + Line(c.lockspace) + "; other queries need the socket node.sock or a certificate"}
}

// listAsNode finds the lock servers from the settings of the node daemon in dir.
func (c *Cluster) listAsNode(dir string) error {
	addresses, socket := nodeDaemon(dir)
	for i, host := range addresses {
		var err error
		if addresses[i], err = c.addPort(strings.TrimSpace(host)); err != nil {
			return &Advised{gulmerr.New(gulmerr.ErrBadConfig, "servers in %s: %v", filepath.Join(dir, nodeSettings), err), "gulm_noded --check shows what to correct"}
		}
	}
	if c.listFrom(addresses) {
		return nil
	}
	if reply, err := c.daemonServers(socket); err == nil && reply.GetCluster() == c.Name && !slices.Equal(reply.GetAddresses(), addresses) {
		c.listFrom(reply.GetAddresses()) // it has learned of others
	} else {
		c.listRemembered(Remembered(dir, c.Name))
	}
	return nil
}

// listFrom takes the list of lock servers from the first of some addresses that answers, because a node need not know all
// servers, and knows no names. If none answers, the addresses are the list, and it returns false.
func (c *Cluster) listFrom(addresses []string) bool {
	return c.listIf(addresses, func(*gulmv1.LocateReply) bool { return true })
}

// listIf is listFrom with a condition for answers.
func (c *Cluster) listIf(addresses []string, accept func(*gulmv1.LocateReply) bool) bool {
	c.listed = nil
	for _, address := range addresses[:min(len(addresses), maxServers)] {
		c.listed = append(c.listed, Server{Address: address})
	}

	ctx, cancel := context.WithTimeout(context.Background(), c.env.Timeout)
	defer cancel()
	var entrance Server
	var first atomic.Pointer[gulmv1.LocateReply]
	c.Each(ctx, c.listed, func(ctx context.Context, _ int, s Server) {
		if reply, err := c.locate(ctx, s); err == nil && len(reply.GetServers()) > 0 && accept(reply) && first.CompareAndSwap(nil, reply) {
			entrance = s
			cancel()
		}
	})
	if servers := first.Load().GetServers(); len(servers) > 0 {
		c.listed, c.entrances = nil, []Server{entrance}
		for _, s := range servers[:min(len(servers), maxServers)] {
			c.listed = append(c.listed, Server{s.GetName(), s.GetAddress()})
		}
	}
	return first.Load() != nil
}

// wantsTLS reports whether the servers of a cluster without a credential hang up on unencrypted connections.
func (c *Cluster) wantsTLS() bool {
	ctx, cancel := context.WithTimeout(context.Background(), c.env.Timeout)
	defer cancel()
	errs := make([]error, len(c.Servers))
	c.Each(ctx, c.Servers, func(ctx context.Context, i int, s Server) {
		if _, errs[i] = c.locate(ctx, s); errs[i] == nil {
			cancel()
		}
	})
	return !slices.Contains(errs, nil) && errors.Is(errors.Join(errs...), errHungUp)
}

// locate asks one server for the master and the list of servers.
func (c *Cluster) locate(ctx context.Context, s Server) (reply *gulmv1.LocateReply, err error) {
	err = c.Ask(ctx, s, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewCoreServiceClient(conn).Locate(ctx, &gulmv1.LocateRequest{})
		return err
	})
	return reply, err
}
