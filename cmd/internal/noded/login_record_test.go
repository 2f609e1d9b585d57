//go:build e2e

package noded

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
)

func TestLogin_WithAMalformedIDGetsNoRecord(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for _, size := range []int{0, programs.LoginIDBytes - 1, programs.LoginIDBytes + 1, programs.LoginIDBytes} {
			a := d.newApplicant()
			a.loginID = append([]byte{1}, make([]byte, size)...)[:size]
			err := d.tryLogin(a, nil)
			if valid := size == programs.LoginIDBytes; errors.Is(err, gulmerr.ErrInvalid) == valid || (d.recordOf(a) != nil) != valid {
				d.t.Errorf("%d bytes: %v", size, err)
			}
		}
	})
}

// Nothing would end such a session.
func TestLogin_IsNotRepeatedAfterItsEnd(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		for name, end := range map[string]func(*applicant){
			"logout": func(a *applicant) { _ = d.logOut(a) }, // no watcher confirms it
			"exit":   func(a *applicant) { d.must(d.programs.EndSession(d.t.Context(), d.recordOf(a))) },
		} {
			a := d.loggedIn(client.ReleaseLocks, 0)
			d.must(d.tryLogin(a, nil))
			end(a)
			if err := d.tryLogin(a, nil); !errors.Is(err, programs.ErrLoggedOut) {
				d.t.Errorf("after the %s: %v", name, err)
			}
		}

		d.cluster.Net.SetDelay("lk1", "n1", 100*time.Millisecond, 0) // so that the repetition comes before the refusal
		a, results := d.newApplicant(), make(chan error)
		for range 2 {
			go func() {
				results <- errorOf(d.forwarder.Login(a.ctx, &gulmv1.LoginRequest{LoginId: a.loginID, Program: &gulmv1.Program{OnEnd: 99}}))
			}()
		}
		if first, second := <-results, <-results; errors.Is(first, programs.ErrLoggedOut) == errors.Is(second, programs.ErrLoggedOut) {
			d.t.Errorf("a refused login and its repetition: %v; %v", first, second)
		}
	})
}

func TestLogout_IsNotConfirmedByTheExitOfTheDaemon(t *testing.T) {
	withDirect(t, func(d *direct) {
		d.must(d.logOut(d.loggedIn(client.ReleaseLocks, 0)))
		a := d.loggedIn(client.ReleaseLocks, 0)
		d.programs.Cancel()
		if err := d.logOut(a); !errors.Is(err, gulmerr.ErrUnavailable) {
			d.t.Errorf("got %v", err)
		}
		d.wantSession("after that logout", a, true)
	})
}

func TestLogoutNote_CountsBeforeAndAtTheExit(t *testing.T) {
	withDirect(t, func(d *direct) {
		for _, exits := range []bool{false, true} {
			a := d.loggedIn(client.FenceNode, 0)
			d.must(os.WriteFile(d.fileOf(a, names.FamilyDir), []byte("logged out\n"), 0))
			if exits {
				d.n1.end(a.sim)
			}
			d.wantSession("after the note", a, false)
			d.must(d.failure())
		}
	})
}

func TestCall_WaitsForTheMasterOnASlowLink(t *testing.T) {
	for seed := range gulmtest.Seeds(t, 1) {
		dir := proctest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			s := newSimulation(t, seed, dir, "")
			s.start(gulmtest.ClusterOptions{Servers: 1, Nodes: 2, HeartbeatRate: 10 * time.Second, AllowedMisses: 4})
			defer s.close()
			time.Sleep(5 * time.Second) // the node daemons log in
			synctest.Wait()
			d := &direct{outage: &outage{s, t}, n1: s.machine("n1")}
			d.findDaemon()
			limit := timing.ForRetry(d.forwarder.node.Expiry()).Slow
			for takes, answered := range map[time.Duration]bool{limit - 1: true, limit + 1: false} {
				err := d.forwarder.call(t.Context(), func(ctx context.Context, _ gulmv1.CoreServiceClient) error {
					timing.Sleep(ctx, takes)
					return ctx.Err()
				})
				if (err == nil) != answered {
					t.Errorf("an answer after %v: %v", takes, err)
				}
			}
		})
	}
}

func TestShutdown_RepeatsADueLogoutUntilAMasterAnswers(t *testing.T) {
	withDirect(t, func(d *direct) {
		a := d.loggedIn(client.KeepLocks, 0)
		d.must(errorOf(d.local.Hold(a.ctx, &gulmv1.HoldRequest{LoginId: a.loginID, HoldMs: (1000 * time.Hour).Milliseconds()})))
		d.must(d.logOut(a))
		synctest.Wait()
		d.programs.Cancel()
		d.cluster.KillServer("lk1")
		time.AfterFunc(logoutTimeout*3/5, func() { d.cluster.StartServer("lk1") })
		ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
		defer cancel()
		if d.programs.EndDueSessions(ctx); d.recordOf(a) != nil {
			d.t.Error("the record is left")
		}
		time.Sleep(logoutTimeout)
		d.wantSession("after the outage", a, false)
	})
}

func TestEnd_IsNoLogoutWithoutAMaster(t *testing.T) {
	for _, answered := range []bool{true, false} {
		withDirect(t, func(d *direct) {
			node, err := d.n1.boot.Dial(d.t.Context())
			d.must(err)
			if !answered {
				d.cluster.KillServer("lk1")
			}
			ending := &nodeDaemon{programs: d.programs, forwarder: &forwarder{node: node}}
			if err := ending.end(); (err == nil) != answered || ending.loggedOut != answered {
				d.t.Errorf("answered: %v: logged out: %v, %v", answered, ending.loggedOut, err)
			}
		})
	}
}

func TestKillReports_AreSentWhileServingAndAtAShutdown(t *testing.T) {
	for _, shutdown := range []bool{false, true} {
		withDirect(t, func(d *direct) {
			if shutdown {
				d.programs.Cancel()
				synctest.Wait()
			}
			job := &gulmv1.AddJobRequest{Lockspace: []byte("jobs"), Lock: []byte("backup")}
			_, _ = d.local.KillJob(d.newApplicant().ctx, &gulmv1.KillJobRequest{Job: "gone", Unreported: job})
			if shutdown {
				if unsentKills(d.n1.runDir) != 1 { // a daemon that serves may have sent it already
					d.t.Fatal("the kill has no report")
				}
				close(d.n1.shutdown)
			}
			time.Sleep(time.Second)
			status, err := d.cluster.Status("lk1")
			if d.must(err); unsentKills(d.n1.runDir) > 0 || !slices.Contains(status.GetKilledJobNodes(), "n1") {
				d.t.Errorf("shutdown: %v: the report is not sent", shutdown)
			}
		})
	}
}

// failingSocket is a kernel that cannot create one socket.
type failingSocket struct {
	kernel
	name string
}

func (k failingSocket) listen(_ *nodeDaemon, s *socket) (net.Listener, credentials.TransportCredentials, error) {
	if s.name == k.name {
		return nil, nil, syscall.ENOSPC
	}
	return bufconn.Listen(1), insecure.NewCredentials(), nil
}

func TestListen_OnlyATakeoverOutlastsAFailedSocket(t *testing.T) {
	for _, c := range []struct {
		name           string
		inherits, ends bool
	}{{"lockspace-a.sock", true, false}, {"lockspace-a.sock", false, true}, {nodeSocket, true, false}, {nodeSocket, false, true}} {
		withManualPasses(t, func(d *direct) {
			s := &Settings{Sockets: []SocketSettings{{Lockspace: "a"}}, inherits: c.inherits}
			next := &nodeDaemon{settings: s, kernel: failingSocket{name: c.name}, log: d.log, forwarder: d.forwarder, programs: d.programs}
			var running sync.WaitGroup
			all := next.listen(&running)
			if ends := len(all.failed) > 0; ends != c.ends {
				d.t.Errorf("%+v: the daemon ends: %v", c, ends)
			}
			synctest.Wait()
			all.stop()
			d.must(all.add(&socket{name: "late"})) // a retry that succeeds just now
			if synctest.Wait(); len(all.servers) > 1 {
				d.t.Fatalf("%+v: a socket is served after the stop", c)
			}
			running.Wait()
		})
	}
}
