//go:build e2e

package dlm

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// The group of the node's socket, and a user who is not root.
const socketGroup, someUser = 4711, 4712

// dlmTool runs the real dlm_tool against a daemon.
type dlmTool struct {
	*queried
	t            *testing.T
	path, socket string
}

// withDLMTool repeats the test in a network namespace of its own, since the address of the queries is fixed.
func withDLMTool(t *testing.T, nodes int, test func(dlmTool)) {
	const inside = "_GULM_TEST_OWN_NETWORK"
	path := proctest.Need(t, "dlm_tool")
	if os.Getenv(inside) != "" {
		d := dlmTool{newQueried(t, nodes), t, path, filepath.Join(t.TempDir(), "node.sock")}
		if err := errors.Join(os.WriteFile(d.socket, nil, 0o600), os.Chown(d.socket, 0, socketGroup), os.Chmod(d.socket, 0o660)); err != nil {
			t.Fatal(err)
		}
		test(d)
		return
	}
	t.Parallel()
	unshare := proctest.Need(t, "unshare")
	if out, err := exec.Command(unshare, "--net", "true").CombinedOutput(); err != nil {
		proctest.Missing(t, "permission to create a network namespace: %v: %s", err, out)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), unshare, "--net", self, "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), inside+"=1")
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil || !strings.Contains(string(out), "--- PASS") {
		t.Errorf("in the namespace: %v", err)
	}
}

func (d dlmTool) serve() { d.daemon.ServeQueries(QueryAddress, d.socket, d.connected) }

// clock is the only part of the output that varies.
var clock = regexp.MustCompile(`now \d{10}`)

// run returns the output without spaces at the ends of lines, followed by any failure. user is nil for root.
func (d dlmTool) run(user *syscall.Credential, args string) string {
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, d.path, strings.Fields(args)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: user}
	out, err := cmd.CombinedOutput()
	if err != nil {
		out = append(out, err.Error()...)
	}
	return clock.ReplaceAllString(strings.TrimSpace(strings.ReplaceAll(string(out), " \n", "\n")), "now NOW")
}

func (d dlmTool) await(what string, ok func() bool) {
	d.t.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			d.t.Fatalf("not in time: %s\n%s\n%s", what, d.run(nil, "ls -n"), d.run(nil, "status"))
		}
	}
}

// shows waits until root gets these lines.
func (d dlmTool) shows(args string, lines ...string) {
	d.t.Helper()
	want := strings.Join(lines, "\n")
	d.await("dlm_tool "+args+" prints\n"+want, func() bool { return d.run(nil, args) == want })
	d.t.Logf("# dlm_tool %s\n%s", args, want)
}

const (
	quorate   = "cluster nodeid 1 quorate 1 ring seq 0 0\ndaemon now 100 fence_pid 0"
	noTimes   = " add 0 rem 0 fail 0 fence 0 at 0 0"
	alone     = quorate + "\nnode 1 M" + noTimes
	noDaemon  = "cannot connect to dlm_controld"
	dataSpace = "dlm lockspaces\nname          data\nid            0xd872e2a5"
)

func TestDLMTool_ShowsMountFailureAndOutage(t *testing.T) {
	withDLMTool(t, 3, func(d dlmTool) {
		d.serve()
		d.shows("status", alone)
		d.shows("ls")
		for n := 1; n <= 3; n++ {
			d.w.machines[n].mount("data")
			d.await("the end of the mount", func() bool { return !strings.Contains(d.run(nil, "ls"), "new change") })
		}
		const running, three = "flags         0x00000000", "change        member 3 joined 1 remove 0 failed 0 seq 3,3\nmembers       1 2 3"
		d.shows("ls", dataSpace, running, three)
		d.shows("ls data", dataSpace, running, three)
		d.shows("ls other", "exit status 1")
		d.shows("status", alone, "node 2 M"+noTimes, "node 3 M"+noTimes)

		d.away.Store(true)
		d.shows("status", strings.Replace(quorate, "quorate 1", "quorate 0", 1))
		d.shows("ls", dataSpace, running, three,
			"new change    member 3 joined 0 remove 0 failed 0 seq 3,3", "new status    wait quorum", "new members   1 2 3")
		d.away.Store(false)

		d.w.machines[2].crash()
		d.shows("ls -n", dataSpace, "flags         0x00000004 kern_stop", three,
			"new change    member 2 joined 0 remove 1 failed 1 seq 4,4", "new status    wait fencing", "new members   1 3", "all nodes",
			"nodeid 1 member 1 failed 0 start 0 seq_add 1 seq_rem 0 check none",
			"nodeid 2 member 0 failed 3 start 0 seq_add 2 seq_rem 0 check fence 0",
			"nodeid 3 member 1 failed 0 start 0 seq_add 3 seq_rem 0 check none")
		d.shows("status", quorate, "fence 2 nodedown pid 0 actor 0 fail 1800000000 fence 0 now NOW",
			"node 1 M"+noTimes, "node 2 X"+noTimes, "node 3 M"+noTimes)
		if out := d.run(nil, "status -v"); !slices.Contains(strings.Fields(out), "stateful_merge_wait=0") {
			d.t.Errorf("ocf:pacemaker:controld would fence this node:\n%s", out)
		}

		d.finishFences()
		recovered := []string{dataSpace, running, "change        member 2 joined 0 remove 1 failed 1 seq 4,4", "members       1 3"}
		d.shows("ls", recovered...)
		d.daemon.mu.Lock() // as during a stop that waits for the kernel
		out := d.run(nil, "ls")
		d.daemon.mu.Unlock()
		if out != strings.Join(recovered, "\n") {
			d.t.Errorf("while the controller is busy:\n%s", out)
		}
		d.umount("data")
		d.shows("ls data", "exit status 1")
	})
}

func TestDLMTool_OtherRequestsDoNotSucceed(t *testing.T) {
	withDLMTool(t, 1, func(d dlmTool) {
		d.serve()
		d.shows("status", alone)
		for args, want := range map[string]string{
			"dump": "not supported", "dump_config": "not supported", "log_plock": "not supported", "plocks data": "not supported",
			"run_list": "not supported", "reload_config": "reload_config failed", "set_config log_debug=1": "set_config failed",
			"run true": "exit status 255",
		} {
			if out := d.run(nil, args); !strings.Contains(out, want) {
				d.t.Errorf("dlm_tool %s prints %q, want %q", args, out, want)
			}
		}
	})
}

func TestDLMTool_AnswersTheUsersOfTheNodeSocket(t *testing.T) {
	withDLMTool(t, 1, func(d dlmTool) {
		d.serve()
		d.mount("data")
		d.shows("status", alone)
		var many []uint32
		for gid := range uint32(300) {
			many = append(many, socketGroup-gid)
		}
		for name, c := range map[string]struct {
			user      syscall.Credential
			permitted bool
		}{
			"primary group":       {syscall.Credential{Uid: someUser, Gid: socketGroup}, true},
			"supplementary group": {syscall.Credential{Uid: someUser, Gid: someUser, Groups: []uint32{socketGroup}}, true},
			"one of many groups":  {syscall.Credential{Uid: someUser, Gid: someUser, Groups: many}, true},
			"other groups":        {syscall.Credential{Uid: someUser, Gid: someUser, Groups: many[1:]}, false},
			"no groups":           {syscall.Credential{Uid: someUser, Gid: someUser}, false},
		} {
			ls, status := d.run(&c.user, "ls"), d.run(&c.user, "status")
			answered, denied := strings.HasPrefix(ls, dataSpace) && status == alone, ls == "exit status 1" && status == ""
			if answered != c.permitted || denied == c.permitted {
				d.t.Errorf("%s: ls prints %q, and status %q", name, ls, status)
			}
		}
	})
}

func TestDLMTool_AddressIsTakenWhenItIsFree(t *testing.T) {
	withDLMTool(t, 1, func(d dlmTool) {
		other, err := net.Listen("unix", QueryAddress)
		if err != nil {
			d.t.Fatal(err)
		}
		d.serve()
		d.await("a warning", func() bool { return strings.Contains(d.logged.String(), "dlm_tool is not answered") })
		d.mount("data")
		_ = other.Close()
		d.shows("status", alone)

		d.restart()
		d.shows("status", noDaemon)
		d.serve()
		d.shows("status", alone)
	})
}

func TestDLMTool_NoAnswerWithoutControlOfTheKernel(t *testing.T) {
	withDLMTool(t, 1, func(d dlmTool) {
		d.runDir = d.t.TempDir() // without the notes, the kernel looks as if dlm_controld had configured it
		d.restart()
		d.serve()
		time.Sleep(2 * retryPause)
		if out := d.run(nil, "status"); out != noDaemon {
			d.t.Errorf("status prints %q", out)
		}
	})
}

func TestDLMTool_BadClientsHarmNobody(t *testing.T) {
	withDLMTool(t, 1, func(d dlmTool) {
		d.serve()
		d.shows("status", alone)
		dial := func() net.Conn {
			conn, err := net.Dial("unix", QueryAddress)
			if err != nil {
				d.t.Fatal(err)
			}
			d.t.Cleanup(func() { _ = conn.Close() })
			_ = conn.SetDeadline(time.Now().Add(time.Minute))
			return conn
		}
		wantEnd := func(what string, conn net.Conn) {
			if reply, err := io.ReadAll(conn); len(reply) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
				d.t.Errorf("%s: got %q: %v", what, reply, err)
			}
		}
		garbage := dial()
		_, _ = garbage.Write(slices.Repeat([]byte("garbage"), 100))
		wantEnd("garbage", garbage)

		if err := syscall.Seteuid(someUser); err != nil {
			d.t.Fatal(err)
		}
		var silent []net.Conn
		for range maxQueries {
			silent = append(silent, dial())
		}
		surplus := dial()
		if err := syscall.Seteuid(0); err != nil {
			d.t.Fatal(err)
		}
		_, _ = surplus.Write(appendC(nil, request(askSpaces, 0, 0, ""))) // it may be closed already
		wantEnd("a connection above the limit", surplus)
		for _, user := range []*syscall.Credential{nil, {Uid: someUser, Gid: socketGroup}} {
			if out := d.run(user, "status"); out != alone {
				d.t.Errorf("beside silent clients, user %v gets %q", user, out)
			}
		}
		for _, conn := range silent {
			wantEnd("a silent client", conn)
		}
	})
}
