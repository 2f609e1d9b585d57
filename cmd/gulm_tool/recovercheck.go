package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

const (
	// restartLimit is the least time that a server gets to come back with the new cluster, and restartPoll how often it is asked.
	restartLimit = 30 * time.Second
	restartPoll  = 200 * time.Millisecond
)

// check stops a recovery before it changes anything. own is the server that begins the new cluster.
func (r *recovery) check(ctx context.Context, env *tool.Env, c *tool.Cluster, own tool.Server) error {
	if r.plan != nil {
		err := r.checkDroppedServers()
		if err == nil && !r.prepare {
			err = checkRelease(ctx, env, c, own)
		}
		if err != nil {
			return err
		}
	}
	return r.checkNoLiveCluster(ctx, env, c, own)
}

// checkDroppedServers covers the lock servers that the recovering one does not ask about: the new cluster needs no majority of them.
func (r *recovery) checkDroppedServers() error {
	var errs []error
	for _, name := range r.plan.DroppedServers() {
		if !slices.Contains(r.off, name) {
			errs = append(errs, fmt.Errorf("the chosen configuration drops the lock server %s: confirm with --off that it never runs with its data again", name))
		}
	}
	return errors.Join(errs...)
}

// checkRelease waits for a server, and rejects one of an older release, which may ignore the plan.
func checkRelease(ctx context.Context, env *tool.Env, c *tool.Cluster, s tool.Server) error {
	status, err := awaitStatus(ctx, env, c, s)
	if err == nil && status.GetLevel() < transport.OldestLevel {
		return errOldServer(s)
	}
	return err
}

func errOldServer(s tool.Server) error {
	return &tool.Advised{Err: gulmerr.New(gulmerr.ErrVersion, "lock server %s is older than %s", s, transport.OldestRelease), Advice: "upgrade lock_gulmd there, or use the tools of its version"}
}

// awaitStatus asks a server until the time limit, since join returns before the server listens.
func awaitStatus(ctx context.Context, env *tool.Env, c *tool.Cluster, s tool.Server) (*gulmv1.StatusReply, error) {
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	status, err := c.Status(ctx, s)
	for gulmerr.ExitCode(err) == gulmerr.ExitNoQuorum {
		time.Sleep(restartPoll)
		next, failed := c.Status(ctx, s)
		if ctx.Err() != nil {
			break // the earlier error says more
		}
		status, err = next, failed
	}
	return status, err
}

// awaitMaster waits until a server has restarted as the master of the new cluster, so that the next command reaches it.
func awaitMaster(ctx context.Context, env *tool.Env, c *tool.Cluster, s tool.Server, clusterID string) {
	ctx, cancel := context.WithTimeout(ctx, max(env.Timeout, restartLimit))
	defer cancel()
	for ctx.Err() == nil {
		status, _ := c.Status(ctx, s) // it does not answer at first
		if role := status.GetRole(); status.GetClusterId() == clusterID && (role == gulmv1.ServerRole_SERVER_ROLE_MASTER || role == gulmv1.ServerRole_SERVER_ROLE_STANDBY) {
			return
		}
		time.Sleep(restartPoll)
	}
	env.Undone("lock server %s does not answer as master yet: see its log, and do not repeat this command", s)
}
