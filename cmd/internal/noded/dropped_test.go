//go:build e2e

package noded

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// resident is a process on n1 that outlives its sessions.
type resident struct {
	*outage
	process *simulated
	cfg     client.Config
	// away makes new connections to the node daemon fail.
	away atomic.Bool
}

// withResident runs a test in a cluster with one lock server. lease is that of a leases-only cluster, or 0.
func withResident(t *testing.T, lease time.Duration, test func(r *resident)) {
	for seed := range gulmtest.Seeds(t, 1) {
		dir := proctest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			s := newSimulation(t, seed, dir, "")
			s.start(gulmtest.ClusterOptions{Servers: 1, Nodes: 2, ClusterLease: lease})
			defer s.close()
			time.Sleep(5 * time.Second) // the node daemons log in
			r := &resident{outage: &outage{s, t}, process: s.machine("n1").start()}
			s.machine("n1").asProgram(r.process, "resident", client.ReleaseLocks, 0)(&r.cfg)
			dial := r.cfg.Dialer
			r.cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
				if r.away.Load() {
					return nil, syscall.ECONNREFUSED
				}
				return dial(ctx, addr)
			}
			test(r)
		})
	}
}

func noWork(context.Context) error { return nil }

func (r *resident) runLocked(limit time.Duration, job func(context.Context) error, options ...client.RunOption) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), limit)
	defer cancel()
	return client.RunLocked(ctx, "backup", job, append(options, client.WithConfig(r.cfg))...)
}

// loseDaemon restarts the node daemon, and keeps the process from it for a time.
func (r *resident) loseDaemon(d time.Duration) {
	r.away.Store(true)
	r.machine("n1").killDaemon()
	time.AfterFunc(d, func() { r.away.Store(false) })
}

// cutOff partitions n1 from the lock server for a time.
func (r *resident) cutOff(d time.Duration) {
	r.cluster.Net.Partition([]string{"n1"}, []string{"lk1"})
	time.Sleep(d)
	r.cluster.Net.HealAll()
}

// wantSessions checks after some time how many applications the node daemon and the lock server know on n1.
func (r *resident) wantSessions(want int) {
	r.t.Helper()
	time.Sleep(45 * time.Second)
	r.wantFenced(false)
	m := r.machine("n1")
	d := m.serving()
	if records := d.programs.List(); len(records) != want {
		r.t.Errorf("the node daemon has %d records, want %d", len(records), want)
	}
	r.cluster.Server("lk1").View(func(s *servertest.State) {
		got := 0
		for session := range s.Members().SessionsOf("n1") {
			if session.Program.Daemon != 0 {
				got++
			}
		}
		if got != want {
			r.t.Errorf("the lock server has %d sessions, want %d", got, want)
		}
	})
}

// eraseNotes has the effect of a run directory that the process cannot write to, or of a node daemon that reads no notes.
func (r *resident) eraseNotes() {
	files, _ := filepath.Glob(filepath.Join(r.machine("n1").runDir, names.FamilyDir, "*"))
	for _, file := range files {
		_ = os.Truncate(file, 0)
	}
}

// sequels are what can follow a logout that has got no answer.
var sequels = map[string]func(*resident){
	"exit":    func(r *resident) { r.machine("n1").end(r.process) },
	"exec":    func(r *resident) { r.process.host.Crash() },
	"no note": (*resident).eraseNotes,
}

func TestDropped_WhileTheDaemonIsAway(t *testing.T) {
	for _, onEnd := range []client.ProgramEnd{client.ReleaseLocks, client.KeepLocks, client.FenceNode} {
		for name, sequel := range sequels {
			t.Run(fmt.Sprint(gulmv1.ProgramEnd(onEnd), ",", name), func(t *testing.T) {
				withResident(t, 0, func(r *resident) {
					r.cfg.OnEnd = onEnd
					if err := r.runLocked(time.Hour, func(context.Context) error { r.loseDaemon(25 * time.Second); return nil }); err != nil {
						r.t.Fatal(err)
					}
					sequel(r)
					r.wantSessions(0)
					if !r.isGranted("backup", time.Second) {
						r.t.Error("the lock outlives RunLocked")
					}
				})
			})
		}
	}
}

func TestDropped_HoldEndsOnlyWithUnlock(t *testing.T) {
	for _, unlocks := range []bool{false, true} {
		for name, sequel := range sequels {
			withResident(t, 0, func(r *resident) {
				_ = r.runLocked(time.Hour, func(ctx context.Context) error {
					r.loseDaemon(25 * time.Second)
					if unlocks {
						return client.LockFrom(ctx).Unlock()
					}
					return nil
				}, client.WithMinHold(time.Hour))
				sequel(r)
				if free := r.isGranted("backup", 30*time.Second); free != unlocks {
					r.t.Errorf("%s: unlocked: %v, but free: %v", name, unlocks, free)
				}
			})
		}
	}
}

func TestDropped_DuringARestartFencesNoOne(t *testing.T) {
	withResident(t, 0, func(r *resident) {
		r.cfg.OnEnd, r.cfg.PauseMax = client.FenceNode, 200*time.Millisecond
		_ = r.runLocked(time.Second, func(ctx context.Context) error {
			<-ctx.Done()
			r.loseDaemon(600 * time.Millisecond)
			return nil
		})
		r.eraseNotes()
		r.machine("n1").end(r.process)
		r.wantSessions(0)
	})
}

func TestDropped_CloseKeepsALiveSession(t *testing.T) {
	withResident(t, 0, func(r *resident) {
		j := r.hold(client.ReleaseLocks)
		_ = j.node.Close()
		_ = j.node.Logout(r.t.Context())
		r.wantSessions(1)
		j.exit()
		r.wantSessions(0)
	})
}

func TestDropped_AfterTheServersHaveEndedIt(t *testing.T) {
	for _, closes := range []bool{false, true} {
		withResident(t, 30*time.Second, func(r *resident) {
			node, err := client.Dial(r.t.Context(), r.cfg)
			if err != nil {
				r.t.Fatal(err)
			}
			r.cutOff(time.Minute)
			time.Sleep(time.Minute)
			if node.Err() == nil {
				r.t.Error("the session has outlived its lease")
			}
			if closes {
				_ = node.Close()
			} else {
				_ = node.Logout(r.t.Context())
			}
			r.wantSessions(0)
		})
	}
}

func TestDropped_LoginsDuringAnOutage(t *testing.T) {
	withResident(t, 0, func(r *resident) {
		r.cluster.PowerOffServer("lk1")
		var all sync.WaitGroup
		for i := range 100 {
			all.Go(func() {
				began, limit := time.Now(), time.Duration(i)*77*time.Millisecond
				if err := r.runLocked(limit, noWork); err == nil || time.Since(began) > limit+time.Second/2 {
					r.t.Errorf("a call with %v has returned %v after %v", limit, err, time.Since(began))
				}
			})
			time.Sleep(100 * time.Millisecond)
		}
		all.Wait()
		r.cluster.StartServer("lk1")
		r.wantSessions(0)
	})
}

func TestDropped_LogoutOvertakesItsLogin(t *testing.T) {
	withResident(t, 0, func(r *resident) {
		conn, err := grpc.NewClient("passthrough:///daemon", grpc.WithContextDialer(r.cfg.Dialer), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			r.t.Fatal(err)
		}
		defer conn.Close()
		core, late, other := gulmv1.NewCoreServiceClient(conn), bytes.Repeat([]byte{1}, 16), bytes.Repeat([]byte{2}, 16)
		_, _ = core.Logout(r.t.Context(), &gulmv1.LogoutRequest{LoginId: late})
		if _, err := core.Login(r.t.Context(), &gulmv1.LoginRequest{LoginId: late}); !errors.Is(gulmerr.FromStatus(err), gulmerr.ErrNoSession) {
			r.t.Errorf("the late login: %v", err)
		}
		if _, err := core.Login(r.t.Context(), &gulmv1.LoginRequest{LoginId: other}); err != nil {
			r.t.Error(err)
		}
		r.wantSessions(1)
	})
}

func TestDropped_ByAPanicBeforeTheJob(t *testing.T) {
	withResident(t, 0, func(r *resident) {
		other := r.lock("n2", "backup", client.ReleaseLocks, time.Minute)
		defer other.exit()
		defer r.wantSessions(0)
		defer func() { _ = recover() }()
		_ = r.runLocked(time.Minute, noWork, client.WithOnWait(func(string) { panic("in a callback") }))
		r.t.Error("no panic")
	})
}
