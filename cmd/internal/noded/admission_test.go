//go:build e2e

package noded

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/noded/programs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/transport"
)

func (d *direct) frame(message any) *transport.Frame {
	data, err := transport.Codec().Marshal(message)
	d.must(err)
	frame := &transport.Frame{}
	d.must(transport.Codec().Unmarshal(data, frame))
	return frame
}

// countingStream is the stream of a caller.
type countingStream struct {
	grpc.ServerStream
	ctx  context.Context
	sent int
}

func (s *countingStream) Context() context.Context { return s.ctx }

func (s *countingStream) SendMsg(any) error {
	s.sent++
	return nil
}

func errorOf[T any](_ T, err error) error { return err }

func TestSession_ServesOnlyItsProcess(t *testing.T) {
	withDirect(t, func(d *direct) {
		attach := func(a *applicant) error {
			first := &gulmv1.SessionRequest{Attach: &gulmv1.Attach{LoginId: a.loginID, Session: a.session}}
			return errorOf(d.forwarder.admitSession(&countingStream{ctx: a.ctx}, d.frame(first)))
		}
		other := d.loggedIn(client.ReleaseLocks, 0)
		for name, call := range map[string]func(*applicant) error{
			"attach": attach,
			"Login":  func(a *applicant) error { return d.tryLogin(a, nil) },
			"AddJob": func(a *applicant) error { return errorOf(d.addJob(a, 0)) },
			"Hold":   func(a *applicant) error { return errorOf(d.local.Hold(a.ctx, &gulmv1.HoldRequest{LoginId: a.loginID})) },
			"Logout": func(a *applicant) error {
				return errorOf(d.forwarder.Logout(a.ctx, &gulmv1.LogoutRequest{LoginId: a.loginID}))
			},
			"Enclosing": func(a *applicant) error {
				return errorOf(d.local.Enclosing(a.ctx, &gulmv1.EnclosingRequest{LoginId: a.loginID}))
			},
		} {
			owner := d.loggedIn(client.ReleaseLocks, 0)
			stranger := *owner
			stranger.ctx = other.ctx
			if err := call(&stranger); !errors.Is(err, gulmerr.ErrPermission) {
				d.t.Errorf("%s by another process: %v", name, err)
			}
			if err := call(owner); err != nil {
				d.t.Errorf("%s by the owner: %v", name, err)
			}
		}
		other.session = d.forwarder.node.Session()
		if err := attach(other); !errors.Is(err, gulmerr.ErrPermission) {
			d.t.Errorf("attach to the daemon's session: %v", err)
		}
	})
}

func TestLogin_IsConfinedToTheLockspaceOfItsSocket(t *testing.T) {
	f := newConfinedFarm(t)
	const name = "lockspace-jobs.sock"
	f.dialSocket("n1", name)
	node, err := client.Dial(t.Context(), client.Config{Socket: filepath.Join(f.runDir("n1"), name)})
	f.Must(err)
	defer node.Close()
	for lockspace, want := range map[string]error{"jobs": nil, "other": gulmerr.ErrPermission} {
		if _, err := node.Join(t.Context(), lockspace, client.JoinOptions{}); !errors.Is(err, want) {
			t.Errorf("join %s: %v, want %v", lockspace, err, want)
		}
	}
}

// The daemon's next process could neither wait for the program or job, nor kill it.
func TestAdmission_NeedsARecord(t *testing.T) {
	withDirect(t, func(d *direct) {
		a := d.newApplicant()
		needs := func(name string, call func() error) {
			dir := filepath.Join(d.n1.runDir, name)
			d.must(os.Rename(dir, dir+".away"))
			if call() == nil {
				d.t.Errorf("admitted without a file in %s", name)
			}
			d.must(os.Rename(dir+".away", dir))
		}
		login := func() error { return d.tryLogin(a, nil) }
		addJob := func() error { return errorOf(d.addJob(a, 0)) }
		for _, dir := range []string{programs.RecordDir, names.FamilyDir} {
			if needs(dir, login); a.session != 0 {
				d.t.Errorf("it has a session without a file in %s", dir)
			}
		}
		d.must(login())
		needs(programs.RecordDir, login) // now for its session
		needs(jobs.Dir, addJob)
		d.must(addJob())
	})
}

func TestAdmission_NoJobAfterTheLogout(t *testing.T) {
	withDirect(t, func(d *direct) {
		a := d.withJob(0)
		d.must(errorOf(d.forwarder.Logout(a.ctx, &gulmv1.LogoutRequest{LoginId: a.loginID, AfterJobs: true})))
		if _, err := d.addJob(a, 0); !errors.Is(err, gulmerr.ErrNoSession) {
			d.t.Errorf("a further job: %v", err)
		}
	})
}

func TestSession_ProgramCannotReportForTheMachine(t *testing.T) {
	withDirect(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		for machine, want := range map[*gulmv1.MachineSeen]error{nil: nil, {}: gulmerr.ErrPermission} {
			first := &gulmv1.SessionRequest{Attach: &gulmv1.Attach{LoginId: a.loginID, Session: a.session}, Machine: machine}
			if _, err := d.forwarder.admitSession(&countingStream{ctx: a.ctx}, d.frame(first)); !errors.Is(err, want) {
				d.t.Errorf("error is %v, want %v", err, want)
			}
		}
	})
}

func TestSession_OfAnEarlierDaemonIsNotForwarded(t *testing.T) {
	withDirect(t, func(d *direct) {
		a := d.loggedIn(client.ReleaseLocks, 0)
		first := &gulmv1.SessionRequest{Attach: &gulmv1.Attach{LoginId: a.loginID, Session: a.session}}
		d.must(errorOf(d.forwarder.admitSession(&countingStream{ctx: a.ctx}, d.frame(first))))
		synctest.Wait()
		d.forwarder.programs.Find(a.loginID).Daemon--
		if _, err := d.forwarder.admitSession(&countingStream{ctx: a.ctx}, d.frame(first)); !errors.Is(err, gulmerr.ErrNoSession) {
			d.t.Errorf("error is %v", err)
		}
	})
}

// The program has no stream, so only the replies carry the positions.
func TestLogPosition_HasTheLoginAndLogoutOfAProgram(t *testing.T) {
	withDirect(t, func(d *direct) {
		index := func() uint64 {
			_, index := nodelogin.LogPosition(d.n1.runDir, "sim", "n1", "boot-n1-1")
			return index
		}
		before := index()
		a := d.loggedIn(client.ReleaseLocks, 0)
		loggedIn := index()
		d.must(errorOf(d.forwarder.Logout(a.ctx, &gulmv1.LogoutRequest{LoginId: a.loginID})))
		if loggedOut := index(); before >= loggedIn || loggedIn >= loggedOut {
			d.t.Errorf("index %d, after the login %d, after the logout %d", before, loggedIn, loggedOut)
		}
	})
}

func TestWitnessed_PassesOnOnlyWhatIsRecorded(t *testing.T) {
	withDirect(t, func(d *direct) {
		for failure, want := range map[error]int{nil: 1, syscall.ENOSPC: 0} {
			program := &countingStream{}
			err := witnessed{program, func(*gulmv1.SessionReply) error { return failure }}.SendMsg(d.frame(&gulmv1.SessionReply{}))
			if program.sent != want || (err == nil) != (failure == nil) {
				d.t.Errorf("recorded with %v: %d replies sent, %v", failure, program.sent, err)
			}
		}
	})
}

func TestSocket_UnknownAccountGetsNoAccess(t *testing.T) {
	for _, c := range []struct {
		owner, group string
		want         os.FileMode
	}{
		{itoa(os.Getuid()), itoa(os.Getgid()), 0o660},
		{"", "no-such-group", 0o600},
		{"no-such-user", "", 0o660}, // it stays the daemon's
	} {
		dir, got := t.TempDir(), os.FileMode(0)
		s := socket{name: "s", owner: c.owner, group: c.group, mode: 0o660}
		if l, err := s.listen(dir, false); err == nil {
			info, err := os.Stat(filepath.Join(dir, s.name))
			if err := errors.Join(err, l.Close()); err != nil {
				t.Fatal(err)
			}
			got = info.Mode().Perm()
		}
		if got != c.want {
			t.Errorf("%s:%s: mode %v, want %v", c.owner, c.group, got, c.want)
		}
	}
}

func TestRunDir_HasOneDaemonAtATime(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		unlock, err := lockFolder(dir)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := lockFolder(dir); !errors.Is(err, gulmerr.ErrInUse) {
			t.Errorf("a second daemon: %v", err)
		}
		unlock()
	}
}

func TestCheck_DevelopmentNeedsLoopback(t *testing.T) {
	for server, want := range map[string]int{"127.0.0.1": ExitOK, "192.0.2.1": ExitConfig} {
		args := []string{"--check", "--lenient", "--development", "--cluster=c", "--name=n", "--config", t.TempDir(), "--servers", server}
		if got := Main(args, io.Discard, io.Discard); got != want {
			t.Errorf("%s: exit status %d, want %d", server, got, want)
		}
	}
}

// The lock servers may be waiting for the watchdog, which an idle daemon still feeds.
func TestAdmission_IdleFeederNeedsAcknowledgedHeartbeats(t *testing.T) {
	withDirect(t, func(d *direct) {
		d.forwarder.feedsIdle = true
		d.loggedIn(client.ReleaseLocks, 0)
		// With this delay the stream stays and logins are answered, but the node is in jeopardy before each acknowledgement.
		const delay = 2300 * time.Millisecond
		for step := range 4 {
			d.cluster.Net.SetDelay("lk1", "n1", time.Duration(step+1)*delay/4, 0)
			time.Sleep(delay)
		}
		for range 10 {
			err := d.tryLogin(d.newApplicant(), nil)
			if errors.Is(err, gulmerr.ErrUnavailable) && strings.Contains(err.Error(), "has no answer from the lock servers") {
				return
			}
			d.t.Log(d.forwarder.node.State(), err)
		}
		d.t.Error("no login was held back")
	})
}

func TestLogin_IsRepeatedAtTheUsersLimit(t *testing.T) {
	withDirect(t, func(d *direct) {
		d.forwarder.share = 1
		d.must(d.tryLogin(d.loggedIn(client.ReleaseLocks, 0), &gulmv1.Program{}))
		if err := d.tryLogin(d.newApplicant(), &gulmv1.Program{}); !errors.Is(err, client.ErrLimit) {
			d.t.Errorf("a second application: %v", err)
		}
	})
}
