package config

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"syscall"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/gulm_tool/internal/join"
	"lock_gulmd/cmd/gulm_tool/internal/restore"
	"lock_gulmd/cmd/internal/serverconf"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

// configFiles are the files of a configuration, by name.
var configFiles = []struct {
	name string
	text func(*gulmv1.ConfigurationFiles) *string
}{
	{ccs.ClusterFile, func(f *gulmv1.ConfigurationFiles) *string { return &f.Cluster }},
	{ccs.NodesFile, func(f *gulmv1.ConfigurationFiles) *string { return &f.Nodes }},
	{ccs.FenceFile, func(f *gulmv1.ConfigurationFiles) *string { return &f.Fence }},
}

// configFolder is a folder with the three files.
type configFolder struct {
	dir   string
	files *gulmv1.ConfigurationFiles // without the lines that name the version
	// version is the one that the files name, 0 if they name none.
	version uint64
}

// readFolder reads the files of a folder.
func readFolder(dir string) (*configFolder, error) {
	f := &configFolder{dir: dir, files: &gulmv1.ConfigurationFiles{}}
	named := ""
	for _, file := range configFiles {
		data, err := host.ReadText(filepath.Join(dir, file.name), host.MaxText)
		if err != nil {
			return nil, &tool.Advised{Err: gulmerr.New(gulmerr.ErrBadConfig, "%v", err), Advice: "name a directory with the three files of the configuration; gulm_tool config pull DIR writes them"}
		}
		text, version := ccs.CutVersion(data)
		if len(text) < len(data) { // it names a version, which may be 0
			var err error
			switch {
			case version == math.MaxUint64:
				err = gulmerr.New(gulmerr.ErrBadConfig, "%s: the version in its last line is too large", filepath.Join(dir, file.name))
			case f.version != 0 && f.version != version:
				err = gulmerr.New(gulmerr.ErrBadConfig, "%s has files of several versions: %s is of version %d, %s of version %d", dir, file.name, version, named, f.version)
			}
			if err != nil {
				return nil, &tool.Advised{Err: err, Advice: "write the current version to another directory with gulm_tool config pull DIR, and repeat your changes there"}
			}
			f.version, named = version, file.name
		}
		*file.text(f.files) = string(text)
	}
	return f, nil
}

// outdated returns the error for files that were made from another version than the present one.
func (f *configFolder) outdated(present uint64) error {
	return &tool.Advised{
		Err:    gulmerr.New(gulmerr.ErrWrongState, "the files in %s were made from version %d, the cluster has version %d: nothing was applied", f.dir, f.version, present),
		Advice: "see gulm_tool config history; write the current version to another directory with gulm_tool config pull DIR, and repeat your changes there",
	}
}

// write writes the files with the version that they are.
func (f *configFolder) write(version uint64) error {
	if err := os.MkdirAll(f.dir, 0o755); err != nil {
		return err
	}
	for _, file := range configFiles {
		text := ccs.WithVersion([]byte(*file.text(f.files)), version)
		if err := replaceConfigFile(filepath.Join(f.dir, file.name), string(text)); err != nil {
			return err
		}
	}
	return serverconf.Locate("/", f.dir).Adopt()
}

// replaceConfigFile writes a file for its user only. One that exists keeps its group and what the group
// may do, since a lock server may read it that way. For the same reason cluster.ccs stays public.
func replaceConfigFile(path, text string) error {
	mode, owner := tool.SecretMode, (*syscall.Stat_t)(nil)
	if old, err := os.Stat(path); err == nil {
		mode = old.Mode().Perm() &^ 0o007
		if filepath.Base(path) == ccs.ClusterFile && !ccs.HasSecrets([]byte(text)) {
			mode |= old.Mode() & 0o004
		}
		owner, _ = old.Sys().(*syscall.Stat_t)
	}
	if err := tool.WriteFile(path, []byte(text), mode); err != nil || owner == nil {
		return err
	}
	err := os.Chown(path, int(owner.Uid), int(owner.Gid))
	if errors.Is(err, fs.ErrPermission) {
		return nil // only root may, and only root has to
	}
	return err
}

// pull writes the present configuration to a folder.
func (c *configurer) pull(ctx context.Context, dir string) error {
	now, err := c.fetchOne(ctx, 0)
	if err != nil {
		return err
	}
	version := now.GetVersion().GetVersion()
	if err := c.mayReplace(ctx, dir, version); err != nil {
		return err
	}
	f := &configFolder{dir: dir, files: now.GetFiles()}
	if err := f.write(version); err != nil {
		return err
	}
	if own, _ := c.isOperators(dir); own {
		if err := restore.WriteHistory(dir, now, nil); err != nil {
			return err
		}
	}
	if err := join.NotePull(dir, version); err != nil {
		fmt.Fprintf(c.env.Stderr, "warning: join will treat the files as local edits: %s\n", tool.Line(err.Error()))
	}
	if err := c.refreshBundles(dir); err != nil {
		c.env.Undone("the bundles are not up to date: %v", err)
	}
	if c.env.JSON {
		return c.env.PrintJSON(PulledJSON{version, dir})
	}
	_, err = fmt.Fprintf(c.env.Stdout, "%s has version %d now\n", dir, version)
	return err
}

// refreshBundles updates the bundles of the operator's directory after a pull. Only now is it known which cluster ID the files have.
func (c *configurer) refreshBundles(dir string) error {
	bundles, _ := fs.Glob(os.DirFS(dir), "*.bundle") // the pattern is valid
	if own, _ := c.isOperators(dir); !own || len(bundles) == 0 {
		return nil
	}
	unlock, err := cert.LockDirectory(dir)
	if err != nil {
		return err
	}
	defer unlock()
	_, err = cert.Enroll(dir, nil, c.env.Stderr)
	return err
}

// mayReplace asks for confirmation if a folder has files with other settings than the present version.
func (c *configurer) mayReplace(ctx context.Context, dir string, version uint64) error {
	exists := false
	for _, file := range configFiles {
		_, err := os.Lstat(filepath.Join(dir, file.name))
		exists = exists || err == nil
	}
	if !exists || c.yes {
		return nil
	}

	f, err := readFolder(dir)
	var plan *gulmv1.ConfigureReply
	if err == nil {
		plan, err = c.ask(ctx, &gulmv1.ConfigureRequest{Base: version, Files: f.files, DryRun: true})
	}
	w := c.messages()
	switch {
	case errors.Is(err, gulmerr.ErrBadConfig), errors.Is(err, gulmerr.ErrInvalid):
		fmt.Fprintf(w, "The files in %s have errors, and will be overwritten: %s\n", dir, tool.Clean(err.Error()))
	case err != nil:
		return err
	case len(plan.GetChanges()) == 0:
		return nil
	default:
		fmt.Fprintf(w, "The files in %s have different settings, which will be overwritten:\n", dir)
		for _, x := range plan.GetChanges() {
			x.Effect, x.Refusal = "", "" // nothing is applied
		}
		if err := printChanges(w, plan.GetChanges()); err != nil {
			return err
		}
	}
	return tool.Confirm(c.env.Stdin, w, "replace them")
}

// PulledJSON is the object of "gulm_tool config pull --json".
type PulledJSON struct {
	Version uint64 `json:"version"`
	Dir     string `json:"dir"`
}
