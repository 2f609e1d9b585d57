package lockserver

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/host"
)

// A server that fell back on a directory that the operator has just copied would outdate the copy. So it falls back only if its
// present settings, however faulty, name no other directories.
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

// stamp identifies the settings file without reading it, so chmod and chown leave it as it is. It includes the flags and
// variables that override the file's directories. It is never "".
func (cmd *commandLine) stamp() string {
	info, err := os.Stat(filepath.Join(cmd.place().Config, SettingsFile))
	if err != nil {
		return noStamp
	}
	return fmt.Sprintf("%d %d %q %q", info.Size(), info.ModTime().UnixNano(),
		settings.Outside(cmd.flags, "data_dir"), settings.Outside(cmd.flags, "membership_dir"))
}

// noStamp stands for a file of which nothing is known.
const noStamp = "unknown"

// isUnedited reports whether the settings file is the one with which a record was made.
func (cmd *commandLine) isUnedited(r *service.Record[Settings]) bool {
	now, _ := service.InTime(cmd.stamp)
	return now == r.Stamp && now != noStamp
}

// relocation returns why the operator may mean other directories than dirs, which are those of the record, or nil if nothing
// suggests that.
func (cmd *commandLine) relocation(r *service.Record[Settings], dirs []storedDir) error {
	var inFile []storedDir
	for _, d := range dirs {
		if given := settings.Outside(cmd.flags, d.key); given == "" {
			inFile = append(inFile, d)
		} else if filepath.Clean(given) != d.path {
			return d.changed()
		}
	}
	for _, text := range cmd.strayArguments() {
		if mayNameAnother(text, dirs) {
			return fmt.Errorf("%q may name a new directory for the server's data", text)
		}
	}
	if len(inFile) == 0 {
		return nil
	}

	file := filepath.Join(cmd.place().Config, SettingsFile)
	values, err := valuesInTime(file)
	switch {
	case err == nil:
	case errors.Is(err, fs.ErrNotExist) && cmd.place().Config == r.Config: // it sets nothing, like an empty file
	case errors.Is(err, errNotRegular), !errors.Is(err, fs.ErrNotExist) && cmd.isUnedited(r):
		return nil
	default:
		return fmt.Errorf("%s may have changed in %s, which cannot be read as TOML", inFile[0].key, file)
	}
	for _, d := range inFile {
		if !d.isKept(values) {
			return d.changed()
		}
	}
	for name, value := range values {
		known := slices.ContainsFunc(r.Settings.keys(), func(k settings.Key) bool { return strings.EqualFold(k.Name, name) })
		if !known && mayNameAnother(fmt.Sprint(name, " ", value), dirs) {
			return fmt.Errorf("the unknown key %.80q may name a new directory for the server's data", name)
		}
	}
	return nil
}

// errNotRegular stands for a directory, a FIFO or a device. Nobody has edited that.
var errNotRegular = errors.New("not a regular file")

// valuesInTime is settings.Values with an error for a file that hangs.
func valuesInTime(file string) (map[string]any, error) {
	type result struct {
		values map[string]any
		err    error
	}
	r, inTime := service.InTime(func() result {
		if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
			return result{nil, errNotRegular}
		}
		values, err := settings.Values(file)
		return result{values, err}
	})
	if !inTime {
		return nil, os.ErrDeadlineExceeded
	}
	return r.values, r.err
}

func (d storedDir) changed() error { return fmt.Errorf("%s is no longer %q", d.key, d.path) }

// isKept reports whether the file gives the setting no other value. If the file lacks it, it has returned to its default,
// which is a move only if something was put there.
func (d storedDir) isKept(values map[string]any) bool {
	found := d.path == d.preset
	for name, value := range values {
		if !strings.EqualFold(name, d.key) {
			continue
		}
		if filepath.Clean(fmt.Sprint(value)) != d.path {
			return false
		}
		found = true
	}
	return found || isVacant(d.preset)
}

// isVacant reports whether a directory is certainly missing or empty. Any file may be part of a misplaced or unfinished copy.
func isVacant(dir string) bool {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !slices.ContainsFunc(entries, func(entry os.DirEntry) bool { return entry.Name() != "lost+found" })
}

// likeStoredKey matches what a typo leaves of data_dir and membership_dir.
var likeStoredKey = regexp.MustCompile(`(?i)data|member|dir`)

// mayNameAnother reports whether a text that was not understood ends in a path that may be meant to replace one of dirs.
// A typo in the key of another path, such as that of the audit log, must not keep the server down.
func mayNameAnother(text string, dirs []storedDir) bool {
	key, path, found := strings.Cut(text, "/")
	path = filepath.Clean("/" + path)
	if !found || slices.ContainsFunc(dirs, func(d storedDir) bool { return d.path == path }) {
		return false
	}
	if likeStoredKey.MatchString(key) {
		return true
	}
	isCopy, _ := service.InTime(func() bool { return hasCluster(path) }) // the path may be on a file system that waits for this server
	return isCopy
}

// strayArguments returns the arguments that no flag has taken. One that is a path comes with the option before it.
func (cmd *commandLine) strayArguments() (stray []string) {
	if cmd.err == nil {
		return nil
	}
	taken := map[string]bool{}
	cmd.flags.Visit(func(f *pflag.Flag) {
		taken[f.Value.String()], taken["--"+f.Name+"="+f.Value.String()] = true, true
	})
	for i, arg := range cmd.args {
		switch {
		case taken[arg]:
		case i > 0 && filepath.IsAbs(arg) && !strings.Contains(cmd.args[i-1], "/"):
			stray = append(stray, cmd.args[i-1]+" "+arg)
		default:
			stray = append(stray, arg)
		}
	}
	return stray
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
		text, err := host.ReadFile(filepath.Join(s.MembershipDir, entry.Name()), host.MaxText)
		if err != nil || json.Unmarshal(text, &record) != nil {
			return false
		}
		return record.Cluster == cluster && record.Server == name && filepath.Clean(record.DataDir) != filepath.Clean(s.DataDir)
	})
}
