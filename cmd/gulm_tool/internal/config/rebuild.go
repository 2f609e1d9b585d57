package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/gulm_tool/internal/restore"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// ReadCopy returns the operator's copy of the configuration, for a recovery. It has no files if the command has found none.
func ReadCopy(cluster *tool.Cluster) (*restore.Directory, error) {
	d, dir := &restore.Directory{}, OwnDirectory(cluster)
	d.Operators = dir != ""
	dir = cmp.Or(dir, cluster.ConfigDir())
	var err error
	if keyDir := cmp.Or(cluster.OperatorDir(), dir); keyDir != "" {
		d.Clusters = cert.Clusters(keyDir)
		d.Keys, err = ccs.ReadKeys(keyDir)
	}
	if err != nil || dir == "" {
		return d, err
	}
	f, err := readFolder(dir)
	if err != nil { // as after an interrupted write; there is no cluster to pull from
		return nil, &tool.Advised{Err: err, Advice: `delete the line "# version" at the end of each file, and repeat with --use backup`}
	}
	d.Source, d.Version = sourceOf(f.files), f.version
	if d.History = restore.ReadHistory(dir); d.History.Version != f.version {
		d.History = restore.History{Absent: d.History.Absent}
	}
	for _, file := range configFiles {
		if info, err := os.Stat(filepath.Join(dir, file.name)); err == nil {
			d.Written = max(d.Written, info.ModTime().UnixMilli())
		}
	}
	return d, nil
}

// OwnDirectory returns the operator's directory if the command takes its configuration from there, else "".
func OwnDirectory(cluster *tool.Cluster) string {
	dir := cluster.OperatorDir()
	if dir == "" {
		return ""
	}
	own, err := os.Stat(filepath.Join(dir, ccs.ClusterFile))
	used, _ := os.Stat(filepath.Join(cmp.Or(cluster.ConfigDir(), dir), ccs.ClusterFile))
	if err != nil || !os.SameFile(own, used) {
		return ""
	}
	return dir
}

// Adoption is a configuration that the operator's directory takes over when its cluster is rebuilt.
type Adoption struct {
	// Version is nil if the files stay as they are.
	Version *gulmv1.ConfigurationReply
	// KeepOld saves the present files under other names.
	KeepOld bool
	// Absent is for restore.History.
	Absent map[string][]string
}

// Write updates the files and the bundles of the operator's directory, and returns the bundles of the lock servers.
func (a Adoption) Write(env *tool.Env, dir string) (cert.Bundles, error) {
	unlock, err := cert.LockDirectory(dir)
	if err != nil {
		return nil, err
	}
	defer unlock()
	version := a.Version.GetVersion().GetVersion()
	if a.KeepOld {
		if err := (&configurer{env: env}).keepEdits(dir, fmt.Sprintf(".before-%d", version)); err != nil {
			return nil, err
		}
	}
	if a.Version != nil {
		// The history comes first, so that an interruption loses no absent node.
		if err := restore.WriteHistory(dir, a.Version, a.Absent); err != nil {
			return nil, err
		}
		if err := (&configFolder{dir: dir, files: a.Version.GetFiles()}).write(version); err != nil {
			return nil, err
		}
	}
	return cert.EnrollServers(dir, env.Stderr)
}

// AfterBootstrap makes a reinitialized cluster and the operator's directory agree on the later of their configurations. The
// cluster has begun with the files of its servers, and counts versions from 1 again.
func AfterBootstrap(ctx context.Context, env *tool.Env, cluster *tool.Cluster) error {
	dir := OwnDirectory(cluster)
	if dir == "" {
		return nil
	}
	d, err := ReadCopy(cluster)
	if err != nil {
		return err
	}
	c := &configurer{env: env, cluster: cluster, needsMaster: true}
	now, err := c.fetch(ctx, 0)
	if err != nil {
		return err
	}
	installed := sourceOf(now.GetFiles())
	if d.Version == 0 && installed.Version() == 0 {
		return nil
	}

	if d.Version > 0 {
		if err := c.carryOver(ctx, d, now); err != nil {
			return err
		}
	} else { // the files of init are older than any that name a version
		for _, file := range configFiles {
			text, _ := ccs.CutVersion([]byte(*file.text(now.GetFiles())))
			*file.text(now.GetFiles()) = string(text)
		}
		if _, err := c.ask(ctx, carriedOver(now, now.GetFiles())); err != nil {
			return err
		}
	}
	if now, err = c.fetch(ctx, 0); err == nil {
		_, err = Adoption{Version: now, KeepOld: d.Version == 0}.Write(env, dir)
	}
	return err
}

func carriedOver(now *gulmv1.ConfigurationReply, files *gulmv1.ConfigurationFiles) *gulmv1.ConfigureRequest {
	return &gulmv1.ConfigureRequest{Base: now.GetVersion().GetVersion(), Files: files, Operator: tool.Operator(), Comment: "carried over from the previous cluster"}
}

// carryOver applies the directory to a new cluster, unless it differs without being a later version. A higher number in the
// servers' files proves nothing either: it may be from before an earlier bootstrap.
func (c *configurer) carryOver(ctx context.Context, d *restore.Directory, now *gulmv1.ConfigurationReply) error {
	request := carriedOver(now, filesOf(d.Source.Unseal(d.Keys)))
	request.DryRun = true
	plan, err := c.ask(ctx, request)
	if err != nil {
		return err
	}
	if len(plan.GetChanges()) > 0 {
		fmt.Fprintln(c.messages(), "This directory changes what the servers' files say:")
		if err := printChanges(c.messages(), plan.GetChanges()); err != nil {
			return err
		}
		if d.Edited() || !d.Succeeds(sourceOf(now.GetFiles())) {
			return errors.New("these changes are not applied, since the directory is edited or not known to be newer")
		}
	}
	request.DryRun = false
	_, err = c.ask(ctx, request)
	return err
}
