package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/gulm_tool/internal/config"
	"lock_gulmd/cmd/gulm_tool/internal/restore"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/transport"
)

// choose compares the backup or the survivor with the operator's directory, and shows the result. It leaves r.plan nil if
// there is nothing to compare; the server then decides alone.
func (r *recovery) choose(ctx context.Context, env *tool.Env, c *tool.Cluster) error {
	dir, err := config.ReadCopy(c)
	if err != nil {
		return err
	}
	optional := !r.prepare && r.use == "" && !dir.Operators && dir.Version == 0
	b, err := r.readBackup(ctx, env, c)
	r.backup = b
	switch {
	case errors.Is(err, errOldSurvivor):
		return err
	case err != nil && optional: // the server says what is wrong, or is of a later release and can read it
		return nil
	case err != nil:
		return err
	case optional && len(b.Versions)+len(dir.Source.Cluster) == 0:
		warn(env, b.Name+" is of an earlier release and lacks the configuration: nodes and outlets come from the lock server's files, which may be outdated")
		return nil
	}
	if r.plan, err = restore.Choose(b, dir, r.use); err != nil {
		return err
	}
	if err := r.plan.Print(messages(env)); err != nil {
		return err
	}
	warn(env, r.plan.Warnings...)
	if own := c.OperatorDir(); own != "" { // the backup proves that the cluster has run
		id := b.ClusterID
		if slices.Contains(dir.Clusters, id) {
			id = "" // this is no contact
		}
		if err = cert.Mark(own, id, nil); err != nil && !r.prepare {
			warn(env, "the directory is not marked: "+err.Error())
			return nil
		}
	}
	return err
}

// messages returns where text for the operator goes.
func messages(env *tool.Env) io.Writer {
	if env.JSON {
		return env.Stderr
	}
	return env.Stdout
}

func warn(env *tool.Env, warnings ...string) {
	for _, text := range warnings {
		fmt.Fprintln(env.Stderr, "warning:", tool.Line(text))
	}
}

// readBackup reads the file, or what the survivor knows.
func (r *recovery) readBackup(ctx context.Context, env *tool.Env, c *tool.Cluster) (*restore.Backup, error) {
	if r.file == "" {
		return r.readSurvivor(ctx, env, c)
	}
	f, info, err := openBackup(r.file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := restore.ReadBackup(f, "the backup")
	if err != nil {
		return nil, fmt.Errorf("%s is not a usable backup: %w", r.file, err)
	}
	b.Written = max(info.ModTime().UnixMilli(), 1)
	return b, nil
}

func (r *recovery) readSurvivor(ctx context.Context, env *tool.Env, c *tool.Cluster) (*restore.Backup, error) {
	s, err := r.server(env, c)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, max(env.Timeout, stateLimit))
	defer cancel()
	pr, pw := io.Pipe()
	received := make(chan error)
	go func() {
		_, err := receiveState(ctx, c, s, pw)
		_ = pw.Close()
		received <- err
	}()
	b, err := restore.ReadBackup(pr, "server "+s.String())
	_ = pr.Close()
	if failed := <-received; failed != nil && !errors.Is(failed, io.ErrClosedPipe) {
		return nil, tool.WithoutAdvice(failed)
	}
	if err == nil && len(b.Versions) == 0 {
		return nil, errOldSurvivor
	}
	return b, err
}

// errOldSurvivor: the server neither shows its configuration with its state, nor takes another one.
var errOldSurvivor = errors.New("the surviving lock server is older than " + transport.OldestRelease + ": upgrade lock_gulmd there, and restart it")

// openBackup opens a file that can be read several times. Opening a FIFO would block.
func openBackup(path string) (*os.File, os.FileInfo, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, nil, tool.Usage("%s is not a regular file: name a backup", path)
	}
	f, err := os.Open(path)
	return f, info, err
}

// server returns the lock server that begins the new cluster. A backup is restored on one of the chosen configuration, which
// may have joined with the address of either copy.
func (r *recovery) server(env *tool.Env, c *tool.Cluster) (tool.Server, error) {
	servers := c.Servers
	if r.plan != nil && r.file != "" && len(env.Hosts) == 0 {
		servers = nil
		for _, s := range r.plan.Config.Servers() {
			if i := slices.IndexFunc(c.Servers, func(x tool.Server) bool { return x.Name == s.Name && x.Address != s.CoreAddr }); i >= 0 {
				s.CoreAddr += "," + c.Servers[i].Address
			}
			servers = append(servers, tool.Server{Name: s.Name, Address: s.CoreAddr})
		}
	}
	i := slices.IndexFunc(servers, func(s tool.Server) bool { return r.from == "" || s.Name == r.from })
	if i < 0 {
		return tool.Server{}, tool.Usage("%q is not a lock server of the configuration", r.from)
	}
	return servers[i], nil
}

// prepareDirectory writes the chosen configuration and marked bundles, for servers that have yet to be installed.
func (r *recovery) prepareDirectory(env *tool.Env, c *tool.Cluster, s tool.Server) error {
	var bundles cert.Bundles
	if dir := config.OwnDirectory(c); dir != "" && r.file != "" {
		var a config.Adoption
		if !r.plan.FromDirectory {
			a = config.Adoption{Version: r.plan.Saved(), KeepOld: r.plan.Replaces(), Absent: r.plan.AbsentRecord()}
		}
		all, err := a.Write(env, dir)
		if err != nil {
			return err
		}
		for _, b := range all {
			if b.Machine == s.Name {
				bundles = append(bundles, b)
			}
		}
	}
	if env.JSON {
		return env.PrintJSON(recoveredJSON{s.Name, nil})
	}
	if err := bundles.Print(env.Stdout); err != nil {
		return err
	}
	_, err := fmt.Fprintf(env.Stdout, "Nothing is recovered yet. With %s running, repeat this command without --prepare.\n", s)
	return err
}

// updateDirectory lets the operator's directory follow the new cluster. That has begun, so a failure does not end the command.
func (r *recovery) updateDirectory(env *tool.Env, c *tool.Cluster, reply *gulmv1.RecoverClusterReply) {
	warn(env, reply.GetWarnings()...)
	if r.plan == nil || c.OperatorDir() == "" {
		return
	}
	err := cert.Mark(c.OperatorDir(), reply.GetClusterId(), reply.GetKey())
	if dir := config.OwnDirectory(c); dir != "" && err == nil && reply.GetConfiguration() != nil {
		_, err = config.Adoption{Version: reply.GetConfiguration(), KeepOld: r.plan.Replaces(), Absent: r.plan.AbsentRecord()}.Write(env, dir)
	}
	if err != nil {
		env.Undone(`the directory is not up to date: %v; correct that, then run "gulm_tool config pull ./" and "gulm_tool cert bundle" there`, err)
	}
}
