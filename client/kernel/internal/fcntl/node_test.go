package fcntl

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

var simLog = flag.Bool("simlog", false, "show what the simulated servers and node daemons log")

// testMachine is a node with a kernel and a node daemon that can be killed.
type testMachine struct {
	*kernel
	t      testing.TB
	c      *gulmtest.Cluster
	boot   *gulmtest.Boot
	dir    string
	booted time.Time

	life   *life
	server *Server
	client *client.Node
	ended  chan struct{}
	stop   context.CancelFunc
	kills  int
	// fenced: the newest daemon could not log in, since the machine had seen lost entries.
	fenced bool
	// joinsLate: start leaves it to the test to join the lockspace.
	joinsLate bool
}

func logOf(t testing.TB) *slog.Logger {
	if !*simLog {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(t.Output(), nil))
}

// inCluster runs a test in a cluster with machines.
func inCluster(t *testing.T, names []string, test func(t *testing.T, c *gulmtest.Cluster, m []*testMachine)) {
	inClusterWith(t, "", names, test)
}

// inClusterWith is inCluster with settings of the lock servers.
func inClusterWith(t *testing.T, settings string, names []string, test func(t *testing.T, c *gulmtest.Cluster, m []*testMachine)) {
	onServers(t, 3, settings, names, test)
}

// inLightCluster is inClusterWith for a long test that leaves the servers alone. The default tier saves the cost of replication.
func inLightCluster(t *testing.T, settings string, names []string, test func(t *testing.T, c *gulmtest.Cluster, m []*testMachine)) {
	onServers(t, proctest.Size(1, 3), settings, names, test)
}

func onServers(t *testing.T, servers int, settings string, names []string, test func(t *testing.T, c *gulmtest.Cluster, m []*testMachine)) {
	dir := proctest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		c := gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Servers: servers, Log: logOf(t), Settings: settings})
		defer c.Close()
		c.StartAll()
		c.AwaitMaster(time.Minute)
		var all []*testMachine
		for i, name := range names {
			boots := make(chan *gulmtest.Boot)
			c.Node(name).Boot(func(ctx context.Context, boot *gulmtest.Boot) {
				boots <- boot
				<-ctx.Done()
			})
			m := &testMachine{kernel: newKernel(t, int32(i+1)), t: t, c: c, boot: <-boots, dir: fmt.Sprint(dir, "/", name), booted: time.Now()}
			if err := os.MkdirAll(m.dir, 0o700); err != nil {
				t.Fatal(err)
			}
			for _, server := range c.Config.Lock.Servers {
				c.Net.SetDelay(name, server, time.Millisecond, 5*time.Millisecond)
			}
			m.start()
			defer m.end()
			all = append(all, m)
		}
		test(t, c, all)
	})
}

// start starts a node daemon.
func (m *testMachine) start() {
	name := m.boot.Node().Name
	m.c.Net.Host(name).Start()
	m.life = &life{kernel: m.kernel, steps: -1}
	m.ended = make(chan struct{})
	ctx, cancel := context.WithCancel(context.Background())
	m.stop = cancel
	life, ended := m.life, m.ended

	login, endLogin := context.WithTimeout(m.t.Context(), 10*time.Minute) // a machine that is switched off never logs in
	defer endLogin()
	node, err := m.boot.Dial(login, func(cfg *client.Config) {
		client.Internal().Daemon(cfg).RunDir, cfg.SinceBoot = m.dir, func() time.Duration { return time.Since(m.booted) + time.Minute }
	})
	if err != nil {
		if m.fenced = m.boot.IsFencedForLoss(err); !m.fenced {
			m.t.Errorf("%v", err)
		}
		close(ended)
		return
	}
	m.client = node
	if !m.joinsLate {
		m.join()
	}
	var once sync.Once
	life.onDeath = func() {
		once.Do(func() {
			m.c.Net.Host(name).Crash()
			cancel()
			_ = life.Close()
			_ = node.Close()
		})
	}
	s := New(Config{
		Dir: m.dir, Open: func() (Device, error) { return life, nil }, Spaces: spacesOf{node, m.kernel}, Timeout: 5 * time.Second,
		Log: logOf(m.t).With("host", name), before: life.step, procLocks: m.procLocks,
	})
	m.server = s
	go func() {
		defer close(ended)
		defer s.running.Wait()
		defer func() {
			if life.isDead() {
				life.onDeath() // or wait for the end of it
			}
		}()
		_ = s.Run(ctx)
	}()
}

// keepKilling kills the node daemon again and again, after a number of steps or at any time, and starts it again. The
// returned function ends that.
func (m *testMachine) keepKilling(rnd *rand.Rand, steps int) (calm func()) {
	stop, over := make(chan struct{}), make(chan struct{})
	limit := func() int {
		life := m.life
		if rnd.IntN(2) == 0 {
			return rnd.IntN(steps)
		}
		time.AfterFunc(time.Duration(rnd.IntN(2000))*time.Millisecond, func() {
			select {
			case <-stop:
			default:
				life.limit(0)
			}
		})
		return -1
	}
	m.life.limit(limit())
	go func() {
		defer close(over)
		for {
			select {
			case <-m.ended:
				m.kills++
				time.Sleep(time.Duration(rnd.IntN(1+rnd.IntN(2000))) * time.Millisecond)
				m.start()
				m.life.limit(limit())
			case <-stop:
				if m.life.limit(-1) {
					return
				}
				<-m.ended
				m.start()
				return
			}
		}
	}()
	return func() {
		close(stop)
		<-over
	}
}

// withdraw ends the mount as a GFS2 that has withdrawn does: the kernel reports no closes.
func (m *testMachine) withdraw() {
	space, _ := m.client.Lockspace("fs")
	if err := space.LeaveForce(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unmounted = true
}

// beginMount gives the kernel a mount, whose lockspace the daemon has yet to join.
func (k *kernel) beginMount(mount uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mount, k.unmounted = mount, false
}

// remount mounts the file system after withdraw.
func (m *testMachine) remount() {
	m.beginMount(m.mount + 1)
	m.join()
}

func (m *testMachine) join() {
	if _, err := m.client.Join(m.t.Context(), "fs", client.JoinOptions{Cache: &client.Cache{}}); err != nil {
		m.t.Error(err)
	}
}

// end ends the node daemon in an orderly way.
func (m *testMachine) end() {
	m.stop()
	_ = m.client.Close()
	<-m.ended
}
