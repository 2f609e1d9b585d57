//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/tool/tooltest"
)

// site is a computer centre: lock servers as processes on addresses of their own, machines that use locks
// without a pause, certificates, and an operator who types commands.
type site struct {
	t   testing.TB
	dir string
	// documented are the commands that the documentation shows.
	documented string
	servers    map[string]*exec.Cmd
	machines   map[string]*machine
	// boots counts the losses of power, after which machines have other boot IDs.
	boots int
	// program is the lock server that is installed on all machines.
	program string
}

// recordAgent is a fence agent that records what it is told, and says what it can do. An outlet is off once it was
// switched off.
const recordAgent = `#!/bin/sh
call=$(cat | tr '\n' ' ')
case $call in
*action=metadata*)
	echo '<?xml version="1.0" ?><resource-agent name="fence_record" shortdesc="records"><parameters>'
	for p in action port plug passwd password nodename; do
		echo "<parameter name=\"$p\"><getopt mixed=\"--$p\"/><content type=\"string\"/><shortdesc lang=\"en\">$p</shortdesc></parameter>"
	done
	echo '</parameters><actions><action name="off"/><action name="on"/><action name="reboot"/><action name="status"/><action name="metadata"/></actions></resource-agent>'
	exit;;
esac
echo "$call" >> %[1]s/calls
for word in $call; do
	case $word in port=*) off=%[1]s/off.${word#port=} ;; esac
done
case $call in
*action=off*) touch $off ;;
*action=status*) [ ! -e $off ] || exit 2 ;;
esac
`

// machine uses locks without a pause.
type machine struct {
	node    *client.Node
	longest atomic.Int64 // of all pairs of lock and unlock since the last look, nanoseconds
	stop    context.CancelFunc
	workers sync.WaitGroup
}

// address returns the address of the nth machine. Tests of other processes have others.
func (s *site) address(n int) string {
	pid := os.Getpid()
	return fmt.Sprintf("127.%d.%d.%d", 64+pid/250%64, 1+pid%250, n)
}

// newSite has three lock servers and two machines, and all has the certificates of one authority.
func newSite(t testing.TB) *site {
	unfolded(t)
	s := &site{t: t, dir: t.TempDir(), program: "lock_gulmd", servers: map[string]*exec.Cmd{}, machines: map[string]*machine{}}
	docs, err := filepath.Glob("../../deploy/docs/*.md")
	s.must(err)
	for _, doc := range docs {
		text, err := os.ReadFile(doc)
		s.must(err)
		s.documented += string(text)
	}

	nodes := ""
	for i, name := range []string{"lk1", "lk2", "lk3", "fs01", "fs02"} {
		nodes += fmt.Sprintf("  %s { ip_interfaces { eth0 = %q } fence { power { pdu { port = %d } } } }\n", name, s.address(i+1), i+1)
	}
	agent := fmt.Sprintf(recordAgent, s.dir)
	for name, text := range map[string]string{
		"etc/cluster.ccs":  "cluster {\n  name = \"farm7\"\n  lock_gulm { servers = [\"lk1\", \"lk2\", \"lk3\"] }\n}\n",
		"etc/nodes.ccs":    "# All machines.\nnodes {\n" + nodes + "}\n",
		"etc/fence.ccs":    "fence_devices {\n  pdu { agent = \"fence_record\" action = \"off\" passwd = \"monday\" }\n}\n",
		"bin/fence_record": agent,
	} {
		path := filepath.Join(s.dir, name)
		s.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)))
	}

	s.types("gulm_tool cert init farm7")
	s.types("gulm_tool cert issue server/lk1 server/lk2 server/lk3 node/fs01 node/fs02 admin/anna")
	t.Cleanup(func() {
		for name := range s.machines {
			s.machines[name].crash()
		}
		for name := range s.servers {
			s.kill(name)
			if log, err := os.ReadFile(s.log(name)); t.Failed() && err == nil {
				t.Logf("%s:\n%s", name, log[max(0, len(log)-20_000):])
			}
		}
	})
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// types runs a command as an operator would type it, which must succeed.
func (s *site) types(line string, args ...any) string {
	s.t.Helper()
	line = fmt.Sprintf(line, args...)
	words := strings.Fields(line)
	if command := strings.Join(words[:min(3, len(words))], " "); !strings.Contains(s.documented, command) && !strings.Contains(s.documented, strings.Join(words[:2], " ")+" ") {
		s.t.Errorf("the documentation does not show %q", command)
	}
	r := s.run(words[1:]...)
	if r.Code != 0 {
		s.t.Fatalf("%s: exit status %d\n%s%s", line, r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

// run runs gulm_tool with the operator's certificate.
func (s *site) run(args ...string) tooltest.Result {
	if args[0] == "cert" {
		return run(append([]string{"cert", "--dir", s.cert("")}, args[1:]...)...)
	}
	return run(append([]string{
		"--config", filepath.Join(s.dir, "etc"), "--tls-cert", s.cert("admin-anna.pem"), "--tls-key", s.cert("admin-anna.key"), "--tls-ca", s.cert("ca.pem"),
	}, args...)...)
}

func (s *site) cert(file string) string { return filepath.Join(s.dir, "cert", file) }

func (s *site) log(server string) string { return filepath.Join(s.dir, server+".log") }

func (s *site) data(server string) string { return filepath.Join(s.dir, "data", server) }

// start starts a lock server.
func (s *site) start(server string) {
	s.t.Helper()
	log, err := os.OpenFile(s.log(server), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	s.must(err)
	defer log.Close()
	cmd := exec.Command(s.program, "--name", server, "--config", filepath.Join(s.dir, "etc"), "--data-dir", s.data(server),
		"--run-dir", filepath.Join(s.dir, "run", server), "--membership-dir", filepath.Join(s.dir, "membership", server),
		"--agent-path", filepath.Join(s.dir, "bin")+":/usr/bin:/bin",
		"--tls-cert", s.cert("server-"+server+".pem"), "--tls-key", s.cert("server-"+server+".key"), "--tls-ca", s.cert("ca.pem"))
	cmd.Stdout, cmd.Stderr = log, log
	s.must(cmd.Start())
	s.servers[server] = cmd
}

// buildNext builds the lock server of the next version, which has one command, one field and one setting more.
func (s *site) buildNext() (program string) {
	s.t.Helper()
	program = filepath.Join(s.dir, "next", "lock_gulmd")
	build := exec.Command("go", "build", "-buildvcs=false", "-tags", "nextlevel", "-o", program, "lock_gulmd/cmd/lock_gulmd")
	if out, err := build.CombinedOutput(); err != nil {
		s.t.Fatalf("build: %v\n%s", err, out)
	}
	return program
}

// kill ends a lock server as a loss of its power does.
func (s *site) kill(server string) {
	_ = s.servers[server].Process.Kill()
	_ = s.servers[server].Wait()
	_ = os.RemoveAll(filepath.Join(s.dir, "run", server))
}

// restart stops a lock server as systemd does, and starts it again.
func (s *site) restart(server string) {
	s.t.Helper()
	s.must(s.servers[server].Process.Signal(os.Interrupt))
	if err := s.servers[server].Wait(); err != nil {
		s.t.Errorf("lock server %s: %v", server, err)
	}
	s.start(server)
	s.await(server+" is back", func(status string) bool { return s.votes(status, server) })
}

// await waits until the status says something.
func (s *site) await(what string, is func(status string) bool) {
	s.t.Helper()
	limit := time.After(patience)
	for {
		r := s.run("status")
		if r.Code == 0 && is(r.Stdout) {
			return
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-limit:
			s.t.Fatalf("not within %v: %s\n%s%s", patience, what, r.Stdout, r.Stderr)
		}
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
	s.t.Helper()
	config, err := client.TLSFiles(s.cert("node-"+name+".pem"), s.cert("node-"+name+".key"), s.cert("ca.pem"))
	s.must(err)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	m := &machine{}
	m.node, err = client.Dial(ctx, client.Config{
		Cluster: "farm7", Node: name, Servers: []string{s.address(1) + ":40040", s.address(2) + ":40040", s.address(3) + ":40040"},
		BootID: fmt.Sprintf("%s-%d", name, s.boots), Machine: name, Container: new(bool), TLS: config, Probes: []client.Probe{},
	})
	s.must(err)
	space, err := m.node.Join(ctx, "farm7:data", client.JoinOptions{})
	s.must(err)
	s.machines[name] = m

	working, stop := context.WithCancel(context.Background())
	m.stop = stop
	for i := range workers {
		m.workers.Go(func() { s.work(working, m, space, fmt.Sprintf("%s/%d", name, i)) })
	}
	m.workers.Go(func() {
		for e := range m.node.Events() {
			if (e.Kind == client.EventJeopardy || e.Kind == client.EventLost || e.Kind == client.EventExpired) && working.Err() == nil {
				s.t.Errorf("machine %s was told: %v %v", name, e.Kind, e.Err)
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
			s.t.Errorf("lock %s: %v", lock, err)
			return
		}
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
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*patience)
	defer cancel()
	space, err := s.machines[name].node.Join(ctx, "farm7:held", client.JoinOptions{})
	s.must(err)
	var taking sync.WaitGroup
	var next atomic.Int64
	for range 256 {
		taking.Go(func() {
			for i := next.Add(1); i <= int64(locks); i = next.Add(1) {
				if _, err := space.Lock(ctx, fmt.Sprint("inode ", i), client.PR); err != nil {
					s.t.Error(err)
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
	s.t.Helper()
	limit := time.Now().Add(10 * patience)
	for server := range s.servers {
		for newest := 0; newest <= keptEntries; time.Sleep(time.Second) {
			snapshots, err := filepath.Glob(filepath.Join(s.data(server), "snapshots", "*[0-9]"))
			s.must(err)
			for _, path := range snapshots {
				var term, index int
				_, err := fmt.Sscanf(filepath.Base(path), "%d-%d-", &term, &index)
				s.must(err)
				newest = max(newest, index)
			}
			if time.Now().After(limit) {
				s.t.Fatalf("the newest snapshot of %s has index %d", server, newest)
			}
		}
	}
}

// logOut stops a machine cleanly.
func (m *machine) logOut(ctx context.Context) error {
	m.stop()
	err := m.node.Logout(ctx)
	m.workers.Wait()
	return err
}

// crash ends a machine as a loss of its power does.
func (m *machine) crash() {
	m.stop()
	_ = m.node.Close()
	m.workers.Wait()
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
	calls, err := os.ReadFile(filepath.Join(s.dir, "calls"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		s.t.Fatal(err)
	}
	var off []string
	for _, call := range strings.Split(string(calls), "\n") {
		if strings.Contains(call, "action=off") {
			off = append(off, call)
		}
	}
	return strings.Join(off, "\n")
}
