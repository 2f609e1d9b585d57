package noded

import (
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// TestSimKernel_Contract gives a simulated kernel the commands that testdata/kernel/record.pl has given to real ones.
func TestSimKernel_Contract(t *testing.T) {
	for name, isNew := range map[string]bool{"linux-6.12.txt": false, "linux-7.3.txt": true} {
		recording, err := os.ReadFile("testdata/kernel/" + name)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			r := newReplay(t, isNew)
			for i, line := range strings.Split(string(recording), "\n") {
				command, want, isCommand := strings.Cut(line, " | ")
				if !isCommand {
					continue
				}
				got := r.do(append(strings.Fields(command), "", ""))
				if command == "log" {
					got, want = eventsInLog(got), eventsInLog(want)
				}
				if got != strings.TrimPrefix(want, "none") {
					t.Errorf("%s:%d: %s gives %q, want %q", name, i+1, command, got, want)
				}
				time.Sleep(time.Second)
			}
		})
	}
}

var (
	// loggedEvent matches the kinds of line that the node daemon reads, and logNumber what differs between two recoveries.
	loggedEvent = regexp.MustCompile(`^(joining|leaving|group event|dlm_recover |dlm_recover_members|do_ls_recovery|generation)`)
	logNumber   = regexp.MustCompile(`( \d+:\d+)+| \d+`)
)

func eventsInLog(log string) (events string) {
	for line := range strings.SplitSeq(log, "; ") {
		if line = strings.TrimPrefix(line, "dlm: "+mountedSpace+": "); loggedEvent.MatchString(line) {
			events += logNumber.ReplaceAllString(line, " N") + "; "
		}
	}
	return events
}

// replay is a simulated kernel without a node daemon.
type replay struct {
	system
	// interrupt ends the wait for an fcntl lock, and umount the mount.
	interrupt, umount context.CancelFunc
	plock             []byte
}

func newReplay(t *testing.T, isNew bool) *replay {
	w := newRoom(newSimulation(t, &gulmtest.Seed{Campaign: &gulmtest.Campaign{}}, proctest.MemoryDir(t), ""), layout{lockServers: 1, dlmMaster: "nodes"})
	t.Cleanup(w.close)
	m := &machine{sim: w.simulation, ctx: t.Context(), name: "n1"}
	w.kernels.isNew = isNew
	return &replay{system: system{w.kernels.newKernel(m), daemonKernel{machine: m, alive: m.ctx}}}
}

func (r *replay) do(words []string) string {
	answer, err := "ok", error(nil)
	switch name, path := words[0], words[1]; name {
	case "mkdir":
		err = r.Mkdir(path)
	case "rmdir":
		err = r.Rmdir(path)
	case "write", "address":
		err = r.WriteFile(path, words[2])
	case "read":
		answer, err = r.ReadFile(path)
	case "ls":
		var names []string
		names, err = r.ReadDir(path)
		answer = strings.Join(names, " ")
	case "plock":
		answer, err = r.readPlock()
	case "answer":
		err = plockDevice{r.system}.Write([][]byte{r.plock})
	default:
		r.change(func() { answer = r.act(name) })
	}
	if err != nil {
		return err.Error()
	}
	return answer
}

// act is for the commands that are no system calls of the node daemon. The caller holds mu.
func (r *replay) act(name string) string {
	var lines []string
	switch name {
	case "mount":
		r.spawn(r.mount)
	case "umount":
		r.umount()
	case "fcntl":
		r.spawn(r.lockTwice)
	case "interrupt":
		r.interrupt()
	case "log":
		lines, r.dmesg = r.dmesg, nil
		return strings.Join(lines, "; ")
	case "events":
		for _, e := range r.uevents {
			lines = append(lines, fmt.Sprint(e.Action, " ", e.Path))
		}
		r.uevents = nil
		return strings.Join(lines, "; ")
	}
	return "ok"
}

func (r *replay) mount() {
	ctx, umount := context.WithCancel(r.machine.ctx)
	r.umount = umount
	if s := r.join(&app{ask: ctx}); s != nil && s.takeJournal() && s.await(func() bool { return ctx.Err() != nil }) {
		s.unmount()
	}
}

func (r *replay) lockTwice() {
	s, l := r.space, lockBy(1)
	l.Exclusive, l.Wait, l.Start, l.End = true, true, 1, 2
	s.app.ask, r.interrupt = context.WithCancel(r.machine.ctx)
	for _, closes := range []bool{false, true} {
		if s.fcntl(l) != 0 {
			return
		}
		s.releaseRange(l, closes)
	}
}

// readPlock leaves out the process, the inode and the owner.
func (r *replay) readPlock() (string, error) {
	b := make([]byte, 64)
	if n, err := (plockDevice{r.system}).Read([][]byte{b}); n == 0 {
		return "", err
	}
	r.plock = append([]byte(nil), b...)
	clear(b[16:20])
	clear(b[32:40])
	clear(b[56:])
	return hex.EncodeToString(b), nil
}
