//go:build e2e

package server_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// letIn lets the empty disk in that a server shows, as gulm_tool does. If the master dies
// meanwhile, the word counts nevertheless.
func (w *world) letIn(server string) {
	w.t.Helper()
	w.Await(time.Minute, "the new disk of "+server, func() bool {
		master := w.Master()
		if master == "" {
			return false
		}
		shown, err := w.admin(master).ReplaceServer(w.t.Context(), &gulmv1.ReplaceServerRequest{Server: server})
		if err != nil {
			return false
		}
		request := &gulmv1.ReplaceServerRequest{Server: server, Generation: shown.GetGeneration(), Operator: "alice"}
		_, err = w.admin(master).ReplaceServer(w.t.Context(), request)
		return err == nil || w.Master() != master
	})
}

// awaitVoters waits until the master counts votes of all configured servers and their disks
// are those that the state has admitted.
func (w *world) awaitVoters() {
	w.t.Helper()
	w.Await(2*time.Minute, "votes of all servers", func() bool {
		s := w.Server(w.Master())
		if s == nil {
			return false
		}
		voters, waits := 0, 0
		for _, p := range s.Status().Peers {
			if p.Voter {
				voters++
			}
		}
		s.View(func(st *state.State) { waits = len(st.Disks().Replacements) })
		return voters == len(w.servers()) && waits == 0
	})
}

// TestReplace_LostDisk: a server whose disk was wiped waits, says so, and takes part again
// when an operator has let its new disk in. No machine is fenced for it, no lock is lost,
// and nodes notice nothing. Afterwards its vote counts.
func TestReplace_LostDisk(t *testing.T) {
	for _, lost := range []string{"standby", "master"} {
		t.Run(lost, func(t *testing.T) {
			bubble(t, fenced, func(t *testing.T, w *world) {
				w.awaitServers()
				u := w.boot("n1")
				l := u.take("kept", client.EX)
				server := w.Master()
				if lost == "standby" {
					server = w.others(server)[0]
				}

				w.WipeServer(server)
				w.StartServer(server)
				w.AwaitMaster(time.Minute)
				time.Sleep(2 * time.Second)
				for _, s := range w.servers() {
					if text := strings.Join(append(w.status(s).GetWaitingFor(), w.status(s).GetRefusals()...), "\n"); s != w.others(server)[1] && !strings.Contains(text, "gulm_tool server replace "+server) {
						t.Errorf("%s waits for %q", s, text)
					}
				}
				w.letIn(server)
				w.awaitVoters()
				if err := l.Valid(); err != nil {
					t.Errorf("the lock is in doubt: %v", err)
				}
				w.checkNoneExpired()

				third := w.others(server)[0]
				w.KillServer(third)
				w.AwaitMaster(time.Minute)
				u.take("new", client.EX)
				w.StartServer(third)
				w.agree()
				for _, s := range w.servers() {
					if waits := w.status(s).GetWaitingFor(); len(waits) > 0 {
						t.Errorf("%s still waits for %q", s, waits)
					}
				}
			})
		})
	}
}

// TestReplace_MasterDiesAtEachStep: wherever the master dies while it replaces a disk, the
// next one goes on.
func TestReplace_MasterDiesAtEachStep(t *testing.T) {
	for name, step := range map[string]func(entry) bool{
		"word":             logging("new disk admitted"),
		"logout begins":    storing("false", state.ServerLeft{}),
		"logout":           storing("true", state.ServerLeft{}),
		"removal begins":   changing("RemoveServer"),
		"removal":          logging("server removed from the cluster"),
		"admission begins": storing("false", state.AdmitDisk{}),
		"admission":        storing("true", state.AdmitDisk{}),
		"data begin":       changing("AddNonvoter"),
		"vote begins":      changing("AddVoter"),
		"vote":             logging("server added to the cluster"),
	} {
		for _, after := range moments() {
			t.Run(name+" "+after.String(), func(t *testing.T) { replaceWhileMasterDies(t, step, after) })
		}
	}
}

// TestReplace_otherServerIsStopped: while a server with a new disk catches up, another one is stopped, as
// at a restart by systemd. It waits until the new disk has a vote, so the quorum is kept.
func TestReplace_otherServerIsStopped(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		u := w.boot("n1")
		l := u.take("kept", client.EX)
		server, other := w.others(w.Master())[0], w.others(w.Master())[1]
		var once sync.Once
		stopped := make(chan struct{})
		w.logs.on(func(e entry) {
			if !logging("new disk admitted")(e) {
				return
			}
			once.Do(func() {
				go func() {
					defer close(stopped)
					w.Server(other).Stop(t.Context(), false)
					w.KillServer(other)
				}()
			})
		})
		w.WipeServer(server)
		w.StartServer(server)
		w.letIn(server)
		<-stopped

		began := time.Now()
		u.take("new", client.EX)
		if took := time.Since(began); took > time.Second {
			t.Errorf("the quorum was lost for %v", took)
		}
		if len(w.logs.find("lock server is still needed and stops later")) != 1 {
			t.Error("the server did not wait")
		}
		w.StartServer(other)
		w.awaitVoters()
		if err := l.Valid(); err != nil {
			t.Errorf("the lock is in doubt: %v", err)
		}
		w.checkNoneExpired()
	})
}

// The steps of a change, as the log of a server has them.

// changing is the begin of a change to raft's list of servers.
func changing(command string) func(entry) bool {
	return func(e entry) bool { return e.is("raft: updating configuration", "command="+command) }
}

func logging(message string) func(entry) bool {
	return func(e entry) bool { return e.Message == message }
}

// storing is the moment before ("false") or after ("true") a command is on the disk.
func storing(stored string, example state.Command) func(entry) bool {
	return func(e entry) bool { return e.is("store", "stored="+stored, fmt.Sprintf("command=%T", example)) }
}

// replaceWhileMasterDies replaces a disk and kills the master some time after a step.
func replaceWhileMasterDies(t *testing.T, step func(entry) bool, after time.Duration) {
	whileMasterDies(t, fenced, step, after, func(w *world, master string) {
		server := w.others(master)[0]
		w.WipeServer(server)
		w.StartServer(server)
		w.letIn(server)
	}, (*world).awaitVoters)
}

// whileMasterDies begins a change, kills the master some time after a step, for less than the expiry
// time, and waits until the change is done. A lock is held meanwhile.
func whileMasterDies(t *testing.T, opt gulmtest.ClusterOptions, step func(entry) bool, after time.Duration, change func(w *world, master string), done func(w *world)) {
	t.Helper()
	var logs atomic.Pointer[logRecorder]
	opt.OnStore = func(server string, stored bool, c state.Command) {
		if l := logs.Load(); l != nil {
			slog.New(l).Info("store", "host", server, "stored", stored, "command", fmt.Sprintf("%T", c))
		}
	}
	bubble(t, opt, func(t *testing.T, w *world) {
		w.awaitServers()
		l := w.boot("n1").take("kept", client.EX)
		master := w.Master()

		var once sync.Once
		died := make(chan struct{})
		w.logs.on(func(e entry) {
			if e.Attrs["host"] != master || !step(e) {
				return
			}
			once.Do(func() {
				go func() {
					defer close(died)
					time.Sleep(after)
					w.KillServer(master)
				}()
			})
		})
		logs.Store(w.logs)
		change(w, master)

		select {
		case <-died:
		case <-time.After(time.Minute):
			t.Fatal("the change has no such step")
		}
		time.Sleep(3 * time.Second)
		if err := w.TryStartServer(master); err != nil && !errors.Is(err, replica.ErrRemoved) {
			t.Fatal(err)
		}
		done(w)
		w.Await(time.Minute, "the lock", func() bool { return l.Valid() == nil })
		w.agree()
		w.checkNoneExpired()
	})
}

// TestReplace_WaitsForAMajority: the old disk keeps its vote as long as the new one could not
// take its place, or the others would be too few without it.
func TestReplace_WaitsForAMajority(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 5}, func(t *testing.T, w *world) {
		master := w.Master()
		lost, others := w.others(master)[0], w.others(master)[1:]
		show := &gulmv1.ReplaceServerRequest{Server: lost}
		if _, err := w.admin(master).ReplaceServer(t.Context(), show); !is(err, gulmerr.ErrWrongState) {
			t.Errorf("a server with its data can be replaced: %v", err)
		}
		w.WipeServer(lost)
		if _, err := w.admin(master).ReplaceServer(t.Context(), show); !is(err, gulmerr.ErrWrongState) {
			t.Errorf("a server that is down can be replaced: %v", err)
		}

		// Without the old disk four servers have a vote, and three are needed.
		w.StartServer(lost)
		w.KillServer(others[0])
		w.letIn(lost)
		w.WipeServer(lost) // its new disk is gone again
		time.Sleep(10 * time.Second)
		if n := len(w.logs.find("server removed from the cluster")); n > 0 {
			t.Error("the vote was taken away although the new disk is not there")
		}
		text := strings.Join(w.status(master).GetWaitingFor(), "\n")
		if !strings.Contains(text, "new disk of server "+lost+", admitted by alice: server "+lost+" does not answer") {
			t.Errorf("waits for %q", text)
		}

		w.StartServer(lost)
		w.letIn(lost)
		w.StartServer(others[0])
		w.awaitVoters()
	})
}

// moments returns how long after a step the master is killed.
func moments() []time.Duration {
	return proctest.Size([]time.Duration{time.Millisecond}, []time.Duration{0, time.Millisecond, 20 * time.Millisecond})
}
