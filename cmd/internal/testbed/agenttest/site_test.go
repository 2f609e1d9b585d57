//go:build e2e

package agenttest

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// settings let all machines fail at once, and shorten the waits. The rehearsals are started by the test, so that every
// request after a failure belongs to the fence. The expiry of 10 s allows for a busy host.
const settings = `heartbeat_rate = 1  allowed_misses = 9  fence_servers = "no"  breaker_nodes = 0  breaker_percent = 100
	fence_rehearsal_interval = 0  fence_retry_pause = 1  fence_retry_pause_max = 2  fence_settle_time = 1`

// niceScript runs a binary at a lower priority.
const niceScript = "#!/bin/sh\nexec nice -n %d %s \"$@\"\n"

// survivor is the node that waits for the locks of all others.
const survivor = "next"

// params are the keys of a device in fence.ccs. The values are strings or numbers.
type params map[string]any

func (p params) String() string {
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(p)) {
		fmt.Fprintf(&text, "%s = %#v ", key, p[key])
	}
	return text.String()
}

// site is the lock servers and one machine for each scenario. Each machine has a device of its own, so that no
// fence waits for another. All scenarios run at once, and share one failover.
type site struct {
	*testbed.Cluster
	t        *testing.T
	device   device
	machines []*machine
}

// newSite returns when each machine holds its lock and writes, and the survivor has asked for all locks.
func newSite(t *testing.T, d device, scenarios []scenario) *site {
	t.Helper()
	s := &site{t: t, device: d}
	cfg := localcluster.Config{
		Nodes: []string{survivor}, Settings: settings, Devices: `operator { agent = "fence_manual" }`,
		Self: []string{writerBinary}, Binaries: map[string]string{},
		// A server that starts with a nice value of 0 raises its priority, and its agents inherit that. Dozens of Python
		// interpreters start here at once, and would starve the nodes and the tests of other packages.
		Scripts: map[string]string{
			"lock_gulmd": fmt.Sprintf(niceScript, 1, filepath.Join(binDir, "lock_gulmd")),
			d.agent:      fmt.Sprintf(niceScript, 3, proctest.Need(t, d.agent)),
		},
		Methods: func(name string) string {
			if name == survivor || strings.HasPrefix(name, "lk") {
				return "manual { operator { } }"
			}
			return fmt.Sprintf("only { device_%s { } }", name)
		},
	}
	for _, name := range []string{"gulm_noded", "gulm_tool"} {
		cfg.Binaries[name] = filepath.Join(binDir, name)
	}
	if slices.ContainsFunc(scenarios, func(sc scenario) bool { return sc.params["action"] == "off" }) {
		cfg.Servers = []string{"lk1"} // several would not bootstrap
	}
	maps.Copy(cfg.Scripts, d.scripts)
	s.Cluster = testbed.NewCluster(t, cfg)
	s.Must(buildBinaries())
	for i, sc := range scenarios {
		m := &machine{scenario: sc, t: t, name: fmt.Sprint("n", i+1), state: running, granted: make(chan struct{})}
		p := d.attach(s, m)
		p["agent"] = d.agent
		maps.Copy(p, sc.params)
		s.Devices += fmt.Sprintf("\n  device_%s { %v}", m.name, p)
		s.Nodes = append(s.Nodes, m.name)
		s.machines = append(s.machines, m)
	}
	s.Must(s.WriteConfig())
	s.StartServers()
	s.Must(s.WaitReady(t.Context()))
	// Each step is started on all machines before the next one waits for it.
	for _, step := range []func(*machine){s.startNode, s.takeLock, s.startWriter} {
		for _, m := range s.machines {
			step(m)
		}
	}
	s.requestLocks()
	return s
}

func (s *site) startNode(m *machine) {
	s.t.Helper()
	m.host = s.Machine(m.name)
	_, err := m.host.StartNode()
	s.Must(err)
}

// takeLock asks for the lock that has the machine's name.
func (s *site) takeLock(m *machine) {
	s.t.Helper()
	s.Must(m.host.WaitNode(s.t.Context()))
	// The command survives a power cut of gulm_tool, so it ends with the test binary.
	hold := fmt.Sprintf("echo LOCKED; exec tail --pid=%d -f /dev/null", os.Getpid())
	_, err := m.host.Start(m.name+"-holder", m.host.Command("gulm_tool", "run", "--lock", m.name, "--", "sh", "-c", hold))
	s.Must(err)
}

// startWriter starts the application once the lock is held.
func (s *site) startWriter(m *machine) {
	s.t.Helper()
	proctest.Eventually(s.t, func() string {
		if log := s.Process(m.name + "-holder").Log(); !strings.Contains(log, "LOCKED") {
			return fmt.Sprintf("%v does not hold its lock: %s\n%s", m, log, m.host.Node().Log())
		}
		return ""
	})
	var err error
	m.disk, err = os.OpenFile(s.Path(m.name+".disk"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	s.Must(err)
	s.t.Cleanup(func() { _ = m.disk.Close() })
	cmd := m.host.Command(writerBinary)
	cmd.Stdout = m.disk
	m.writer, err = m.host.Start(m.name+"-writer", cmd)
	s.Must(err)
}

func (s *site) requestLocks() {
	s.t.Helper()
	ls, err := s.Login(survivor).Join(s.t.Context(), client.DefaultLockspace, client.JoinOptions{})
	s.Must(err)
	var waiting sync.WaitGroup
	s.t.Cleanup(waiting.Wait)
	for _, m := range s.machines {
		waiting.Go(func() {
			if _, err := ls.Lock(s.t.Context(), m.name, client.EX); err == nil {
				m.markGrant()
			} else if s.t.Context().Err() == nil {
				s.t.Errorf("request for the lock of %v: %v", m, err)
			}
		})
	}
}

// admin calls the master until the call succeeds. A rehearsal runs the agents of all machines, four at a time.
func (s *site) admin(call func(context.Context, gulmv1.AdminServiceClient) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*proctest.Deadline)
	defer cancel()
	s.Must(s.Wait(ctx, "the master", func(ctx context.Context) error {
		conn, err := s.Machine(s.Master()).Dial()
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		return call(ctx, gulmv1.NewAdminServiceClient(conn))
	}))
}

// rehearse tests all devices, as the master does after a login. Exactly the scenarios that expect an alarm must get one.
func (s *site) rehearse() {
	s.t.Helper()
	s.admin(func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		reply, err := admin.RehearseFence(ctx, &gulmv1.RehearseFenceRequest{})
		if err != nil {
			return err
		}
		for _, m := range s.machines {
			outlets := slices.DeleteFunc(slices.Clone(reply.GetOutlets()), func(o *gulmv1.FenceRehearsal) bool { return o.GetNode() != m.name })
			alarm := slices.ContainsFunc(outlets, func(o *gulmv1.FenceRehearsal) bool { return o.GetAlarm() != "" })
			if len(outlets) == 0 || alarm != m.alarm {
				return fmt.Errorf("rehearsal of %v: want an alarm: %t, got %v", m, m.alarm, outlets)
			}
		}
		return nil
	})
}

// ledger returns the master's record of a machine's fences.
func (s *site) ledger(m *machine) (ledger *gulmv1.FenceLedger) {
	s.t.Helper()
	s.admin(func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		reply, err := admin.Fences(ctx, &gulmv1.FencesRequest{Node: m.name})
		if err == nil {
			ledger = reply.GetNodes()[0]
		}
		return err
	})
	return ledger
}
