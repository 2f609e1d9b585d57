//go:build e2e

package noded

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// strandings cut the applications of a machine off, but not its heartbeats. They return the repair.
var strandings = map[string]func(*outage, *machine) func(){
	"no socket": func(_ *outage, m *machine) func() {
		m.noSocket.Store(true)
		m.killDaemon()
		return func() { m.noSocket.Store(false) }
	},
	"large packets dropped": func(o *outage, m *machine) func() {
		o.cluster.Net.DropLargePackets(m.name)
		_ = m.serving().forwarder.call(o.t.Context(), func(ctx context.Context, core gulmv1.CoreServiceClient) error { // it times out
			_, err := core.Nodes(ctx, &gulmv1.NodesRequest{Node: strings.Repeat("x", 2000)})
			return err
		})
		return o.cluster.Net.RepairUplinks
	},
}

// strandedTime would be long enough for a fence by a probe.
const strandedTime = 4 * time.Minute

func forStrandings(t *testing.T, test func(o *outage, strand func(machine string) (repair func()))) {
	for name, strand := range strandings {
		t.Run(name, func(t *testing.T) {
			inOutage(t, 1, func(o *outage) { test(o, func(machine string) func() { return strand(o, o.machine(machine)) }) })
		})
	}
}

// A leader keeps its lock while a standby waits, so a wait shows no harm.
func TestStranded_ApplicationKeepsItsLockUntilItExits(t *testing.T) {
	forStrandings(t, func(o *outage, strand func(string) func()) {
		j := o.hold(client.ReleaseLocks)
		strand("n1")
		if o.isGranted("backup", strandedTime) {
			o.t.Error("the lock of an application at work has moved")
		}
		j.exit()
		if !o.isGranted("backup", 10*time.Second) {
			o.t.Error("the lock outlives the application")
		}
		o.wantFenced(false)
	})
}

// Together their logouts are larger than a packet.
func TestStranded_ManyExitsDoNotBlockTheHeartbeats(t *testing.T) {
	inOutage(t, 1, func(o *outage) {
		all := []*job{o.hold(client.ReleaseLocks)}
		for i := range 40 {
			all = append(all, o.lock("n1", strconv.Itoa(i), client.ReleaseLocks, time.Minute))
		}
		strandings["large packets dropped"](o, o.machine("n1"))
		time.Sleep(30 * time.Second)
		for _, j := range all {
			j.exit()
		}
		time.Sleep(time.Minute)
		if !o.isGranted("backup", 10*time.Second) {
			o.t.Error("the lock outlives the application")
		}
		o.wantFenced(false)
	})
}

func TestStranded_JobFinishesAndReleases(t *testing.T) {
	forStrandings(t, func(o *outage, strand func(string) func()) {
		m := o.machine("n1")
		p := m.start()
		cfg := client.Config{Log: o.log}
		m.asProgram(p, "job", client.ReleaseLocks, 0)(&cfg)
		ctx, cancel := context.WithCancel(o.t.Context())
		defer cancel()
		_ = client.RunLocked(ctx, "backup", func(context.Context) error { // its logout gets no answer
			strand("n1")
			if o.isGranted("backup", strandedTime) {
				o.t.Error("the lock of a job at work has moved")
			}
			return nil
		}, client.WithConfig(cfg), client.WithLockspace("jobs", client.JoinOptions{}))
		m.end(p)
		if !o.isGranted("backup", 10*time.Second) {
			o.t.Error("the lock outlives the job")
		}
		o.wantFenced(false)
	})
}
