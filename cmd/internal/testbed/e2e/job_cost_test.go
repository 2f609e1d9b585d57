//go:build e2e

package e2e

import (
	"os/exec"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/internal/testbed"
)

// jobCluster starts three lock servers without TLS, and the node daemons of the first few nodes.
func jobCluster(b *testing.B, nodes []string, daemons int) *testbed.Cluster {
	c := newCluster(b, localcluster.Config{Nodes: nodes, Settings: "fence_rehearsal_interval = 0.0 heartbeat_rate = 30.0"})
	c.StartServers()
	for _, name := range nodes[:daemons] {
		c.StartNode(name)
		c.Must(c.Machine(name).WaitNode(b.Context()))
	}
	return c
}

// timeCommand runs a command that must exit with a status, and returns how long it took.
func timeCommand(b *testing.B, status int, name string, args ...string) time.Duration {
	cmd, began := exec.CommandContext(b.Context(), name, args...), time.Now()
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != status {
		b.Fatalf("%s: %v: %s", name, err, out)
	}
	return time.Since(began)
}

// medianMillis takes turns with some measurements. It pauses between them, as cron does: the kernel moves a process to a cgroup faster
// right after another.
func medianMillis(measurements ...func() time.Duration) (medians []float64) {
	const rounds = 31
	all := make([][rounds]time.Duration, len(measurements))
	for round := range rounds {
		for i, measure := range measurements {
			time.Sleep(100 * time.Millisecond)
			all[i][round] = measure()
		}
	}
	for _, times := range all {
		slices.Sort(times[:])
		medians = append(medians, times[rounds/2].Seconds()*1000)
	}
	return medians
}

// BenchmarkJob_Skipped measures the master's CPU time for a cron job whose lock is taken: alone, and beside 3,000 idle sessions on
// 300 nodes. Run it with -benchtime 1x.
func BenchmarkJob_Skipped(b *testing.B) {
	nodes := localcluster.Names("n", 300)
	c := jobCluster(b, nodes, 4)
	b.Setenv("GULM_SOCKET", c.Machine(nodes[0]).Socket())
	join := func(cfg client.Config) (*client.Lockspace, error) {
		cfg.Probes = []client.Probe{}
		n, err := client.Dial(b.Context(), cfg)
		if err != nil {
			return nil, err
		}
		b.Cleanup(func() { n.Close() })
		return n.Join(b.Context(), client.DefaultLockspace, client.JoinOptions{})
	}
	holder, err := join(c.Machine(nodes[4]).ClientConfig())
	c.Must(err)
	_, err = holder.Lock(b.Context(), "report", client.EX)
	c.Must(err)
	master := c.Procs[c.Master()]
	skip := func() time.Duration {
		return processorTime(b, master, func() {
			timeCommand(b, runcmd.ExitNotObtained, binary(b, "gulm_tool"), "run", "--lock", "report", "--wait", "0", "--min-hold", "10m", "--quiet", "--", "true")
		})
	}
	alone := medianMillis(skip)[0]

	var logins errgroup.Group
	logins.SetLimit(16)
	for i := 5; i < 3000; i++ {
		cfg := client.Config{Socket: c.Machine(nodes[1+i%3]).Socket()}
		if i < len(nodes) {
			cfg = c.Machine(nodes[i]).ClientConfig()
		}
		logins.Go(func() error { _, err := join(cfg); return err })
	}
	c.Must(logins.Wait())
	for b.Loop() {
		b.ReportMetric(medianMillis(skip)[0]/alone, "ratio")
		b.ReportMetric(alone, "ms-alone")
	}
}

// BenchmarkJob_Parent measures what the parent and the guard add to "gulm_tool run". Run it with -benchtime 1x.
func BenchmarkJob_Parent(b *testing.B) {
	c := jobCluster(b, []string{"n1"}, 1)
	b.Setenv("GULM_SOCKET", c.Machine("n1").Socket())
	run := func(flags ...string) func() time.Duration {
		return func() time.Duration {
			return timeCommand(b, 0, binary(b, "gulm_tool"), slices.Concat([]string{"run"}, flags, []string{"--", "true"})...)
		}
	}
	for b.Loop() {
		ms := medianMillis(run(), run("--max-time", "1h"), run("--lockspace", "leased", "--lease", "1h"))
		b.ReportMetric(ms[1]/ms[0], "max-time-ratio")
		b.ReportMetric(ms[2]/ms[0], "lease-ratio")
	}
}
