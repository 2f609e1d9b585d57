//go:build e2e

package agenttest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// TestSBD: the only proof is a message that stayed in the slot of a running sbd for all of msgwait. A machine is missing if
// the disk has no slot for it. A disk knows nothing of suspended machines.
func TestSBD(t *testing.T) {
	proctest.Long(t)
	testDevice(t, device{
		agent: "fence_sbd", tools: []string{"sbd", "losetup", "setpriv"}, attach: attachDisk, resetOnly: true,
		scenarios: []scenario{
			{title: "hung", failsAs: running, failover: true},
			{title: "hung, msgwait above the agent's default timeout", failsAs: running, msgwait: 40},
			{title: "powered off", failsAs: off, ends: off},
			{title: "missing", failsAs: missing, repair: reappear},
			{title: "no sbd on the node", failsAs: running, noDaemon: true, alarm: true, repair: acknowledge, ends: off},
		},
	})
}

// defaultMsgwait, in seconds, is longer than a failover: a new master that believed the old message would be too early.
const defaultMsgwait = 10

// The first slot of an SBD disk with sectors of 512 bytes: whether it is in use, and the message in its mailbox.
const (
	inUseOffset   = 512
	mailboxOffset = 1024
)

// messages are the codes in a mailbox, by the names that sbd has for them.
var messages = map[string]byte{"clear": 0, "test": 1, "reset": 2, "off": 3}

// sbdScript runs the real sbd when the model on a port allows it. The model allows only commands that work on the disk.
// They need neither real-time priority nor capabilities.
const sbdScript = `#!/bin/bash
exec 3<>/dev/tcp/127.0.0.1/%d && echo "$*" >&3 && read -r answer <&3 && [[ $answer == run ]] || exit 1
exec %s --bounding-set=-all --inh-caps=-all %s -R "$@" 3<&-
`

// disk is a real SBD disk with one slot, and a model of the node's sbd daemon. That answers pings at once. It acts on
// other messages as late as a daemon with a stalled disk may: one second before msgwait ends, if they are still there.
type disk struct {
	m       *machine
	path    string
	file    *os.File // the image behind the loop device
	msgwait time.Duration

	// due is when the daemon acts on the message, zero if none was sent. It is counted from before sbd starts, so it has
	// passed when sbd ends, however busy the host is. m.mu guards it.
	due time.Time
}

func runTool(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v: %s", name, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// newDisk formats a loop device: fence_sbd rejects plain files.
func newDisk(t *testing.T, m *machine) *disk {
	t.Helper()
	file, err := os.Create(t.TempDir() + "/image")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	if err := file.Truncate(1 << 20); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("losetup", "--find", "--show", file.Name()).CombinedOutput()
	if err != nil {
		proctest.Missing(t, "a loop device: %v: %s", err, out)
	}
	msgwait := cmp.Or(m.msgwait, defaultMsgwait)
	d := &disk{m: m, path: strings.TrimSpace(string(out)), file: file, msgwait: time.Duration(msgwait) * time.Second}
	// A device that is open is detached when it is closed, even if the test is killed.
	loop, err := os.Open(d.path)
	runTool(t, "losetup", "--detach", d.path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = loop.Close() })
	runTool(t, "sbd", "-R", "-d", d.path, "-1", strconv.Itoa(msgwait/2), "-2", "1", "-4", strconv.Itoa(msgwait), "create")
	runTool(t, "sbd", "-R", "-d", d.path, "allocate", m.name)
	return d
}

func (d *disk) read(offset int64) byte {
	var b [1]byte
	if _, err := d.file.ReadAt(b[:], offset); err != nil {
		d.m.t.Error(err)
	}
	return b[0]
}

func (d *disk) write(offset int64, b byte) {
	if _, err := d.file.WriteAt([]byte{b}, offset); err != nil {
		d.m.t.Error(err)
	}
}

// poll is one turn of the daemon's loop.
func (d *disk) poll() {
	m := d.m
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.noDaemon || m.state != running && m.state != rebooted {
		return
	}
	switch code := d.read(mailboxOffset); {
	case code == messages["test"]:
		d.write(mailboxOffset, messages["clear"])
	case d.due.IsZero() || time.Now().Before(d.due):
	case code == messages["reset"]:
		m.enter(rebooted)
		d.write(mailboxOffset, messages["clear"]) // sbd does that when it starts
		d.due = time.Time{}
	case code == messages["off"]:
		m.enter(off)
	}
}

// allow decides about one call of sbd, after which the real binary runs or not.
func (d *disk) allow(args []string) string {
	d.poll()
	m := d.m
	i := slices.IndexFunc(args, func(arg string) bool { return slices.Contains([]string{"dump", "list", "ping", "message"}, arg) })
	if i < 0 || !slices.Contains(args, d.path) {
		m.t.Errorf("%v: unexpected call: sbd %q", m, args)
		return "refuse"
	}
	if args[i] == "list" { // not a step: it is polled while the agent runs, so the count varies
		m.mu.Lock()
		defer m.mu.Unlock()
		d.write(inUseOffset, map[bool]byte{true: 0, false: 1}[m.hidden])
		return "run"
	}
	r, text := query, args[len(args)-1]
	if args[i] == "message" && text == "clear" {
		r = powerOn
	} else if args[i] == "message" {
		r = message
	}
	m.serve(r, func() {
		d.write(inUseOffset, map[bool]byte{true: 0, false: 1}[m.hidden])
		if r != message || m.hidden {
			return
		}
		if d.due.IsZero() || d.read(mailboxOffset) != messages[text] {
			d.due = time.Now().Add(d.msgwait - time.Second)
		}
		if m.held != nil { // sbd was killed while it slept, after this write
			d.write(mailboxOffset, messages[text])
		}
	})
	return "run"
}

func attachDisk(s *site, m *machine) params {
	d := newDisk(s.t, m)
	m.catchUp = d.poll
	var daemon sync.WaitGroup
	s.t.Cleanup(daemon.Wait)
	daemon.Go(func() {
		for ; s.t.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
			d.poll()
		}
	})

	script := s.Path("bin", "sbd-"+m.name)
	text := fmt.Sprintf(sbdScript, s.serveLines(d.allow).Port, proctest.Need(s.t, "setpriv"), proctest.Need(s.t, "sbd"))
	// A child that is forked while the script is open for writing would make its execution fail with ETXTBSY.
	syscall.ForkLock.RLock()
	err := os.WriteFile(script, []byte(text), 0o700)
	syscall.ForkLock.RUnlock()
	s.Must(err)
	// The nodes run on the host of the tests, which may be virtual. The model's watchdog never stands still.
	return params{"devices": d.path, "plug": m.name, "sbd_path": script, "never_paused": "yes"}
}

// TestSBD_ModelReadsTheRealFormat checks the offsets and codes of the model against sbd.
func TestSBD_ModelReadsTheRealFormat(t *testing.T) {
	proctest.Long(t)
	proctest.Need(t, "sbd")
	proctest.Need(t, "losetup")
	d := newDisk(t, &machine{t: t, name: "n1"})
	for name, code := range messages {
		d.write(mailboxOffset, code)
		if got := strings.Fields(runTool(t, "sbd", "-R", "-d", d.path, "list")); !slices.Equal(got, []string{"0", "n1", name}) {
			t.Errorf("with the code %d in the mailbox sbd lists %q, want %s", code, got, name)
		}
	}
	d.write(inUseOffset, 0)
	if got := runTool(t, "sbd", "-R", "-d", d.path, "list"); got != "" {
		t.Errorf("without a slot in use sbd lists %q", got)
	}
}
