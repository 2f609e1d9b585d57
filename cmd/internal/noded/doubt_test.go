//go:build e2e

package noded

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
)

func inOutage(t *testing.T, servers int, test func(o *outage)) { inOutageWith(t, "", servers, test) }

// inOutageWith plants a fault before the node daemons start.
func inOutageWith(t *testing.T, f fault, servers int, test func(o *outage)) {
	for seed := range gulmtest.Seeds(t, 1) {
		dir := proctest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			s := newSimulation(t, seed, dir, f)
			s.start(gulmtest.ClusterOptions{Servers: servers, Nodes: 2, Settings: "fence_start_delay = 45.0"})
			defer s.close()
			time.Sleep(5 * time.Second) // the node daemons log in
			test(&outage{s, t})
		})
	}
}

// lock starts an application that waits for a lock in EX. It returns nil if that is not granted in time.
func (o *outage) lock(machine, name string, onEnd client.ProgramEnd, limit time.Duration) *job {
	j := &job{machine: o.machine(machine)}
	j.simulated = j.machine.start()
	ctx, cancel := context.WithTimeout(o.t.Context(), limit)
	defer cancel()
	var err error
	if j.node, err = j.machine.dial(ctx, j.simulated, name, onEnd, 0); err != nil {
		j.machine.end(j.simulated)
		return nil
	}
	space, err := j.node.Join(ctx, "jobs", client.JoinOptions{})
	if err == nil {
		_, err = space.Lock(ctx, name, client.EX)
	}
	if err != nil {
		j.exit()
		return nil
	}
	return j
}

// hold is lock on n1, for the lock "backup", which is free.
func (o *outage) hold(onEnd client.ProgramEnd) *job {
	j := o.lock("n1", "backup", onEnd, time.Minute)
	if j == nil {
		o.t.Fatal("a free lock is not granted")
	}
	return j
}

// isGranted reports whether n2 gets a lock in time.
func (o *outage) isGranted(name string, limit time.Duration) bool {
	j := o.lock("n2", name, client.ReleaseLocks, limit)
	if j != nil {
		j.exit()
	}
	return j != nil
}

func (o *outage) wantFenced(want bool) {
	o.t.Helper()
	if fenced := len(o.cluster.Power.CallsFor("n1")) > 0; fenced != want || len(o.cluster.Power.CallsFor("n2")) > 0 {
		o.t.Errorf("n1 was fenced: %v, want %v; n2: %d times", fenced, want, len(o.cluster.Power.CallsFor("n2")))
	}
}

func (j *job) finish() {
	j.resume()
	j.exit()
}

func TestDoubt_BlackoutDisturbsNoJob(t *testing.T) {
	for name, mute := range muteHolders {
		for _, servers := range []int{1, 3} {
			for _, restart := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, %d servers, daemon restarts: %v", name, servers, restart), func(t *testing.T) {
					if restart != (name == "exec") || servers == 3 && !restart {
						proctest.Long(t)
					}
					inOutage(t, servers, func(o *outage) {
						j := o.hold(client.ReleaseLocks)
						mute(j)
						if restart {
							time.AfterFunc(time.Second, j.machine.killDaemon)
						}
						for range 2 {
							o.cluster.Blackout(8*time.Second, 10*time.Second)
							if !o.isGranted("free", 2*o.cluster.Config.Expiry()) {
								o.t.Fatal("nothing is granted within two expiry times")
							}
						}
						if o.isGranted("backup", time.Minute) {
							o.t.Error("the lock of the job has moved")
						}
						j.finish()
						if !o.isGranted("backup", 5*time.Second) {
							o.t.Error("the lock outlives the job")
						}
						o.wantFenced(false)
					})
				})
			}
		}
	}
}

// The servers have lost the job's grant, and the job cannot say so. Its end changes nothing.
func TestDoubt_JobWithALostGrantIsFenced(t *testing.T) {
	for name, mute := range muteHolders {
		for _, ends := range []bool{false, true} {
			for _, restart := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, ends: %v, daemon restarts: %v", name, ends, restart), func(t *testing.T) {
					if restart != (name == "exec") || !restart && ends != (name == "children") {
						proctest.Long(t)
					}
					inOutage(t, 3, func(o *outage) {
						var j *job
						o.cluster.LoseEntries(func() { j = o.hold(client.ReleaseLocks); mute(j) })
						if restart {
							j.machine.killDaemon()
						}
						if ends {
							j.host.Crash() // a stopped one is killed
							j.finish()
						}
						o.wantMovedAfterFence(j.machine)
						j.finish()
					})
				})
			}
		}
	}
}

// wantMovedAfterFence checks that n2 gets the lock "backup", that a boot of n1 was switched off by then, and that n2 never was.
func (o *outage) wantMovedAfterFence(m *machine) {
	o.t.Helper()
	if !o.isGranted("backup", 90*time.Second) {
		o.t.Error("the doubt does not end")
	} else if m.ctx.Err() == nil {
		o.t.Error("the lock has moved while its machine runs")
	}
	o.wantFenced(true)
}

// The servers have lost the logout of a job, which the node daemon has forgotten.
func TestDoubt_LostLogoutIsFenced(t *testing.T) {
	for _, servers := range []int{1, 3} {
		inOutage(t, servers, func(o *outage) {
			j := o.hold(client.ReleaseLocks)
			o.cluster.LoseEntries(func() { j.exit(); time.Sleep(100 * time.Millisecond) })
			o.wantMovedAfterFence(j.machine)
		})
	}
}

// An application has left its lock to its successor, so no process holds it.
func TestDoubt_KeptLock(t *testing.T) {
	for name, x := range map[string]struct{ grantLost, endLost, endsLater bool }{
		"known":                       {},
		"the end is lost":             {endLost: true},
		"grant and end are lost":      {grantLost: true, endLost: true},
		"the grant is lost, it exits": {grantLost: true, endsLater: true},
	} {
		t.Run(name, func(t *testing.T) {
			inOutage(t, 3, func(o *outage) {
				var j *job
				steps := func(lost bool) {
					if x.grantLost == lost {
						j = o.hold(client.KeepLocks)
						j.exec()
					}
					if x.endLost == lost && !x.endsLater {
						j.exit()
						time.Sleep(100 * time.Millisecond)
					}
				}
				steps(false)
				o.cluster.LoseEntries(func() { steps(true) })
				if x.endsLater {
					time.Sleep(15 * time.Second)
					j.exit()
				}
				lost := x.grantLost || x.endLost
				if moved := o.isGranted("backup", 90*time.Second); moved != lost {
					o.t.Errorf("the lock has moved: %v", moved)
				}
				o.wantFenced(lost)
			})
		})
	}
}

// The login of the daemon is lost as well, so its next process starts a new session.
func TestDoubt_LostLoginOfTheDaemon(t *testing.T) {
	for _, onEnd := range []client.ProgramEnd{client.ReleaseLocks, client.KeepLocks} {
		inOutage(t, 3, func(o *outage) {
			var j *job
			o.cluster.LoseEntries(func() {
				o.machine("n1").stopDaemon()
				time.Sleep(1500 * time.Millisecond)
				j = o.hold(onEnd)
				if j.exec(); onEnd == client.KeepLocks {
					j.exit()
					time.Sleep(100 * time.Millisecond)
				}
			})
			if !o.isGranted("backup", 90*time.Second) {
				o.t.Error("the doubt does not end")
			}
			o.wantFenced(true)
			j.finish()
		})
	}
}

// forgetPositions empties the files with the log position, as a full run directory does, and restarts the daemon.
func (o *outage) forgetPositions(m *machine) {
	m.killDaemon()
	files, err := filepath.Glob(filepath.Join(m.runDir, positionsDir, "*", "*"))
	for _, path := range files {
		err = errors.Join(err, os.Truncate(path, 0))
	}
	if err != nil || len(files) == 0 {
		o.t.Errorf("%d files: %v", len(files), err)
	}
}

func TestDoubt_UnknownPositionEndsWithTheNextAttach(t *testing.T) {
	inOutage(t, 1, func(o *outage) {
		j := o.hold(client.ReleaseLocks)
		j.exec()
		o.forgetPositions(j.machine)
		time.Sleep(5 * time.Second)
		time.AfterFunc(time.Second, j.machine.killDaemon)
		o.cluster.Blackout(3*time.Second, 0)
		if !o.isGranted("free", 2*o.cluster.Config.Expiry()) {
			o.t.Error("nothing is granted within two expiry times")
		}
		j.finish()
	})
}

// The last lock server shows that nothing is lost just before a node with an unknown job is expired.
func TestDoubt_UnknownJobIsSparedIfNothingIsLost(t *testing.T) {
	inOutage(t, 3, func(o *outage) {
		j := o.hold(client.ReleaseLocks)
		j.pause()
		time.AfterFunc(time.Second, func() { o.forgetPositions(j.machine) })
		servers := o.cluster.Config.Lock.Servers
		for _, name := range servers {
			o.cluster.PowerOffServer(name)
		}
		time.Sleep(3 * time.Second)
		o.cluster.StartServer(servers[0])
		o.cluster.StartServer(servers[1])
		o.cluster.Await(time.Minute, "acknowledged heartbeats", func() bool { return j.node.Valid() == nil && o.cluster.Master() != "" })
		time.Sleep(10 * time.Second)
		o.cluster.Await(time.Minute, "the refusal", func() bool { return j.node.State() != client.StateSafe })

		o.cluster.StartServer(servers[2])
		time.Sleep(20 * time.Second)
		if err := j.node.Valid(); err != nil || !o.isGranted("free", time.Second) {
			o.t.Errorf("the lock of the job: %v; or nothing is granted", err)
		}
		o.wantFenced(false)
		j.finish()
	})
}

// An application with KeepLocks logs in during a doubt, and exits before it gets anything.
func TestDoubt_ApplicationThatHeldNothing(t *testing.T) {
	inOutage(t, 1, func(o *outage) {
		time.AfterFunc(time.Second, o.machine("n1").killDaemon)
		o.cluster.Blackout(3*time.Second, 0)
		if o.lock("n1", "backup", client.KeepLocks, 5*time.Second) != nil {
			o.t.Error("a lock is granted during the doubt")
		}
		time.Sleep(300 * time.Millisecond)
		o.cluster.Blackout(time.Second, 0)
		if !o.isGranted("free", 2*o.cluster.Config.Expiry()) {
			o.t.Error("nothing is granted within two expiry times")
		}
	})
}

// The grant alone is lost, and only the stream of the job has carried it.
func TestDoubt_LostGrantOfAnEarlierLogin(t *testing.T) {
	inOutage(t, 3, func(o *outage) {
		j := &job{machine: o.machine("n1")}
		j.simulated = j.machine.start()
		var err error
		if j.node, err = j.machine.dial(o.t.Context(), j.simulated, "backup", client.ReleaseLocks, 0); err != nil {
			o.t.Fatal(err)
		}
		o.cluster.LoseEntries(func() { o.takeBackup(j.node); j.exec() })
		o.wantMovedAfterFence(j.machine)
		j.finish()
	})
}

// takeBackup takes the lock "backup".
func (o *outage) takeBackup(n *client.Node) {
	o.t.Helper()
	space, err := n.Join(o.t.Context(), "jobs", client.JoinOptions{})
	if err == nil {
		_, err = space.Lock(o.t.Context(), "backup", client.EX)
	}
	if err != nil {
		o.t.Fatal(err)
	}
}

// switchOff shuts n1 down, or cuts its power.
func (o *outage) switchOff(clean bool) {
	if clean {
		close(o.machine("n1").shutdown)
	} else {
		o.cluster.Node("n1").Kill()
	}
	o.cluster.Await(2*time.Minute, "the end of the boot", func() bool { return !o.cluster.Node("n1").Up() })
}

// bootAndHold boots n1, and starts a job that cannot speak.
func (o *outage) bootAndHold() *job {
	o.work.Boot("n1")
	time.Sleep(time.Second)
	j := o.hold(client.ReleaseLocks)
	j.exec()
	return j
}

// The surviving log takes the daemon's next login for the first one after a reboot.
func TestDoubt_LostRebootAndGrant(t *testing.T) {
	for _, clean := range []bool{false, true} {
		for _, servers := range []int{1, 3} {
			t.Run(fmt.Sprintf("clean: %v, %d servers", clean, servers), func(t *testing.T) {
				inOutage(t, servers, func(o *outage) {
					var j *job
					o.cluster.LoseEntries(func() {
						o.switchOff(clean)
						if !clean {
							time.Sleep(time.Minute) // it is fenced
						}
						j = o.bootAndHold()
					})
					o.wantMovedAfterFence(j.machine)
					j.finish()
				})
			})
		}
	}
}

// admin makes a call to the master as an operator does.
func (o *outage) admin(call func(gulmv1.AdminServiceClient) error) {
	o.t.Helper()
	master := o.cluster.AwaitMaster(time.Minute)
	conn, err := grpc.NewClient("passthrough:///"+master+":40040",
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(o.cluster.Net.Host(master).Dialer()))
	if err == nil {
		err = errors.Join(call(gulmv1.NewAdminServiceClient(conn)), conn.Close())
	}
	if err != nil {
		o.t.Fatal(err)
	}
}

// configure commits a configuration.
func (o *outage) configure(s ccs.Source) {
	o.t.Helper()
	o.admin(func(admin gulmv1.AdminServiceClient) error {
		status, err := admin.Status(o.t.Context(), &gulmv1.StatusRequest{})
		if err == nil {
			files := &gulmv1.ConfigurationFiles{Cluster: string(s.Cluster), Nodes: string(s.Nodes), Fence: string(s.Fence)}
			_, err = admin.Configure(o.t.Context(), &gulmv1.ConfigureRequest{Base: status.GetConfiguration(), Files: files, Operator: "alice"})
		}
		return err
	})
}

// aheadOfLog returns the nodes that the status lists so.
func (o *outage) aheadOfLog() (names []string) {
	status, err := o.cluster.Status(o.cluster.AwaitMaster(time.Minute))
	if err != nil {
		o.t.Fatal(err)
	}
	for _, n := range status.GetNodes() {
		if n.GetAheadOfLog() {
			names = append(names, n.GetName())
		}
	}
	return names
}

// The surviving configuration lacks the node, so the servers cannot fence it.
func TestDoubt_LostNodeAndGrant(t *testing.T) {
	for name, resolve := range map[string]func(o *outage){
		"ack": func(o *outage) {
			o.admin(func(admin gulmv1.AdminServiceClient) error {
				return errorOf(admin.AcknowledgeFence(o.t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "n1", Operator: "alice"}))
			})
		},
		"reboot": func(o *outage) { o.work.Boot("n1") },
	} {
		t.Run(name, func(t *testing.T) {
			inOutage(t, 3, func(o *outage) {
				with := o.cluster.Config.Source()
				o.switchOff(true)
				o.cluster.Edit(func(s ccs.Source) (ccs.Source, error) { return ccs.RemoveNode(s, "n1") })
				o.configure(o.cluster.Config.Source())
				var j *job
				o.cluster.LoseEntries(func() {
					o.configure(with)
					j = o.bootAndHold()
				})
				if o.isGranted("backup", 2*time.Minute) {
					o.t.Fatal("two holders")
				}
				if ahead := o.aheadOfLog(); !slices.Equal(ahead, []string{"n1"}) {
					o.t.Errorf("ahead of the log: %v", ahead)
				}

				o.switchOff(false)
				j.finish()
				if o.isGranted("backup", time.Minute) {
					o.t.Fatal("the silence of the machine is taken for a proof")
				}
				resolve(o)
				if !o.isGranted("backup", time.Minute) || len(o.aheadOfLog()) > 0 {
					o.t.Errorf("the doubt does not end; ahead of the log: %v", o.aheadOfLog())
				}
				o.wantFenced(false)
			})
		})
	}
}

// Only the file of a process that has logged in by itself tells the servers of it.
func TestDoubt_LostLoginBesideTheDaemon(t *testing.T) {
	inOutage(t, 3, func(o *outage) {
		m := o.machine("n1")
		p := m.start()
		defer p.resume()
		o.cluster.LoseEntries(func() {
			n, err := m.boot.Dial(o.t.Context(), func(cfg *client.Config) {
				dial := p.host.Dialer()
				cfg.Socket = filepath.Join(m.runDir, nodeSocket)
				cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
					return dial(ctx, strings.Replace(addr, "127.0.1.", "lk", 1))
				}
			})
			if err != nil {
				o.t.Fatal(err)
			}
			o.takeBackup(n)
			p.pause()
		})
		o.wantMovedAfterFence(m)
	})
}
