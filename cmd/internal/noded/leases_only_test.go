//go:build e2e

package noded

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// newLeasesFarm starts a leases-only cluster with the nodes n1 and n2.
func newLeasesFarm(t *testing.T, settings string) *farm {
	t.Helper()
	t.Parallel()
	f := &farm{t: t, procs: map[string]*command{}, Cluster: testbed.NewCluster(t, localcluster.Config{
		Name: "farm", Servers: []string{"lk1"}, Nodes: []string{"n1", "n2"}, Settings: settings, Methods: func(string) string { return "" },
	})}
	f.StartServer("lk1")
	return f.startNodes()
}

const longLease = testbed.LongExpiry + " cluster_lease = 600"

func (f *farm) endHold() error {
	conn, err := grpc.NewClient(f.Addresses()[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	f.Must(err)
	defer conn.Close()
	_, err = gulmv1.NewAdminServiceClient(conn).EndHold(f.t.Context(), &gulmv1.EndHoldRequest{Lockspace: []byte("jobs"), Name: []byte("job"), Operator: "alice"})
	return gulmerr.FromStatus(err)
}

func TestLeasesOnly_RunRequestsTheLease(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 6")
	job := f.run("n1", "trap '' TERM; echo held; sleep 1000")
	job.reads(t, "held")
	f.Kill("lk1")
	job.ends(t)
}

func TestLeasesOnly_RejectsWithTheReason(t *testing.T) {
	f := newLeasesFarm(t, longLease)
	for option, want := range map[string]string{"plain": "no fence device", "keep": "leases only", "fence": "leases only"} {
		if line, _ := f.holder(option, "n1", option).reads(t, "error"); !strings.Contains(line, want) {
			t.Errorf("%s: %s", option, line)
		}
	}
	if p := f.run("n1", "true", "--lockspace", "x", "--lease", "11m"); p.ends(t) != runcmd.ExitFailed || !strings.Contains(said(p), "at most 10m") {
		t.Error(p.Log)
	}
	f.run("n1", "echo held", "--lockspace", "x", "--lease", "10m").reads(t, "held")
}

func TestLeasesOnly_HoldOutlastsTheDaemon(t *testing.T) {
	f := newLeasesFarm(t, longLease)
	f.run("n1", "true", "--min-hold", "1h").ends(t)
	f.procs["n1"].End(syscall.SIGTERM)
	f.wantTaken(t, "n2")
}

func TestEndHold_OnlyOfAFinishedJob(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *farm{
		"fencing": func(t *testing.T) *farm { return newFarm(t, 1, "n1", "n2") },
		"leases":  func(t *testing.T) *farm { return newLeasesFarm(t, longLease) },
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t)
			if err := f.endHold(); !errors.Is(err, gulmerr.ErrNotPending) {
				t.Errorf("free lock: %v", err)
			}
			job := f.run("n1", "echo held; read line", "--min-hold", "1h")
			job.reads(t, "held")
			if err := f.endHold(); !errors.Is(err, gulmerr.ErrInUse) {
				t.Fatalf("running job: %v", err)
			}
			job.say(t, "")
			job.ends(t)
			f.wantTaken(t, "n2")
			f.eventually("the end of the hold", func() bool { return f.endHold() == nil })
			f.run("n1", "echo held", "--wait", "0").reads(t, "held")
			f.procs["n1"].End(syscall.SIGTERM)
			f.noneFenced()
		})
	}
}
