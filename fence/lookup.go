package fence

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
)

// ownAgents are the agents that the lock server's package installs.
var ownAgents = []string{WatchdogAgent, "fence_pacemaker"}

// agentDirs says where the agents of ownAgents are installed.
type agentDirs struct {
	// own are searched in this order, also if the search list lacks them.
	own []string
	// system is where older packages had them. The names there belong to other packages:
	// Pacemaker has a fence_watchdog, which fences nothing.
	system []string
}

// installedDirs returns the directories of this machine. Without packages the agents are beside
// the running binary.
func installedDirs() agentDirs {
	dirs := agentDirs{own: []string{"/usr/libexec/gulm"}, system: []string{"/usr/sbin", "/sbin"}}
	if self, err := os.Executable(); err == nil {
		dirs.own = append(dirs.own, filepath.Dir(self))
	}
	return dirs
}

// lookPath finds the binary of an agent: an absolute path is taken as it is, and a bare name is
// searched for in the absolute directories of list. The result only decides what is executed: an
// outlet is identified by the agent as it is configured.
func lookPath(list, agent string) (string, error) { return installedDirs().lookPath(list, agent) }

func (d agentDirs) lookPath(list, agent string) (string, error) {
	if err := checkAgent(agent); err != nil {
		return "", err
	}
	name, absolute := filepath.Base(agent), filepath.IsAbs(agent)
	own := slices.Contains(ownAgents, name)
	dirs := filepath.SplitList(list)
	if absolute {
		dirs = []string{filepath.Dir(agent)}
	}
	if own {
		dirs = d.withOwn(dirs, name, absolute)
	}

	var unusable error
	for _, dir := range dirs {
		program := filepath.Join(dir, name)
		if !filepath.IsAbs(program) || own && isPacemakers(program) {
			continue
		}
		err := checkExecutable(program)
		if err == nil {
			return program, nil
		}
		if unusable == nil && (absolute && !own || !errors.Is(err, os.ErrNotExist)) {
			unusable = err
		}
	}

	switch {
	case unusable != nil:
		return "", unusable
	case own && absolute:
		return "", fmt.Errorf("agent %s of lock_gulmd is not installed at %s; %s", name, agent, d.remedy())
	case own:
		return "", fmt.Errorf("agent %s of lock_gulmd is in none of %s; %s", name, list, d.remedy())
	}
	return "", fmt.Errorf("agent %s is in none of %s; %s", agent, list, Remedy(agent))
}

func (d agentDirs) remedy() string {
	return "install the package lock-gulmd, or copy the agent to " + d.own[0]
}

// withOwn returns the directories to search for one of ownAgents. Ours take the place of the system's
// directory, so that a site's override before it still wins and one after it still does not. They
// also end the search, unless the site has named a path of its own.
func (d agentDirs) withOwn(dirs []string, name string, absolute bool) []string {
	at := slices.IndexFunc(dirs, d.isSystem)
	if at < 0 {
		if absolute && !isPacemakers(filepath.Join(dirs[0], name)) {
			return dirs
		}
		at = len(dirs)
	}
	return slices.Concat(dirs[:at], d.own, dirs[at:], d.system)
}

// isSystem reports whether dir is one of d.system, also through a symbolic link.
func (d agentDirs) isSystem(dir string) bool {
	info, err := os.Stat(dir)
	return slices.ContainsFunc(d.system, func(system string) bool {
		other, otherErr := os.Stat(system)
		return filepath.Clean(dir) == system || err == nil && otherErr == nil && os.SameFile(info, other)
	})
}

// isPacemakers recognizes Pacemaker's script wherever it is installed, by its copyright line.
func isPacemakers(program string) bool {
	if checkExecutable(program) != nil { // opening a FIFO would block
		return false
	}
	file, err := os.Open(program)
	if err != nil {
		return false
	}
	defer file.Close()
	head, err := io.ReadAll(io.LimitReader(file, 1024))
	return err == nil && bytes.Contains(head, []byte("the Pacemaker project contributors"))
}

// checkExecutable returns why a program cannot be run, nil if it can.
func checkExecutable(program string) error {
	info, err := os.Stat(program)
	switch {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("agent %s is not a file", program)
	case info.Mode().Perm()&0o111 == 0:
		return fmt.Errorf("agent %s is not executable", program)
	}
	return nil
}
