//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/proctest"
)

// patience is the time limit for each step of a real cluster.
const patience = proctest.Deadline

// site is a computer centre: lock servers as processes on addresses of their own, machines that use locks
// without a pause, certificates, and an operator who types commands.
type site struct {
	*testbed.Cluster
	// documented are the commands that the documentation shows.
	documented string
	machines   map[string]*machine
}

// machine uses locks without a pause.
type machine struct {
	node    *client.Node
	longest atomic.Int64 // of all pairs of lock and unlock since the last look, nanoseconds
	pairs   atomic.Int64 // of lock and unlock so far
	stop    context.CancelFunc
	// workers use locks until stop is called, and listener reads the events until the session ends.
	workers, listener sync.WaitGroup
}

// newSite has three lock servers and two machines, and all has the certificates of one authority. The machines
// that join later have addresses, but are not configured.
func newSite(t testing.TB) *site {
	c := newCluster(t, withPDU(localcluster.Config{Name: "farm7", Nodes: []string{"fs01", "fs02"}, TLS: true}))
	s := &site{Cluster: c, machines: map[string]*machine{}}
	docs, err := filepath.Glob(filepath.Join(root, "deploy/docs/*.md"))
	s.Must(err)
	for _, doc := range docs {
		text, err := os.ReadFile(doc)
		s.Must(err)
		s.documented += string(text)
	}
	for _, name := range []string{"fs03", "lk4", "lk5"} {
		_, err := s.AddMachine(name)
		s.Must(err)
	}

	s.Must(os.RemoveAll(s.Path("cert"))) // the operator issues all certificates
	s.types("gulm_tool cert init farm7")
	s.types("gulm_tool cert issue server/lk1 server/lk2 server/lk3 node/fs01 node/fs02 admin/admin")
	return s
}

// types runs a command as an operator would type it, which must succeed.
func (s *site) types(line string, args ...any) string {
	s.T.Helper()
	line = fmt.Sprintf(line, args...)
	words := strings.Fields(line)
	if command := strings.Join(words[:min(3, len(words))], " "); !strings.Contains(s.documented, command) && !strings.Contains(s.documented, strings.Join(words[:2], " ")+" ") {
		s.T.Errorf("the documentation does not show %q", command)
	}
	r := s.run(words[1:]...)
	if r.Code != 0 {
		s.T.Fatalf("%s: exit status %d\n%s%s", line, r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

// run runs gulm_tool with the operator's certificate.
func (s *site) run(args ...string) tooltest.Result { return runTool(s.Cluster, args...) }

func (s *site) data(server string) string { return s.Machine(server).DataDir }

// restart stops a lock server as systemd does, and starts it again.
func (s *site) restart(server string) {
	s.T.Helper()
	s.Stop(server)
	s.StartServer(server)
	s.awaitVotes(server)
}

// awaitVotes waits until the status shows that lock servers vote.
func (s *site) awaitVotes(servers ...string) {
	s.T.Helper()
	waitTool(s.Cluster, func(status string) bool {
		return !slices.ContainsFunc(servers, func(server string) bool { return !s.votes(status, server) })
	}, "status")
}

// awaitWork waits until each machine has locked and unlocked once more.
func (s *site) awaitWork() {
	s.T.Helper()
	for name, m := range s.machines {
		before := m.pairs.Load()
		proctest.Eventually(s.T, func() string {
			if m.pairs.Load() > before {
				return ""
			}
			return name + " gets no lock"
		})
	}
}

// votes reports whether a status shows a lock server as master or standby, so the master counts its vote.
func (s *site) votes(status, server string) bool {
	return slices.ContainsFunc(strings.Split(status, "\n"), func(line string) bool {
		f := strings.Fields(line)
		return len(f) > 3 && f[0] == server && (f[2] == "master" || f[2] == "standby")
	})
}

// boot starts a machine with a number of workers, each of which locks and unlocks a name of its own.
func (s *site) boot(name string, workers int) *machine {
	s.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	m := &machine{node: s.Login(name)}
	space, err := m.node.Join(ctx, "farm7:data", client.JoinOptions{})
	s.Must(err)
	s.machines[name] = m

	working, stop := context.WithCancel(context.Background())
	m.stop = stop
	s.T.Cleanup(m.crash)
	for i := range workers {
		m.workers.Go(func() { s.work(working, m, space, fmt.Sprintf("%s/%d", name, i)) })
	}
	m.listener.Go(func() {
		for e := range m.node.Events() {
			if (e.Kind == client.EventJeopardy || e.Kind == client.EventLost || e.Kind == client.EventExpired) && working.Err() == nil {
				s.T.Errorf("machine %s was told: %v %v", name, e.Kind, e.Err)
			}
		}
	})
	return m
}

func (s *site) work(ctx context.Context, m *machine, space *client.Lockspace, lock string) {
	for ctx.Err() == nil {
		began := time.Now()
		l, err := space.Lock(ctx, lock, client.EX)
		if err == nil {
			err = l.Unlock()
		}
		if err != nil && ctx.Err() == nil {
			s.T.Errorf("lock %s: %v", lock, err)
			return
		}
		m.pairs.Add(1)
		took := int64(time.Since(began))
		for {
			longest := m.longest.Load()
			if took <= longest || m.longest.CompareAndSwap(longest, took) {
				break
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// hold takes locks that a machine holds until it ends.
func (s *site) hold(name string, locks int) {
	s.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*patience)
	defer cancel()
	space, err := s.machines[name].node.Join(ctx, "farm7:held", client.JoinOptions{})
	s.Must(err)
	var taking sync.WaitGroup
	var next atomic.Int64
	for range 256 {
		taking.Go(func() {
			for i := next.Add(1); i <= int64(locks); i = next.Add(1) {
				if _, err := space.Lock(ctx, fmt.Sprint("inode ", i), client.PR); err != nil {
					s.T.Error(err)
					return
				}
			}
		})
	}
	taking.Wait()
}

// keptEntries is how many entries a lock server keeps behind a snapshot.
const keptEntries = 10_240

// awaitSnapshots waits until no lock server has the whole log, so that new disks begin with a snapshot.
func (s *site) awaitSnapshots() {
	s.T.Helper()
	limit := time.Now().Add(10 * patience)
	for server := range s.Procs {
		for newest := 0; newest <= keptEntries; time.Sleep(time.Second) {
			snapshots, err := filepath.Glob(filepath.Join(s.data(server), "snapshots", "*[0-9]"))
			s.Must(err)
			for _, path := range snapshots {
				var term, index int
				_, err := fmt.Sscanf(filepath.Base(path), "%d-%d-", &term, &index)
				s.Must(err)
				newest = max(newest, index)
			}
			if time.Now().After(limit) {
				s.T.Fatalf("the newest snapshot of %s has index %d", server, newest)
			}
		}
	}
}

// logOut stops a machine cleanly.
func (m *machine) logOut(ctx context.Context) error {
	m.stop()
	m.workers.Wait() // Logout would not wait for the cancellation of a request that comes later
	err := m.node.Logout(ctx)
	m.listener.Wait()
	return err
}

// crash ends a machine as a loss of its power does.
func (m *machine) crash() {
	m.stop()
	_ = m.node.Close()
	m.workers.Wait()
	m.listener.Wait()
}

// longest returns the longest time that any worker needed for one lock since the last call.
func (s *site) longest() (longest time.Duration) {
	for _, m := range s.machines {
		longest = max(longest, time.Duration(m.longest.Swap(0)))
	}
	return longest
}

// fenced returns the calls of the fence agent that cut a machine's power.
func (s *site) fenced() string {
	calls, err := os.ReadFile(s.Path("calls"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		s.T.Fatal(err)
	}
	var off []string
	for _, call := range strings.Split(string(calls), "\n") {
		if strings.Contains(call, "action=off") {
			off = append(off, call)
		}
	}
	return strings.Join(off, "\n")
}
