package localcluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

const (
	// WaitLimit bounds a wait whose context has no deadline. It is generous, since the host may be overloaded.
	WaitLimit = 90 * time.Second
	// statusLimit bounds one request for the status, which a paused server never answers.
	statusLimit = 5 * time.Second
	pollPeriod  = 20 * time.Millisecond
)

// Dial returns a connection to the lock server as the operator. The caller closes it.
func (m *Machine) Dial() (*grpc.ClientConn, error) {
	creds := insecure.NewCredentials()
	if m.c.AdminTLS != nil {
		creds = credentials.NewTLS(m.c.AdminTLS)
	}
	return grpc.NewClient("passthrough:///"+m.Core, grpc.WithTransportCredentials(creds))
}

// Status returns the state of the cluster as this machine's lock server reports it.
func (m *Machine) Status(ctx context.Context) (*gulmv1.StatusReply, error) {
	// A kept connection would be in gRPC's backoff after a restart of the server.
	conn, err := m.Dial()
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(ctx, statusLimit)
	defer cancel()
	status, err := gulmv1.NewAdminServiceClient(conn).Status(ctx, &gulmv1.StatusRequest{})
	if err != nil {
		return nil, fmt.Errorf("status of %s: %w", m.Name, err)
	}
	return status, nil
}

// MasterStatus asks all lock servers once, and returns the status of the first that answers as the master.
func (c *Cluster) MasterStatus(ctx context.Context) (*gulmv1.StatusReply, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var asking sync.WaitGroup
	var first sync.Once
	var master *gulmv1.StatusReply
	errs := make([]error, len(c.Servers))
	for i, name := range c.Servers {
		asking.Go(func() {
			status, err := c.Machine(name).Status(ctx)
			if status.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER {
				first.Do(func() { master = status })
				cancel()
			} else if errs[i] = err; err == nil {
				errs[i] = fmt.Errorf("%s is %v", name, status.GetRole())
			}
		})
	}
	asking.Wait()
	if master == nil {
		return nil, fmt.Errorf("no master: %w", errors.Join(errs...))
	}
	return master, nil
}

// Wait calls check until it returns nil. After a timeout the error has what, and the last result of check.
func (c *Cluster) Wait(ctx context.Context, what string, check func(context.Context) error) error {
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, WaitLimit)
		defer cancel()
	}
	began := time.Now()
	var last error
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil { // a check that was cut off says nothing about the cluster
			last = err
		}
		if !timing.Sleep(ctx, pollPeriod) {
			return fmt.Errorf("waited %v for %s: %w: %w; the logs are in %s", time.Since(began).Round(time.Millisecond), what, ctx.Err(), last, c.Path("log"))
		}
	}
}

// WaitStatus waits until the master's status satisfies ok, and returns it.
func (c *Cluster) WaitStatus(ctx context.Context, what string, ok func(*gulmv1.StatusReply) bool) (status *gulmv1.StatusReply, err error) {
	err = c.Wait(ctx, what, func(ctx context.Context) (err error) {
		if status, err = c.MasterStatus(ctx); err == nil && !ok(status) {
			err = fmt.Errorf("the master is %s, waiting for %q", status.GetServer(), status.GetWaitingFor())
		}
		return err
	})
	return status, err
}

// Master waits for a master and returns its name.
func (c *Cluster) Master(ctx context.Context) (string, error) {
	status, err := c.WaitStatus(ctx, "a master", func(*gulmv1.StatusReply) bool { return true })
	return status.GetServer(), err
}

// Ready returns nil if one lock server is the master, all others follow it, and it counts their votes.
func (c *Cluster) Ready(ctx context.Context) error {
	master, err := c.MasterStatus(ctx)
	if err != nil {
		return err
	}
	votes := map[string]bool{}
	for _, s := range master.GetServers() {
		votes[s.GetName()] = s.GetReachable() && !s.GetNoVote()
	}
	for _, name := range c.Servers {
		if name == master.GetServer() {
			continue
		}
		status, err := c.Machine(name).Status(ctx)
		switch {
		case err != nil:
			return err
		case status.GetRole() != gulmv1.ServerRole_SERVER_ROLE_STANDBY || status.GetMaster() != master.GetServer():
			return fmt.Errorf("%s is %v and names the master %q, not %s", name, status.GetRole(), status.GetMaster(), master.GetServer())
		case !votes[name]:
			return fmt.Errorf("the master %s does not count the vote of %s", master.GetServer(), name)
		}
	}
	return nil
}

// WaitReady waits until Ready returns nil.
func (c *Cluster) WaitReady(ctx context.Context) error {
	return c.Wait(ctx, "all lock servers to vote", c.Ready)
}
