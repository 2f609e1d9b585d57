package soak

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// serverNames are the machines with a disk for a lock server. The last is a spare for "server add".
var serverNames = []string{"lk1", "lk2", "lk3", spareName}

const (
	spareName     = "lk4"
	defaultLayout = "combined"
)

// layout says which machines are nodes.
type layout struct {
	// nodedNames run a node daemon, applications and jobs.
	nodedNames []string
	// directNames run a worker that logs in by itself, and loadNames a load that does.
	directNames, loadNames []string
	// witness is set if lock servers that are no nodes have no fence method.
	witness bool
}

// layouts has the values of --layout.
var layouts = map[string]layout{
	defaultLayout: {nodedNames: serverNames[:3]},
	"dedicated":   {directNames: []string{"n1", "n2"}, nodedNames: []string{"n3", "n4"}, loadNames: []string{"n5"}},
	"witness":     {nodedNames: serverNames[:2], witness: true},
}

// fencesServers are the kinds that need a fence method for every lock server.
var fencesServers = []string{"add-remove-server", "blackout-job", "fence-power-cut"}

// fitWitness removes those from the selected kinds. It fails if the value of --faults has one of them by name.
func fitWitness(selected []kind, list string) ([]kind, error) {
	for name := range strings.SplitSeq(list, ",") {
		if slices.Contains(fencesServers, name) {
			return nil, fmt.Errorf("--faults: %s needs a fence method for every lock server, and a witness has none", name)
		}
	}
	return slices.DeleteFunc(selected, func(k kind) bool { return slices.Contains(fencesServers, k.name) }), nil
}

func (l layout) nodeNames() []string { return slices.Concat(l.directNames, l.nodedNames, l.loadNames) }

// combined reports whether the nodes run lock servers too.
func (l layout) combined() bool { return slices.Contains(l.nodedNames, serverNames[0]) }

func (m *machine) isNode() bool { return slices.Contains(m.s.nodeNames(), m.Name) }

func (m *machine) isWitness() bool { return m.s.witness && !m.isNode() }

// addServices gives each machine the services of its roles. Those that are disabled are started by faults.
func (s *soak) addServices() error {
	for _, name := range serverNames {
		m := s.machines[name]
		if err := m.addDaemon(roleServer, m.serverCommand(), "lock_gulmd.service"); err != nil {
			return err
		}
		m.service(roleServer).disabled = name == spareName
	}
	for i, name := range s.directNames {
		m := s.machines[name]
		m.addWriter(roleClient, m.directCommand(fmt.Sprint("--cache=", i == 1)), kernelPrefix)
	}
	for _, name := range s.loadNames {
		m := s.machines[name]
		m.addWriter(roleLoad, m.directCommand("--load"))
	}
	for i, name := range s.nodedNames {
		m := s.machines[name]
		if err := m.addDaemon(roleNoded, m.nodeCommand(), "gulm_noded.service"); err != nil {
			return err
		}
		m.addWriter(roleApp, m.workerCommand(fmt.Sprint("--cache=", i == 1)), kernelPrefix)
		m.addWriter(roleLoad, m.workerCommand("--load"), holderPrefix)
		m.addWriter(roleJob, m.Command("gulm_tool", "run", "--lock", "job", "--", "sh", "-c", jobScript, s.Path(sharedFile)))
		m.addService(roleClient, m.directCommand()).disabled = true
		m.addService(roleBackup, m.Command("gulm_tool", "run", "--lock", name, "--", "sleep", "infinity")).disabled = true
	}
	return nil
}

// addWriter adds a service that must get locks after each fault, under its own name and with each of the prefixes.
func (m *machine) addWriter(role string, cmd *exec.Cmd, prefixes ...string) {
	name := m.addService(role, cmd).name()
	m.s.writers = append(m.s.writers, name)
	for _, prefix := range prefixes {
		m.s.writers = append(m.s.writers, prefix+name)
	}
	if role == roleLoad {
		m.s.loads = append(m.s.loads, name)
	}
}

func (m *machine) serverCommand() *exec.Cmd {
	return m.Command("lock_gulmd", "--config", m.configDir(), "--name", m.Name, "--data-dir", m.DataDir, "--membership-dir", m.MembershipDir)
}

func (m *machine) nodeCommand(args ...string) *exec.Cmd {
	return m.Command("gulm_noded", append([]string{"--config", m.configDir()}, args...)...)
}

func (m *machine) workerCommand(args ...string) *exec.Cmd {
	return m.Command(asWorker, append([]string{"--dir", m.s.Dir, "--seed", fmt.Sprint(m.s.seed)}, args...)...)
}

// directCommand returns a worker that logs in with the machine's certificate, without the node daemon.
func (m *machine) directCommand(args ...string) *exec.Cmd {
	for _, name := range []string{"node.pem", "node.key", "ca.pem"} {
		args = append(args, "--tls", filepath.Join(m.configDir(), name))
	}
	return m.workerCommand(append(args, "--node", m.Name, "--servers", strings.Join(m.s.Addresses(), ","))...)
}
