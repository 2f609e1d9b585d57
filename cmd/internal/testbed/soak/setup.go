package soak

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lock_gulmd/proto/identity"
)

// This file creates the cluster with the commands of the quick start.

// The default ports.
const corePort, raftPort = "40040", "40041"

// setUp runs "gulm_tool init", whose directory replaces the launcher's configuration, and joins all machines but the spare.
func (s *soak) setUp(socket string) error {
	args := []string{
		s.Binary("gulm_tool"), "init", clusterName, "--dir", s.ConfigDir(),
		"--device", "pdu", "agent=" + asAgent, "socket=" + socket, "proves=power", fmt.Sprint("timeout=", agentTimeout.Seconds()),
	}
	for _, m := range s.members() {
		args = append(args, m.description()...)
	}
	serverOnly := slices.DeleteFunc(slices.Clone(s.Servers), func(name string) bool { return s.machines[name].isNode() })
	if len(serverOnly) > 0 {
		args = append(args, "--server-only", strings.Join(serverOnly, ","))
	}
	if err := errors.Join(os.RemoveAll(s.ConfigDir()), run(args...)); err != nil {
		return err
	}
	for _, m := range s.members() {
		if err := m.join(); err != nil {
			return err
		}
	}
	admin := filepath.Join(s.ConfigDir(), "admin-admin")
	files := identity.Files{Cert: admin + ".pem", Key: admin + ".key", CA: filepath.Join(s.ConfigDir(), "ca.pem")}
	source, err := identity.Open(files, func(*identity.Credentials) error { return nil })
	if err == nil {
		s.AdminTLS = identity.Dialing(source.Current, nil)
	}
	return err
}

// members returns the machines in nodes.ccs.
func (s *soak) members() []*machine {
	return s.named(slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Servers, s.nodeNames())))))
}

func (s *soak) named(names []string) (machines []*machine) {
	for _, name := range names {
		machines = append(machines, s.machines[name])
	}
	return machines
}

// description returns the machine as "init" and "server add" take it.
func (m *machine) description() []string {
	if m.isWitness() {
		return []string{m.Name, m.IP}
	}
	return []string{m.Name, m.IP, "--fence", "pdu", "port=" + m.Name}
}

func (m *machine) root() string { return m.s.Path("machines", m.Name) }

func (m *machine) configDir() string { return filepath.Join(m.root(), "etc/gulm") }

// join installs the machine's bundle. All processes run as root, and the host's kernel DLM is left alone.
func (m *machine) join() error {
	err := os.MkdirAll(m.configDir(), 0o755)
	for name, text := range map[string]string{
		"etc/hostname":             m.Name + "\n",
		"etc/passwd":               "gulm:x:0:0::/:/bin/false\n",
		"etc/gulm/gulm_noded.toml": "group = \"root\"\nkernel_dlm = false\n",
		"etc/gulm/lock_gulmd.toml": fmt.Sprintf("agent_path = %q\nlog_store = %q\n", m.s.Path("bin"), m.s.logStore),
	} {
		path := filepath.Join(m.root(), name)
		if _, missing := os.Stat(path); missing != nil {
			err = errors.Join(err, os.WriteFile(path, []byte(text), 0o644))
		}
	}
	if err != nil {
		return err
	}
	return run("env", "PATH="+m.s.Path("bin"), "gulm_tool", "join", "--root", m.root(), "--no-services", filepath.Join(m.s.ConfigDir(), m.Name+".bundle"))
}

// wipeServer removes what the manual says to remove before a lock server is added again.
func (m *machine) wipeServer() error {
	files, err := filepath.Glob(filepath.Join(m.configDir(), "*.ccs"))
	for _, path := range append(files, m.MembershipDir, m.DataDir) {
		err = errors.Join(err, m.withFile(path, os.RemoveAll))
	}
	return err
}
