package testbed

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
)

// recorder is a fence agent that succeeds at once. It has no metadata, and for an off appends the node to the file that Fenced reads.
const recorder = `#!/bin/sh
call=$(cat)
case $call in *action=metadata* | *action=on*) exit ;; esac
echo "$call" | sed -n 's/^nodename=//p' >>"${0%/*}/../fenced"
`

// Settings of the expiry time.
const (
	// LongExpiry is a minute, which no stall of the host reaches.
	LongExpiry = "heartbeat_rate = 1.0 allowed_misses = 59"
	// ShortExpiry is ShortExpiryTime, for a test that waits for it. Locks are lost after a stall of 3 s.
	ShortExpiry     = "heartbeat_rate = 0.5 allowed_misses = 7"
	ShortExpiryTime = 4 * time.Second
)

// Cluster is a local cluster of one test. Its methods are for one goroutine at a time.
type Cluster struct {
	*localcluster.Cluster
	T testing.TB
	// Procs has the newest lock server process of each machine.
	Procs map[string]*proctest.Command
}

// NewCluster writes the configuration of a cluster in a temporary directory, and starts nothing. If cfg has no
// Devices, the device "switch" runs the agent fence_record, which does nothing: see Fenced.
// Nodes expire after a minute, unless cfg.Settings has heartbeat_rate or allowed_misses.
func NewCluster(t testing.TB, cfg localcluster.Config) *Cluster {
	t.Helper()
	if !strings.Contains(cfg.Settings, "heartbeat_rate") && !strings.Contains(cfg.Settings, "allowed_misses") {
		cfg.Settings += " " + LongExpiry
	}
	return NewAsShipped(t, cfg)
}

// NewAsShipped is New with the product's default expiry time.
func NewAsShipped(t testing.TB, cfg localcluster.Config) *Cluster {
	t.Helper()
	proctest.SharePriority(t)
	cfg.Dir = t.TempDir()
	t.Cleanup(func() { removeDir(t, cfg.Dir) })
	if cfg.Devices == "" {
		cfg.Devices = `switch { agent = "fence_record" proves = "power" verify = "no" }`
		cfg.Scripts = map[string]string{"fence_record": recorder}
	}
	local, err := localcluster.New(cfg)
	c := &Cluster{Cluster: local, T: t, Procs: map[string]*proctest.Command{}}
	c.Must(err)
	t.Cleanup(local.Close)
	return c
}

// removeDir tries again until the directory is gone: a fence agent outlives its killed lock server by a moment, and may create a file.
func removeDir(t testing.TB, dir string) {
	t.Helper()
	proctest.Eventually(t, func() string {
		if err := os.RemoveAll(dir); err != nil {
			return err.Error()
		}
		return ""
	})
}

// Must fails the test if there is an error.
func (c *Cluster) Must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

// StartServer starts the lock server of a machine, or starts it again on its data. args override the usual arguments.
func (c *Cluster) StartServer(name string, args ...string) *proctest.Command {
	c.T.Helper()
	c.Procs[name] = proctest.Start(c.T, c.Machine(name).ServerCommand(args...))
	return c.Procs[name]
}

// StartServers starts all lock servers and returns their master.
func (c *Cluster) StartServers() string {
	c.T.Helper()
	for _, name := range c.Servers {
		c.StartServer(name)
	}
	return c.Master()
}

// StartNode starts the node daemon of a machine and waits until it accepts connections.
func (c *Cluster) StartNode(name string, args ...string) *proctest.Command {
	c.T.Helper()
	p := proctest.Start(c.T, c.Machine(name).NodeCommand(args...))
	c.Must(c.Machine(name).WaitNode(c.T.Context()))
	return p
}

// Stop stops a running lock server as systemd does. It must exit with status 0.
func (c *Cluster) Stop(name string) {
	c.T.Helper()
	c.Procs[name].Signal(syscall.SIGTERM)
	c.Procs[name].Exits(0)
}

// Kill kills a running lock server.
func (c *Cluster) Kill(name string) {
	c.T.Helper()
	c.Procs[name].Signal(syscall.SIGKILL)
	c.Procs[name].Exits(-1)
}

// PowerCut is Kill, and removes what the machine keeps in memory.
func (c *Cluster) PowerCut(name string) {
	c.T.Helper()
	c.Kill(name)
	c.Must(c.Machine(name).PowerCut())
}

// WriteFile writes a file of the configuration directory.
func (c *Cluster) WriteFile(name, text string) {
	c.T.Helper()
	c.Must(os.WriteFile(filepath.Join(c.ConfigDir(), name), []byte(text), 0o600))
}

// Fenced returns the nodes that fence_record was called for, in order and separated by spaces.
func (c *Cluster) Fenced() string {
	c.T.Helper()
	calls, err := os.ReadFile(c.Path("fenced"))
	if !errors.Is(err, fs.ErrNotExist) {
		c.Must(err)
	}
	return strings.Join(strings.Fields(string(calls)), " ")
}

// WaitLog waits until a process has logged a text.
func (c *Cluster) WaitLog(p *proctest.Command, text string) {
	c.T.Helper()
	proctest.Eventually(c.T, func() string {
		if strings.Contains(p.Log.String(), text) {
			return ""
		}
		return fmt.Sprintf("%v has not logged %q", p.Args, text)
	})
}
