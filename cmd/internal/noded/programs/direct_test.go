package programs

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/peer"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// direct has the programs of a node that is logged in.
type direct struct {
	t        *testing.T
	dir      string
	kernel   *machine
	programs *Programs
	local    Service
}

var nodeSession = DaemonSession{Number: 7, Expiry: 6 * time.Second}

// realKernel is that of this machine, which keeps running.
type realKernel struct{ proc.Linux }

func (realKernel) ShutsDown() bool { return false }

func (realKernel) StartGuard(string) (jobtree.Process, net.Conn, error) {
	return jobtree.Process{}, nil, errors.ErrUnsupported
}

// machine has real processes, the clock of the bubble, and a guard that only answers. A test changes it while no goroutine runs.
type machine struct {
	realKernel
	boot    time.Time
	session uint64
	silence time.Duration
	// isDeaf: its processes ignore SIGTERM. guardErr keeps a guard from starting.
	isDeaf   bool
	guardErr error
	// searches is full during each one.
	searches chan struct{}

	mu   sync.Mutex
	sent map[jobtree.Process][]syscall.Signal
	// attempts counts the calls by their names. The first of each fail, as many as failures says.
	attempts map[string]int
	failures int
}

func (m *machine) fails(call string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.attempts[call]++
	return m.attempts[call] <= m.failures
}

func (m *machine) Uptime() time.Duration { return time.Since(m.boot) }

// Silence is unknown in session 0.
func (m *machine) Silence(string) (uint64, time.Duration, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.session, m.silence, m.session != 0
}

func (m *machine) Signal(p jobtree.Process, signal syscall.Signal) error {
	if m.fails(signal.String()) {
		return syscall.EMFILE
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sent[p] = append(m.sent[p], signal); m.isDeaf && signal == syscall.SIGTERM {
		return nil
	}
	return p.Signal(signal)
}

func (m *machine) FindHolders(descriptors []jobtree.Descriptor) {
	m.searches <- struct{}{}
	defer func() { <-m.searches }()
	if !m.fails("search") {
		jobtree.FindHolders(descriptors)
	}
}

func (m *machine) StartGuard(string) (jobtree.Process, net.Conn, error) {
	if m.guardErr != nil {
		return jobtree.Process{}, nil, m.guardErr
	}
	own, its := net.Pipe()
	go func() {
		for lines := bufio.NewScanner(its); lines.Scan(); {
			_, _ = its.Write([]byte("+")) // the line may have ended
		}
	}()
	return jobtree.Process{}, own, nil
}

// willingServers accept every call.
type willingServers struct{}

func (willingServers) AskLogin(_ context.Context, r *Record, _ *gulmv1.LoginRequest) (*gulmv1.LoginReply, error) {
	return &gulmv1.LoginReply{Session: uint64(r.PID)}, nil
}

func (willingServers) AskLogout(context.Context, *Record, uint64, bool) error { return nil }
func (willingServers) ShowKeepers([]*gulmv1.Keepers)                          {}
func (willingServers) Expiry() time.Duration                                  { return nodeSession.Expiry }
func (willingServers) Pace(ctx context.Context, _ int) error                  { return ctx.Err() }

var quiet = slog.New(slog.DiscardHandler)

// withManualPasses runs a test in which nothing watches the programs, or compares their deadlines with the clock.
func withManualPasses(t *testing.T, test func(*direct)) {
	dir := proctest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		d := &direct{t: t, dir: dir, kernel: &machine{
			boot: time.Now().Add(-time.Hour), session: nodeSession.Number, searches: make(chan struct{}, 1),
			sent: map[jobtree.Process][]syscall.Signal{}, attempts: map[string]int{},
		}}
		d.restart()
		defer func() { d.programs.Close() }()
		test(d)
	})
}

// restart continues with the daemon's next process.
func (d *direct) restart() {
	d.open(d.kernel)
	d.programs.Cancel()
	d.programs.Restore()
}

// open is restart for one that works by itself.
func (d *direct) open(k Kernel) {
	if d.programs != nil {
		d.programs.Close()
	}
	p, err := Open(d.dir, willingServers{}, k, jobs.CgroupsOff, quiet)
	d.must(err)
	d.programs, d.local = p, Service{Programs: p}
	synctest.Wait()
}

// passAfter lets time go by, and then acts on all deadlines.
func (d *direct) passAfter(pause time.Duration) {
	time.Sleep(pause)
	d.programs.jobs.Enforce()
	synctest.Wait()
}

// guard acts on a silence of the node. over says that it has a new session.
func (d *direct) guard(silence time.Duration, over bool) {
	d.kernel.mu.Lock()
	if d.kernel.silence = silence; over {
		d.kernel.session++
	}
	d.kernel.mu.Unlock()
	d.passAfter(time.Nanosecond)
}

// wantSent checks all signals that a process has had. Only SIGKILL may be repeated.
func (d *direct) wantSent(what string, s *testbed.Sleeper, want ...syscall.Signal) {
	d.t.Helper()
	synctest.Wait()
	d.kernel.mu.Lock()
	defer d.kernel.mu.Unlock()
	sent := d.kernel.sent[s.ID.InJob()]
	if got := slices.CompactFunc(slices.Clone(sent), func(a, b syscall.Signal) bool { return a == b && a == kill }); !slices.Equal(got, want) {
		d.t.Errorf("%s has had %v, want %v", what, sent, want)
	}
}

const term, cont, kill, spared = syscall.SIGTERM, syscall.SIGCONT, syscall.SIGKILL, testbed.Spared

// The deadlines of a lease, on nodes that expire after 6 s.
const shortLease, termAt, killAt = 11 * time.Second, 8 * time.Second, 10 * time.Second

// applicant is a caller. Signals go to its sleeper.
type applicant struct {
	*testbed.Sleeper
	ctx     context.Context
	loginID []byte
}

func (d *direct) newApplicant() *applicant { return d.applicantOf(testbed.StartSleeper(d.t)) }

func (d *direct) applicantOf(s *testbed.Sleeper) *applicant {
	a := &applicant{Sleeper: s, ctx: peer.NewContext(d.t.Context(), &peer.Peer{AuthInfo: Caller{Process: s.ID}})}
	a.loginID = []byte(rand.Text())[:LoginIDBytes]
	return a
}

func (d *direct) recordOf(a *applicant) *Record { return d.programs.Find(a.loginID) }

func (d *direct) tryLogin(a *applicant, program *gulmv1.Program) error {
	r, err := d.programs.Add(Caller{Process: a.ID}, &gulmv1.LoginRequest{LoginId: a.loginID, Process: "app", Program: program}, Request{}, nodeSession)
	if err != nil {
		return err
	}
	return errorOf(d.programs.LogIn(a.ctx, r, nil, func() error { return nil }))
}

func (d *direct) fileOf(a *applicant, dir string) string {
	return filepath.Join(d.programs.dir, dir, hex.EncodeToString(a.loginID))
}

func errorOf[T any](_ T, err error) error { return err }

func (d *direct) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *direct) wantFate(what string, s *testbed.Sleeper, want syscall.Signal) {
	d.t.Helper()
	synctest.Wait()
	s.WantFate(d.t, what, want)
}

func (d *direct) loggedIn(onEnd client.ProgramEnd, lease time.Duration) *applicant {
	d.t.Helper()
	a := d.newApplicant()
	d.must(d.tryLogin(a, &gulmv1.Program{OnEnd: gulmv1.ProgramEnd(onEnd), LeaseMs: lease.Milliseconds()}))
	return a
}

// leasedHolder logs in a program whose lease has begun.
func (d *direct) leasedHolder(lease time.Duration) *applicant {
	a := d.loggedIn(client.ReleaseLocks, lease)
	d.must(d.programs.endWaiting(a.ctx, d.recordOf(a)))
	return a
}

func (d *direct) ask(a *applicant, req *gulmv1.AddJobRequest) (id string, err error) {
	req.LoginId = a.loginID
	reply, err := d.local.AddJob(a.ctx, req)
	return reply.GetJob(), err
}

// addJob makes the sleeper of an applicant its job.
func (d *direct) addJob(a *applicant, lease time.Duration) (id string, err error) {
	return d.ask(a, &gulmv1.AddJobRequest{Exec: true, CommandOnly: true, LeaseMs: lease.Milliseconds()})
}

// expectCommand adds a job of an application that goes on beside it.
func (d *direct) expectCommand(a *applicant, lease time.Duration) (job string) {
	d.t.Helper()
	job, err := d.ask(a, &gulmv1.AddJobRequest{LeaseMs: lease.Milliseconds()})
	d.must(err)
	return job
}

// withChild starts a sleeper with a child, which is one too but has no Fate.
func (d *direct) withChild() (parent, child *testbed.Sleeper) {
	parent, child = &testbed.Sleeper{Cmd: exec.Command("sh", "-c", "sleep 600 & echo $!; exec sleep 600")}, &testbed.Sleeper{}
	out, err := parent.Cmd.StdoutPipe()
	d.must(err)
	d.must(parent.Cmd.Start())
	d.t.Cleanup(func() { _, _ = child.ID.InJob().Signal(kill), parent.Fate() })
	var pid int
	d.must(errorOf(fmt.Fscanln(out, &pid)))
	child.ID, err = proc.Find(pid, os.Getuid())
	d.must(err)
	parent.ID, err = proc.Find(parent.Cmd.Process.Pid, os.Getuid())
	d.must(err)
	return parent, child
}

// withCommand logs in an application with a job, whose command start reports.
func (d *direct) withCommand(loginLease time.Duration, req *gulmv1.AddJobRequest) (a *applicant, command *testbed.Sleeper, start func()) {
	application, command := d.withChild()
	a = d.applicantOf(application)
	d.must(d.tryLogin(a, &gulmv1.Program{OnEnd: gulmv1.ProgramEnd(client.ReleaseLocks), LeaseMs: loginLease.Milliseconds()}))
	d.must(d.programs.endWaiting(a.ctx, d.recordOf(a)))
	job, err := d.ask(a, req)
	d.must(err)
	return a, command, func() {
		d.must(errorOf(d.local.JobStarted(a.ctx, &gulmv1.JobStartedRequest{Job: job, Pid: uint32(command.ID.PID)})))
	}
}

// awaitExit is for a process that has had a fatal signal.
func (d *direct) awaitExit(s *testbed.Sleeper) {
	d.t.Helper()
	testbed.AwaitKernel(d.t, "the exit", func() bool { return !s.ID.InJob().Alive() })
}

// wantKillReports checks how many kills have been reported since its last call.
func (d *direct) wantKillReports(when string, want int) {
	d.t.Helper()
	synctest.Wait()
	if got := len(flushedLocks(reportsIn(d.dir))); got != want {
		d.t.Errorf("%s: %d kills are reported, want %d", when, got, want)
	}
}

// withJob logs in an applicant that has a job.
func (d *direct) withJob(lease time.Duration) *applicant {
	d.t.Helper()
	a := d.loggedIn(client.ReleaseLocks, 0)
	_, err := d.addJob(a, lease)
	d.must(err)
	return a
}

// heir starts a process that has nothing of an applicant but its lock descriptor.
func (d *direct) heir(a *applicant) *testbed.Sleeper {
	d.t.Helper()
	return testbed.StartHolder(d.t, d.fileOf(a, names.FamilyDir))
}
