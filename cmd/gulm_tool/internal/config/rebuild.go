package config

import (
	"cmp"
	"context"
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
	if err != nil {
		return nil, err
	}
	d.Source, d.Version = sourceOf(f.files), f.version
	if h := restore.ReadHistory(dir); h.Version == f.version {
		d.History = h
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
	Absent []string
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

	files := filesOf(d.Source.Unseal(d.Keys))
	if d.Version < installed.Version() {
		files = now.GetFiles()
		for _, file := range configFiles {
			*file.text(files) = versionLine.ReplaceAllString(*file.text(files), "$2")
		}
	}
	base := now.GetVersion().GetVersion()
	done, err := c.ask(ctx, &gulmv1.ConfigureRequest{Base: base, Files: files, Operator: tool.Operator(), Comment: "carried over from the previous cluster"})
	if err != nil {
		// Otherwise "config apply" would reject the corrected files as outdated.
		return cmp.Or((&configFolder{dir: dir, files: filesOf(d.Source)}).write(base), err)
	}
	if len(done.GetChanges()) > 0 {
		fmt.Fprintln(c.messages(), "The servers' files were older than this directory. These changes are applied:")
		if err := printChanges(c.messages(), done.GetChanges()); err != nil {
			return err
		}
	}
	if now, err = c.fetch(ctx, 0); err == nil {
		_, err = Adoption{Version: now, KeepOld: d.Version < installed.Version()}.Write(env, dir)
	}
	return err
}
