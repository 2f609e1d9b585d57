package client

import (
	"context"
	"encoding/hex"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// jobDaemon is a node daemon that only records what it is told of jobs.
type jobDaemon struct {
	*fakeServer
	gulmv1.UnimplementedLocalServiceServer
	dir string
	// onAdd gives the result of AddJob.
	onAdd  func(*gulmv1.AddJobRequest) error
	root   atomic.Uint32
	killed atomic.Bool
	// awaiting counts the logouts that wait for jobs.
	awaiting atomic.Int32
	config   Config
	// unguarded: it has no guard for a lease, like release 0.6.0.
	unguarded bool
}

func withJobDaemon(t *testing.T, test func(*testing.T, *jobDaemon)) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		d := &jobDaemon{fakeServer: c.servers[c.master], dir: t.TempDir(), onAdd: func(*gulmv1.AddJobRequest) error { return nil }}
		proveLife(t, d.dir)
		wantErr(t, os.Mkdir(filepath.Join(d.dir, names.FamilyDir), 0o700), nil)
		d.config = Config{Socket: filepath.Join(d.dir, "node.sock"), Dialer: serveVariant(t, d), SinceBoot: func() time.Duration { return time.Minute }}
		test(t, d)
	})
}

func (d *jobDaemon) run(ctx context.Context, name string, job func(context.Context) error, options ...RunOption) error {
	return RunLocked(ctx, name, job, append(options, WithConfig(d.config))...)
}

func (d *jobDaemon) Login(ctx context.Context, req *gulmv1.LoginRequest) (*gulmv1.LoginReply, error) {
	reply, err := d.fakeServer.Login(ctx, req)
	if err != nil {
		return nil, err
	}
	reply.Daemon, reply.Servers = 1, nil
	return reply, os.WriteFile(filepath.Join(d.dir, names.FamilyDir, hex.EncodeToString(req.GetLoginId())), nil, 0o600)
}

func (d *jobDaemon) Logout(ctx context.Context, req *gulmv1.LogoutRequest) (*gulmv1.LogoutReply, error) {
	if req.GetAfterJobs() {
		d.awaiting.Add(1)
	}
	return d.fakeServer.Logout(ctx, req)
}

func (d *jobDaemon) AddJob(_ context.Context, req *gulmv1.AddJobRequest) (*gulmv1.AddJobReply, error) {
	reply := &gulmv1.AddJobReply{Job: hex.EncodeToString(req.GetLoginId()), NoCgroup: "test", EnforcesTerms: true, GuardsLeases: !d.unguarded}
	return reply, gulmerr.ToStatus(d.onAdd(req))
}

func (d *jobDaemon) JobStarted(_ context.Context, req *gulmv1.JobStartedRequest) (*gulmv1.JobStartedReply, error) {
	d.root.Store(req.GetPid())
	return &gulmv1.JobStartedReply{}, nil
}

func (d *jobDaemon) KillJob(context.Context, *gulmv1.KillJobRequest) (*gulmv1.KillJobReply, error) {
	d.killed.Store(true)
	return &gulmv1.KillJobReply{}, nil
}

func TestCommand_StartsOnlyAsAJobOfTheDaemon(t *testing.T) {
	for _, answer := range []error{nil, ErrLimit, ErrUnavailable} {
		withJobDaemon(t, func(t *testing.T, d *jobDaemon) {
			d.onAdd = func(*gulmv1.AddJobRequest) error { return answer }
			var cmd *exec.Cmd
			wantErr(t, d.run(t.Context(), "a", func(ctx context.Context) error {
				cmd = Command(ctx, "sh", "-c", ": <&3") // fails without the lock descriptor
				return cmd.Run()
			}), answer)
			wantEqual(t, "started", cmd.Process != nil, answer == nil)
			wantEqual(t, "the logout waits", d.awaiting.Load() == 1, answer == nil)
			if answer == nil {
				wantEqual(t, "process that the daemon knows", int(d.root.Load()), cmd.Process.Pid)
			}
		})
	}
}

func TestCommand_KeepsOuterLocksAtTheDaemon(t *testing.T) {
	withJobDaemon(t, func(t *testing.T, d *jobDaemon) {
		outer := 0
		d.onAdd = func(req *gulmv1.AddJobRequest) error {
			outer = len(req.GetOuterLoginIds())
			return nil
		}
		wantErr(t, d.run(t.Context(), "a", func(ctx context.Context) error {
			return d.run(ctx, "b", func(ctx context.Context) error { return Command(ctx, "true").Run() })
		}), nil)
		wantEqual(t, "outer sessions", outer, 1)
		wantEqual(t, "logouts that wait", d.awaiting.Load(), 2)
	})
}

func TestCommand_DaemonIsAskedToKill(t *testing.T) {
	withJobDaemon(t, func(t *testing.T, d *jobDaemon) {
		wantErr(t, d.run(t.Context(), "a", func(ctx context.Context) error {
			err := Command(ctx, "true").Run()
			wantEqual(t, "killed under the lock", d.killed.Load(), false)
			d.cluster.cut(ErrNodeExpired)
			synctest.Wait()
			wantEqual(t, "killed after its loss", d.killed.Load(), true)
			return err
		}), ErrNodeExpired)
	})
}

// noProgram returns a file whose exec fails with ENOEXEC.
func noProgram(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "no-program")
	syscall.ForkLock.RLock() // a child with the open file would cause ETXTBSY
	err := os.WriteFile(path, []byte{0}, 0o700)
	syscall.ForkLock.RUnlock()
	wantErr(t, err, nil)
	return path
}

func TestExec_OnlyAsAJobWithAValidLock(t *testing.T) {
	path := noProgram(t)
	for _, x := range []struct{ answer, end, want error }{
		{want: syscall.ENOEXEC},
		{answer: ErrLimit, want: ErrLimit},
		{end: ErrNodeExpired, want: ErrNodeExpired},
	} {
		withJobDaemon(t, func(t *testing.T, d *jobDaemon) {
			d.onAdd = func(*gulmv1.AddJobRequest) error {
				if x.end != nil {
					d.cluster.cut(x.end)
					synctest.Wait()
				}
				return x.answer
			}
			wantErr(t, d.run(t.Context(), "a", func(ctx context.Context) error {
				wantErr(t, Exec(context.WithoutCancel(ctx), path), x.want)
				file := LockFrom(ctx).Lockspace().node.jobs.Family.File()
				if x.end == nil {
					flags, _, _ := syscall.Syscall(syscall.SYS_FCNTL, file.Fd(), syscall.F_GETFD, 0)
					wantEqual(t, "close-on-exec of the lock descriptor", flags, 0)
				}
				return nil
			}), x.end)
		})
	}
}

func TestExec_NotWithoutADaemon(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		wantErr(t, dialNode(t, c, "n1").KeepOverExec(), ErrInvalid)
	})
}

func TestFamily_IsLockedWhileTheProgramRuns(t *testing.T) {
	withJobDaemon(t, func(t *testing.T, d *jobDaemon) {
		wantErr(t, d.run(t.Context(), "a", func(ctx context.Context) error {
			f, err := os.Open(LockFrom(ctx).Lockspace().node.jobs.Family.File().Name())
			wantErr(t, err, nil)
			wantErr(t, syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
			return f.Close()
		}), nil)
	})
}

// ENOEXEC shows that Exec has come as far as the system call.
func TestExec_LosesNoWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "binary")
	wantErr(t, os.WriteFile(path, []byte{0}, 0o700), nil)
	for name, test := range map[string]struct {
		unanswered, writes bool
		want               error
	}{
		"confirmed write":    {writes: true, want: syscall.ENOEXEC},
		"unconfirmed unlock": {unanswered: true, want: syscall.ENOEXEC},
		"unconfirmed write":  {unanswered: true, writes: true, want: ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			withJobDaemon(t, func(t *testing.T, d *jobDaemon) {
				given := make(chan string, 8)
				cache := &Cache{OnGiveBack: func(name string, _, _ Mode) { time.Sleep(time.Second); given <- name }}
				wantErr(t, d.run(t.Context(), "job", func(ctx context.Context) error {
					plain, err := LockFrom(ctx).Lockspace().node.Join(ctx, "plain", JoinOptions{})
					wantErr(t, err, nil)
					l := mustLock(t, plain, "version", EX)
					if test.writes {
						l.SetValue([]byte("new"))
					}
					d.cluster.with(func(f *faults) { f.holdReplies = test.unanswered })
					wantErr(t, l.Unlock(), nil)
					wantErr(t, Exec(ctx, path), test.want)
					wantEqual(t, "calls of OnGiveBack for the job's lock", len(given), 1)
					d.cluster.with(func(f *faults) { f.holdReplies = false })
					return nil
				}, WithLockspace("pages", JoinOptions{Cache: cache})), nil)
			})
		})
	}
}
