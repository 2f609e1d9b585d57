package ccs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"lock_gulmd/proto/text"
)

// The places of a configuration if the command line names no folder.
const (
	// EnvDir is the environment variable that names the folder.
	EnvDir = "GULM_CONFIG"
	// DefaultDir is the folder that is used if no other is named.
	DefaultDir = "/etc/gulm"
	// oldClusterConf is where RHEL 4 has its configuration.
	oldClusterConf = "/etc/cluster/" + ClusterConf
)

// ErrNotFound: there is no configuration in the folder that Find chose.
var ErrNotFound = errors.New("no cluster configuration found")

// Find returns the folder of the configuration: the one of the flag --config, else that of
// the environment variable GULM_CONFIG, else /etc/gulm. The first one that is named counts;
// if it has no cluster.ccs, no other is tried. Source is the flag or variable that named it,
// for messages. The error wraps [ErrNotFound], and lists the places and the remedy.
func Find(flag string) (dir, source string, err error) {
	return find(flag, os.Getenv(EnvDir), DefaultDir)
}

func find(flag, env, fallback string) (dir, source string, err error) {
	flagSays, envSays, fallbackSays := "not given", "not set", "not searched"
	says := &fallbackSays
	switch {
	case flag != "":
		dir, source, says, envSays = flag, "--config", &flagSays, "not searched"
	case env != "":
		dir, source, says = env, EnvDir, &envSays
	default:
		dir, source = fallback, "default"
	}

	dir = filepath.Clean(dir)
	problem := lookInto(dir)
	if problem == "" {
		return dir, source, nil
	}
	*says = dir + ": " + problem
	if dir == fallback && source == "default" {
		*says = problem
	}

	old := ""
	for _, path := range []string{filepath.Join(dir, ClusterConf), oldClusterConf} {
		if _, err := os.Stat(path); err == nil {
			old = fmt.Sprintf("\n%s is of RHEL 4: gulm_tool convert %s %s writes these three files", path, text.Operands(path), text.ShellWord(fallback))
			break
		}
	}
	return "", "", fmt.Errorf(`%w
  --config       %s
  %s    %s
  %-13s  %s
put %s, %s and %s into %s,
or name their directory with --config DIR or %s=DIR%s`,
		ErrNotFound, flagSays, EnvDir, envSays, fallback, fallbackSays,
		ClusterFile, NodesFile, FenceFile, fallback, EnvDir, old)
}

// lookInto returns why a folder has no configuration, or "" if it has one.
func lookInto(dir string) string {
	info, err := os.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "no such directory"
	case err != nil:
		return reason(err)
	case !info.IsDir():
		return "is a file; name the directory that it is in"
	}
	_, err = os.Stat(filepath.Join(dir, ClusterFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "holds no " + ClusterFile
	case err != nil:
		return reason(err)
	}
	return ""
}

// reason returns the error of a file operation without the operation and the path.
func reason(err error) string {
	var path *fs.PathError
	if errors.As(err, &path) {
		return path.Err.Error()
	}
	return err.Error()
}
