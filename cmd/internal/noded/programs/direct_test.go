package programs

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/peer"

	"lock_gulmd/client"
	"lock_gulmd/client/daemon"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
)

// direct has the programs of a node that is logged in. Nothing watches them, so a test runs all passes itself.
type direct struct {
	t        *testing.T
	log      *slog.Logger
	programs *Programs
	local    Service
}

var nodeSession = DaemonSession{Number: 7, Expiry: 6 * time.Second}

// realKernel is that of this machine, which keeps running.
type realKernel struct{ proc.Linux }

func (realKernel) ShutsDown() bool { return false }

// willingServers accept every call.
type willingServers struct{}

func (willingServers) AskLogin(_ context.Context, r *Record) (*gulmv1.LoginReply, error) {
	return &gulmv1.LoginReply{Session: uint64(r.PID)}, nil
}

func (willingServers) AskLogout(context.Context, *Record, uint64, bool) error { return nil }
func (willingServers) ShowKeepers([]*gulmv1.Keepers)                          {}
func (willingServers) Expiry() time.Duration                                  { return nodeSession.Expiry }
func (willingServers) Pace(ctx context.Context, _ int) error                  { return ctx.Err() }

func withManualPasses(t *testing.T, test func(*direct)) {
	dir := proctest.MemoryDir(t)
	writeProof(t, dir)
	synctest.Test(t, func(t *testing.T) {
		d := &direct{t: t, log: slog.New(slog.DiscardHandler)}
		p, err := Open(dir, willingServers{}, realKernel{}, d.log)
		d.must(err)
		defer p.Close()
		p.Cancel() // guardLeases would read the clock of the real host
		d.programs, d.local = p, Service{Programs: p}
		test(d)
	})
}

// writeProof records an acknowledged heartbeat as the library does, and checks that the library reads it.
func writeProof(t *testing.T, dir string) {
	proof := binary.LittleEndian.AppendUint64(nil, nodeSession.Number)
	proof = binary.LittleEndian.AppendUint64(proof, uint64(host.SinceBoot()))
	proof = binary.LittleEndian.AppendUint32(proof, crc32.ChecksumIEEE(proof))
	err := os.WriteFile(filepath.Join(dir, "proof"), proof, 0o600)
	if session, silence, known := daemon.Silence(dir); !known || session != nodeSession.Number || silence.Abs() > time.Hour {
		t.Fatalf("the proof shows session %d, silent for %v: %v", session, silence, err)
	}
}

// applicant is a caller. Signals go to its sleeper.
type applicant struct {
	*testbed.Sleeper
	ctx     context.Context
	loginID []byte
}

func (d *direct) newApplicant() *applicant {
	a := &applicant{Sleeper: testbed.StartSleeper(d.t)}
	a.ctx = peer.NewContext(d.t.Context(), &peer.Peer{AuthInfo: Caller{Process: a.ID}})
	a.loginID = binary.BigEndian.AppendUint64(make([]byte, 8), uint64(a.ID.PID))
	return a
}

func (d *direct) tryLogin(a *applicant, program *gulmv1.Program) error {
	r, err := d.programs.Add(Caller{Process: a.ID}, &gulmv1.LoginRequest{LoginId: a.loginID, Process: "app", Program: program}, nodeSession)
	if err != nil {
		return err
	}
	return errorOf(d.programs.LogIn(a.ctx, r, func() error { return nil }))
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
	s.WantFate(d.t, what, want)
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

// heir starts a process that has nothing of an applicant but its lock descriptor.
func (d *direct) heir(a *applicant) *testbed.Sleeper {
	d.t.Helper()
	return testbed.StartHolder(d.t, d.fileOf(a, FamilyDir))
}
