package daemon

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/smallfile"
)

// A server that fell back on a directory that the operator has just copied would outdate the copy. So it falls back only if its
// present settings, however faulty, name the same directories and no other.
//
// The other settings name no place of stored state. Both log stores are in data_dir, which also says whose data it has, and
// a mark in run_dir that is missing or outdated only makes the server catch up.

// storedDir is a setting that names a directory with stored state.
type storedDir struct{ key, path, preset string }

func (s *Settings) storedDirs() []storedDir {
	dirs := []storedDir{{"data_dir", filepath.Clean(s.DataDir), defaultDataDir}}
	if !s.Development {
		dirs = append(dirs, storedDir{"membership_dir", filepath.Clean(s.MembershipDir), defaultMembershipDir})
	}
	return dirs
}

// relocation returns why the operator may mean other directories than those of before, or nil if they are certainly the same.
// It waits for a settings file that hangs.
func (cmd *commandLine) relocation(before *Settings) error {
	var inFile []storedDir
	for _, d := range before.storedDirs() {
		if given := settings.Outside(cmd.flags, d.key); given == "" {
			inFile = append(inFile, d)
		} else if filepath.Clean(given) != d.path {
			return d.changed()
		}
	}
	if path := cmd.strayPath(); path != "" {
		return fmt.Errorf("the argument %q may name a new directory for the server's data", path)
	}
	if len(inFile) == 0 {
		return nil
	}

	dir := cmd.place().Config
	file := filepath.Join(dir, SettingsFile)
	lines, err := settings.Skim(file, before.keys())
	if errors.Is(err, settings.ErrNotRegular) {
		return nil
	}
	if err == nil {
		_, err = os.Stat(dir)
	}
	if err != nil {
		return fmt.Errorf("%s may have changed: %w", inFile[0].key, err)
	}
	for _, d := range inFile {
		if !d.isKept(lines) {
			return d.changed()
		}
	}
	for _, line := range lines {
		isOld := slices.ContainsFunc(before.storedDirs(), func(d storedDir) bool { return d.endsLine(line) })
		if line.Key == "" && strings.Contains(line.Value, "/") && !isOld {
			return fmt.Errorf("%s:%d may name a new directory for the server's data", file, line.Number)
		}
	}
	return nil
}

// wasMemberElsewhere reports whether the membership directory knows this server with another data directory. The replica looks
// only for the record of the present one, so after a move a mistyped data_dir would pass for that of a new server.
func (s *Settings) wasMemberElsewhere(cluster, name string) bool {
	entries, _ := os.ReadDir(s.MembershipDir) // the server does not open without that directory
	return slices.ContainsFunc(entries, func(entry os.DirEntry) bool {
		var record struct {
			Cluster string `json:"cluster"`
			Server  string `json:"server"`
			DataDir string `json:"data_dir"`
		}
		text, err := smallfile.Read(filepath.Join(s.MembershipDir, entry.Name()), smallfile.Text)
		if err != nil || json.Unmarshal(text, &record) != nil {
			return false
		}
		return record.Cluster == cluster && record.Server == name && filepath.Clean(record.DataDir) != filepath.Clean(s.DataDir)
	})
}

func (d storedDir) changed() error { return fmt.Errorf("%s is no longer %q", d.key, d.path) }

// isKept reports whether no line gives the setting another value, and a value other than the default is still there.
func (d storedDir) isKept(lines []settings.Line) bool {
	found := d.path == d.preset
	for _, line := range lines {
		if line.Key == d.key && filepath.Clean(line.Value) != d.path {
			return false
		}
		found = found || line.Key == d.key || line.Key == "" && d.endsLine(line)
	}
	return found
}

// endsLine reports whether the directory is the only path in a line.
func (d storedDir) endsLine(line settings.Line) bool {
	_, path, _ := strings.Cut(line.Value, "/")
	return filepath.Clean("/"+path) == d.path
}

// strayPath returns an argument with a path that no flag has taken, "" if there is none.
func (cmd *commandLine) strayPath() string {
	if cmd.err == nil {
		return ""
	}
	taken := map[string]bool{}
	cmd.flags.Visit(func(f *pflag.Flag) {
		taken[f.Value.String()], taken["--"+f.Name+"="+f.Value.String()] = true, true
	})
	for _, arg := range cmd.args {
		if strings.Contains(arg, "/") && !taken[arg] {
			return arg
		}
	}
	return ""
}
