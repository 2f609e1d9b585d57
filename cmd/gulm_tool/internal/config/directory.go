package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/gulm_tool/internal/restore"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
)

// directory is the operator's directory: the one with the CA of the cluster that is being changed.
type directory struct {
	path string
	// current: before the change its files said nothing that the cluster did not have, so replacing them loses nothing.
	current bool
}

// openDirectory returns the operator's directory, nil if none is at hand. It is called before the change, to see
// whether the files have edits of their own.
func (c *configurer) openDirectory(ctx context.Context) (*directory, error) {
	for _, path := range []string{cmp.Or(c.env.Config, os.Getenv(ccs.EnvDir)), "."} {
		if _, err := os.Lstat(filepath.Join(path, ccs.ClusterFile)); path == "" || err != nil && len(c.added) == 0 {
			continue
		}
		own, err := c.isOperators(path)
		if err != nil && len(c.added) > 0 { // it may be the site's own CA
			fmt.Fprintf(c.env.Stderr, "warning: %s\n", tool.Line(err.Error()))
		}
		if !own {
			continue
		}
		now, err := c.fetch(ctx, 0)
		if err != nil {
			return nil, err
		}
		return &directory{path, c.hasVersion(ctx, path, now)}, nil
	}
	return nil, nil
}

// isOperators reports whether a directory has the CA of the cluster.
func (c *configurer) isOperators(path string) (bool, error) {
	cluster, err := cert.ClusterOf(path)
	return cluster != "" && c.cluster.Trusts(cluster, filepath.Join(path, "ca.pem")), err
}

// literal matches a string of a .ccs file.
var literal = regexp.MustCompile(`"(\\.|[^"\\\n])*"|'[^'\n]*'`)

// hasVersion reports whether a directory has the settings and comments of the current version. Only the master can
// compare passwords, since it has them sealed.
func (c *configurer) hasVersion(ctx context.Context, path string, now *gulmv1.ConfigurationReply) bool {
	f, err := readFolder(path)
	if err != nil {
		return false
	}
	for _, file := range configFiles {
		stored := host.DecodeText([]byte(*file.text(now.GetFiles())))
		if literal.ReplaceAllString(*file.text(f.files), "") != literal.ReplaceAllString(string(stored), "") {
			return false
		}
	}
	plan, err := c.ask(ctx, &gulmv1.ConfigureRequest{Base: now.GetVersion().GetVersion(), Files: f.files, DryRun: true})
	return err == nil && len(plan.GetChanges()) == 0
}

// updateDirectory writes the new version and the bundles to the operator's directory, and returns the bundles of the
// added machines. The change is applied by then, so a failure does not end the command.
func (c *configurer) updateDirectory(ctx context.Context, d *directory) cert.Bundles {
	if d == nil {
		if len(c.added) > 0 && c.cluster.UsesTLS() {
			fmt.Fprintln(c.env.Stderr, `note: no bundle was written, since the cluster's CA is not here. In its directory, run "gulm_tool config pull ./" and "gulm_tool cert bundle NAME"`)
		}
		return nil
	}
	unlock, err := cert.LockDirectory(d.path)
	var bundles cert.Bundles
	if err == nil {
		defer unlock()
		err = c.writeVersion(ctx, d)
	}
	if err == nil {
		bundles, err = cert.Enroll(d.path, c.added, c.env.Stderr)
	}
	if err != nil {
		c.warnNotUpdated(d.path, err, `"gulm_tool config pull ./" and "gulm_tool cert bundle NAME"`)
	}
	return bundles
}

func (c *configurer) warnNotUpdated(dir string, err error, commands string) {
	c.env.Undone("the change is applied, but the directory %s is not up to date: %v; correct that, then run %s there", dir, err, commands)
}

// warnIfStale warns if the operator's directory names no version, as after init, and the cluster has been changed since.
func (c *configurer) warnIfStale(ctx context.Context, f *configFolder, now *gulmv1.ConfigurationReply) {
	present := now.GetVersion().GetVersion()
	if own, _ := c.isOperators(f.dir); own && f.version == 0 && present > 1 && !c.hasVersion(ctx, f.dir, now) {
		fmt.Fprintf(c.env.Stderr, "warning: the files name no version, and the cluster has version %d: they may undo changes made elsewhere; see gulm_tool config history\n", present)
	}
}

// writeVersion writes the current version to the directory. Files that already say the same keep their text.
func (c *configurer) writeVersion(ctx context.Context, d *directory) error {
	now, err := c.fetch(ctx, 0)
	if err != nil {
		return err
	}
	version := now.GetVersion().GetVersion()
	if err := restore.WriteHistory(d.path, now, nil); err != nil {
		return err
	}
	if c.hasVersion(ctx, d.path, now) { // as after "config apply ."
		f, err := readFolder(d.path)
		if err != nil {
			return err
		}
		return f.write(version)
	}
	if !d.current {
		if err := c.keepEdits(d.path, fmt.Sprintf(".before-%d", version)); err != nil {
			return err
		}
	}
	return (&configFolder{dir: d.path, files: now.GetFiles()}).write(version)
}

// keepEdits copies the configuration files of a directory to names with a suffix.
func (c *configurer) keepEdits(dir, suffix string) error {
	for base, n := suffix, 2; ; n++ { // a restore may write the same version again
		if _, err := os.Lstat(filepath.Join(dir, ccs.NodesFile+suffix)); err != nil {
			break
		}
		suffix = fmt.Sprintf("%s.%d", base, n)
	}
	kept := false
	for _, file := range configFiles {
		path := filepath.Join(dir, file.name)
		data, err := host.ReadFile(path, host.MaxText)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			err = tool.WriteFile(path+suffix, data, tool.SecretMode)
		}
		if err != nil {
			return err
		}
		kept = true
	}
	if kept {
		fmt.Fprintf(c.env.Stderr, "note: the files differed from the cluster's configuration, and are kept as %s\n", filepath.Join(dir, "*.ccs"+suffix))
	}
	return nil
}
