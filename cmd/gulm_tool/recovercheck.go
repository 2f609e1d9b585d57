package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lock_gulmd/cmd/gulm_tool/internal/restore"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

const (
	// restoreLevel is that of the first release whose servers take a configuration with a recovery.
	restoreLevel = 3
	// restartLimit is the least time that a server gets to come back with the new cluster, and restartPoll how often it is asked.
	restartLimit = 30 * time.Second
	restartPoll  = 200 * time.Millisecond
)

// checkOtherServers covers the lock servers that only one copy has. The recovering server asks only those in its own files,
// and the new cluster needs no majority of those that it drops.
func (r *recovery) checkOtherServers(ctx context.Context, c *tool.Cluster, own tool.Server) error {
	servers := slices.DeleteFunc(r.plan.UnsharedServers(), func(s tool.Server) bool { return s.Name == own.Name })
	errs := make([]error, len(servers))
	c.Each(ctx, servers, func(ctx context.Context, i int, s tool.Server) {
		status, _ := c.Status(ctx, s) // no answer is expected
		switch {
		case status.GetClusterId() != "" || status.GetAppliedIndex() > 0:
			errs[i] = fmt.Errorf("server %s answers and has data: recover from it, or stop it and move its data directory away", s)
		case r.use != "" && !r.plan.Config.IsServer(s.Name) && !slices.Contains(r.off, s.Name):
			errs[i] = fmt.Errorf("the chosen configuration drops the lock server %s: confirm with --off that it never runs with its data again", s)
		}
	})
	return errors.Join(errs...)
}

// checkRelease stops before a server of an earlier release ignores the plan.
func (r *recovery) checkRelease(ctx context.Context, env *tool.Env, c *tool.Cluster, s tool.Server) error {
	status, err := awaitStatus(ctx, env, c, s)
	if err != nil || status.GetLevel() >= restoreLevel || r.use == restore.UseDirectory {
		return err
	}
	return &tool.Advised{
		Err:    fmt.Errorf("lock server %s is of an earlier release, and would fence by its files in /etc/gulm instead", s),
		Advice: "upgrade the lock servers; or give each the files of this directory with plain passwords, restart it, and repeat with --use directory",
	}
}

// checkOldSurvivor stops before a survivor of an earlier release keeps a configuration that is outdated or not wanted.
// version is that of the directory.
func (r *recovery) checkOldSurvivor(ctx context.Context, env *tool.Env, c *tool.Cluster, version uint64) error {
	s, err := r.server(env, c)
	if err != nil {
		return err
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	status, err := c.Status(ctx, s)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("%v, version %d; the directory names version %d", errOldSurvivor, status.GetConfiguration(), version)
	if r.prepare || r.use == restore.UseDirectory || r.use == "" && version > status.GetConfiguration() {
		return &tool.Advised{Err: errors.New(text), Advice: "upgrade that server; or accept its nodes and outlets with --use backup, without --prepare"}
	}
	warn(env, text)
	return nil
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
	warn(env, fmt.Sprintf("lock server %s does not answer as master yet: see its log", s))
}
