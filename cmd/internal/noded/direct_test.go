//go:build e2e

package noded

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/peer"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// lookPeriod is how often a node daemon compares the deadlines of its jobs with the clock.
const lookPeriod = 100 * time.Millisecond

// direct calls the services of n1's simulated node daemon without the client library, which repeats many of its checks.
type direct struct {
	*outage
	*nodeDaemon
	n1    *machine
	local localService
}

func withDirect(t *testing.T, test func(*direct)) {
	inOutage(t, 1, func(o *outage) {
		synctest.Wait() // orders the start of the daemon before the changes that a test makes to it
		d := &direct{outage: o, n1: o.machine("n1")}
		d.findDaemon()
		test(d)
	})
}

func (d *direct) findDaemon() {
	d.n1.mu.Lock()
	defer d.n1.mu.Unlock()
	d.nodeDaemon = d.n1.daemon.nodeDaemon
	d.local = d.forwarder.localService()
}

// restart replaces the daemon by its next process.
func (d *direct) restart() {
	d.n1.killDaemon()
	time.Sleep(2 * time.Second)
	d.findDaemon()
}

func (d *direct) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *direct) wantFate(what string, s *testbed.Sleeper, want syscall.Signal) {
	d.t.Helper()
	s.WantFate(d.t, what, want)
}

// applicant is a caller of the daemon. Signals go to its sleeper, which outlives machine.end as a job would.
type applicant struct {
	*testbed.Sleeper
	sim     *simulated
	ctx     context.Context
	loginID []byte
	session uint64
}

func (d *direct) newApplicant() *applicant {
	a := &applicant{Sleeper: testbed.StartSleeper(d.t), sim: d.n1.start()}
	d.n1.mu.Lock()
	defer d.n1.mu.Unlock()
	a.sim.Process = a.ID
	a.ctx = peer.NewContext(d.t.Context(), &peer.Peer{AuthInfo: programs.Caller{Process: a.ID}})
	a.loginID = binary.BigEndian.AppendUint64(make([]byte, 8), uint64(a.ID.PID))
	return a
}

func (d *direct) tryLogin(a *applicant, program *gulmv1.Program) error {
	reply, err := d.forwarder.Login(a.ctx, &gulmv1.LoginRequest{LoginId: a.loginID, Process: "app", Program: program})
	a.session = reply.GetSession()
	return err
}

func (d *direct) loggedIn(onEnd client.ProgramEnd, lease time.Duration) *applicant {
	d.t.Helper()
	a := d.newApplicant()
	d.must(d.tryLogin(a, &gulmv1.Program{OnEnd: gulmv1.ProgramEnd(onEnd), LeaseMs: lease.Milliseconds()}))
	return a
}

// addJob makes the sleeper of an applicant its job.
func (d *direct) addJob(a *applicant, lease time.Duration, outer ...[]byte) (id string, err error) {
	reply, err := d.local.AddJob(a.ctx, &gulmv1.AddJobRequest{
		LoginId: a.loginID, OuterLoginIds: outer, Exec: true, CommandOnly: true, NoCgroup: "test", LeaseMs: lease.Milliseconds(),
	})
	return reply.GetJob(), err
}

// withJob logs in an applicant that has a job.
func (d *direct) withJob(lease time.Duration) *applicant {
	d.t.Helper()
	a := d.loggedIn(client.ReleaseLocks, 0)
	_, err := d.addJob(a, lease)
	d.must(err)
	return a
}

func (d *direct) fileOf(a *applicant, dir string) string {
	return filepath.Join(d.n1.runDir, dir, hex.EncodeToString(a.loginID))
}

// heir starts a process that has nothing of an applicant but its lock descriptor.
func (d *direct) heir(a *applicant) *testbed.Sleeper {
	d.t.Helper()
	return testbed.StartHolder(d.t, d.fileOf(a, names.FamilyDir))
}

// wantSession checks whether the lock server still has the session of an applicant after some heartbeats.
func (d *direct) wantSession(when string, a *applicant, want bool) {
	d.t.Helper()
	time.Sleep(3 * time.Second)
	status, err := d.cluster.Status("lk1")
	d.must(err)
	got := false
	for _, n := range status.GetNodes() {
		for _, s := range n.GetSessions() {
			got = got || s.GetSession() == a.session
		}
	}
	if got != want {
		d.t.Fatalf("%s: the session exists: %v, want %v", when, got, want)
	}
}

// withManualPasses is withDirect for a test that runs all passes itself.
func withManualPasses(t *testing.T, test func(*direct)) {
	withDirect(t, func(d *direct) {
		d.programs.Cancel()
		test(d)
	})
}

func (d *direct) recordOf(a *applicant) *programs.Record { return d.programs.Find(a.loginID) }

// unsentKills returns how many reports of killed jobs a run directory has.
func unsentKills(runDir string) int {
	files, _ := os.ReadDir(filepath.Join(runDir, programs.KilledDir))
	return len(files)
}

func (d *direct) logOut(a *applicant) error {
	return errorOf(d.forwarder.Logout(a.ctx, &gulmv1.LogoutRequest{LoginId: a.loginID, Session: a.session}))
}
