//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/servertest"
)

// beyondExpiry is longer than the master waits for a silent lock server.
const beyondExpiry = 2 * servertest.ReplicaDefaultExpiry

// TestFullDisk runs lock servers on small file systems that run out of bytes and inodes.
func TestFullDisk(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	tests := map[string]func(*testing.T){}
	for _, store := range []string{servertest.ReplicaLogStoreWAL, servertest.ReplicaLogStoreBolt} {
		tests[store+"/three"] = func(t *testing.T) { fillThreeDisks(newSmallDisks(t, store, 3)) }
		tests[store+"/lone"] = func(t *testing.T) { fillLoneDisk(newSmallDisks(t, store, 1)) }
	}
	concurrently(t, tests)
}

func fillThreeDisks(c *smallDisks) {
	ls := c.join("n1", client.JoinOptions{})
	held := c.lockMany(ls, "held", 10)
	_, standbys := c.roles()
	standby := standbys[0]

	c.t.Log("a standby, which then starts again")
	c.runOut(standby)
	c.waitProblem(diagnosis.KindDiskFull, standby)
	c.staysLoggedIn(standby)
	c.killServer(standby)
	c.runOut(standby)
	c.staysLoggedIn(standby)
	if _, err := c.admin().Shutdown(c.ctx, &gulmv1.ShutdownRequest{}); err == nil {
		c.t.Fatal("the master may stop although a standby's disk is full")
	}
	held = c.checkHeld(held)
	c.free(standby)
	c.agree()

	c.t.Log("the master")
	master, _ := c.roles()
	c.runOut(master)
	c.staysLoggedIn(master)
	held = c.checkHeld(held)

	c.t.Log("all")
	all := []*localcluster.Machine{c.Machine("lk1"), c.Machine("lk2"), c.Machine("lk3")}
	c.runOut(all...)
	c.waitProblem(diagnosis.KindFullQuorum, master)
	c.free(all...)
	c.agree()
	c.checkHeld(held)
	c.checkNoFence()
}

func fillLoneDisk(c *smallDisks) {
	held := c.lockMany(c.join("n1", client.JoinOptions{}), "held", 10)
	m := c.Machine("lk1")
	c.runOut(m)
	c.waitProblem(diagnosis.KindFullQuorum, m)
	c.killServer(m)
	c.runOut(m)
	c.waitProblem(diagnosis.KindFullQuorum, m)
	c.free(m)
	c.checkHeld(held)
	c.checkNoFence()
}

// smallDisks is a cluster whose data directories are file systems with little more than MinFree.
type smallDisks struct{ *defaultCluster }

func newSmallDisks(t *testing.T, store string, servers int) *smallDisks {
	t.Helper()
	const mount = `mkdir -p "$0" && mount -t tmpfs -o size=140m,nr_inodes=1100,mode=700 none "$0"`
	c := &smallDisks{newDefaultCluster(t, localcluster.Config{Servers: localcluster.Names("lk", servers), ServerArgs: []string{"--log-store", store}})}
	if out, err := withOwnMounts(mount, t.TempDir()).CombinedOutput(); err != nil {
		proctest.Missing(t, "a user namespace that may mount a tmpfs: %v: %s", err, out)
	}
	for _, name := range c.Servers {
		// The shell keeps the mount, and starts the server again after it was killed.
		m := c.Machine(name)
		server := m.ServerCommand()
		cmd := withOwnMounts(mount+` && until { "$@" & echo $! >"$0.pid"; wait $!; [ $? != 137 ]; }; do :; done`, append([]string{m.DataDir}, server.Args...)...)
		cmd.Env = server.Env
		_, err := m.Start(name, cmd)
		c.must(err)
	}
	c.agree()
	c.waitProblem(diagnosis.KindDiskLow, c.Machine("lk1"))
	return c
}

// filler is the directory, as this process sees it, whose files take the space of a server's disk.
func (c *smallDisks) filler(m *localcluster.Machine) string {
	return fmt.Sprintf("/proc/%d/root%s/filler", m.Server().Pid(), m.DataDir)
}

// fill takes all bytes and inodes that are free.
func (c *smallDisks) fill(m *localcluster.Machine) {
	c.t.Helper()
	c.must(os.MkdirAll(c.filler(m), 0o700))
	file, err := os.OpenFile(filepath.Join(c.filler(m), "bytes"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	c.must(err)
	defer file.Close()
	for block := make([]byte, 1<<20); err == nil; {
		_, err = file.Write(block)
	}
	if errors.Is(err, syscall.ENOSPC) {
		for err = nil; err == nil; {
			_, err = os.MkdirTemp(c.filler(m), "")
		}
	}
	if !errors.Is(err, syscall.ENOSPC) {
		c.t.Fatal(err)
	}
}

func (c *smallDisks) free(machines ...*localcluster.Machine) {
	c.t.Helper()
	for _, m := range machines {
		c.must(os.RemoveAll(c.filler(m)))
	}
}

// problems returns the diagnosis of gulm_tool status.
func (c *smallDisks) problems(ctx context.Context) []diagnosis.Problem {
	var answers []diagnosis.Answer
	for _, name := range c.Servers {
		status, err := c.Machine(name).Status(ctx)
		answers = append(answers, diagnosis.Answer{Name: name, Status: status, Err: err})
	}
	return diagnosis.New(answers).All(time.Now())
}

// findProblem returns an error unless a problem of one of the kinds names a server, its directory and the free space.
func (c *smallDisks) findProblem(ctx context.Context, m *localcluster.Machine, kinds ...diagnosis.Kind) error {
	all := c.problems(ctx)
	if !slices.ContainsFunc(all, func(p diagnosis.Problem) bool {
		return slices.Contains(kinds, p.Kind) && strings.Contains(p.What, m.Name) && strings.Contains(p.Effect, m.DataDir+" has ") && strings.Contains(p.Effect, " MiB")
	}) {
		return fmt.Errorf("the problems are %+v", all)
	}
	return nil
}

func (c *smallDisks) waitProblem(kind diagnosis.Kind, m *localcluster.Machine) {
	c.t.Helper()
	c.wait(fmt.Sprint(kind, " of ", m.Name), func(ctx context.Context) error { return c.findProblem(ctx, m, kind) })
}

// runOut fills disks, and appends to the log until one of them is full, or with several until no lock is granted.
func (c *smallDisks) runOut(machines ...*localcluster.Machine) {
	c.t.Helper()
	kinds := []diagnosis.Kind{diagnosis.KindFullQuorum}
	if len(machines) < len(c.Servers) {
		kinds = append(kinds, diagnosis.KindDiskFull)
	}
	request := largeRequest(64)
	c.wait("a full disk on "+machines[0].Name, func(ctx context.Context) error {
		for _, m := range machines {
			c.fill(m) // again, since a server frees space when it trims its log
		}
		var missing error
		for _, m := range machines {
			if missing = c.findProblem(ctx, m, kinds...); missing == nil {
				return nil
			}
		}
		status, err := c.MasterStatus(ctx)
		if err != nil {
			return err
		}
		conn, err := c.Machine(status.GetServer()).Dial()
		c.must(err)
		defer conn.Close()
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		for i := 0; i < 64 && err == nil; i++ {
			_, err = gulmv1.NewAdminServiceClient(conn).RecordFence(ctx, request)
		}
		return errors.Join(missing, err)
	})
}

// killServer kills a server, and waits until it has started again.
func (c *smallDisks) killServer(m *localcluster.Machine) {
	c.t.Helper()
	text, err := os.ReadFile(m.DataDir + ".pid")
	c.must(err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	c.must(err)
	starts := func() int { return strings.Count(m.Server().Log(), "replica started") }
	before := starts()
	c.must(syscall.Kill(pid, syscall.SIGKILL))
	c.wait("the start on a full disk", func(context.Context) error {
		if c.fill(m); starts() == before {
			return errors.New("it is not in the log")
		}
		return nil
	})
}

// staysLoggedIn checks that the master hears a server with a full disk for longer than the expiry time.
func (c *smallDisks) staysLoggedIn(m *localcluster.Machine) {
	c.t.Helper()
	for end := time.Now().Add(beyondExpiry); time.Now().Before(end); time.Sleep(time.Second) {
		c.fill(m)
	}
	c.checkNoFence()
	c.wait("the master to know of the full disk of "+m.Name, func(context.Context) error {
		status := c.status()
		if !slices.ContainsFunc(status.GetWaits(), func(w *gulmv1.Wait) bool {
			return w.GetKind() == string(diagnosis.KindDiskFull) && w.GetServer() == m.Name && strings.Contains(w.GetText(), m.DataDir)
		}) {
			return fmt.Errorf("it waits for %q", status.GetWaitingFor())
		}
		return nil
	})
}

// checkNoFence relies on the fence device of a defaultCluster, which fails: a fence that has begun is still pending.
func (c *smallDisks) checkNoFence() {
	c.t.Helper()
	for _, n := range c.status().GetNodes() {
		if slices.Contains(c.Servers, n.GetName()) && n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED {
			c.t.Fatalf("%s is to be fenced: %v", n.GetName(), n.GetFence())
		}
	}
}
