package server_test

import (
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
)

// forgetLocks stops a server and makes its log say that no lock was ever requested.
func (w *world) forgetLocks(name string) {
	w.KillServer(name)
	w.RewriteDisk(name, func(_ uint64, c state.Command) state.Command {
		if _, ok := c.(*state.Batch); ok {
			return state.ServerEntered{Server: name}
		}
		return c
	})
}

// stopped returns the servers that ended by themselves.
func (w *world) stopped() (names []string) {
	for _, name := range w.Config.Lock.Servers {
		if s := w.Server(name); s != nil {
			select {
			case <-s.Done():
				names = append(names, name)
			default:
			}
		}
	}
	return names
}

// TestStates_WrongStandbyStops: a server whose log was changed on its disk stops soon
// after its start; the others go on.
func TestStates_WrongStandbyStops(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		n1.take("r", client.EX)
		w.agree()
		m := w.Master()
		wrong := w.others(m)[0]
		w.forgetLocks(wrong)
		w.StartServer(wrong)
		w.Await(5*time.Second, "the end of the wrong server", func() bool { return len(w.stopped()) > 0 })
		if got := w.stopped(); len(got) != 1 || got[0] != wrong || w.Master() != m {
			t.Errorf("%v stopped, want %s; master %s, before %s", got, wrong, w.Master(), m)
		}
		n1.take("another", client.EX)
	})
}

// TestStates_NothingGrantedWithoutMajority: of three servers one has a wrong state and one is
// away. Nothing is granted, no server stops, and status says who must answer. When the
// third server is back, the wrong one stops, also if it is the master.
func TestStates_NothingGrantedWithoutMajority(t *testing.T) {
	for _, first := range []string{"right", "wrong"} {
		t.Run(first+" starts first", func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				n1, n2 := w.boot("n1"), w.boot("n2")
				n1.take("r", client.EX)
				x := n2.enqueue("r", client.EX)
				w.agree()
				m := w.Master()
				away, wrong := w.others(m)[0], w.others(m)[1]
				w.KillServer(away)
				w.KillServer(m)
				w.forgetLocks(wrong)

				order := []string{m, wrong}
				if first == "wrong" {
					order = []string{wrong, m}
				}
				for _, name := range order {
					w.StartServer(name)
					time.Sleep(200 * time.Millisecond)
				}
				time.Sleep(4 * time.Second)
				if got := w.stopped(); len(got) > 0 || w.Master() != "" {
					t.Fatalf("%v stopped, master is %q", got, w.Master())
				}
				if x.answered() {
					t.Error("a lock is granted without a majority")
				}
				named := false
				for _, e := range w.logs.find("states of the servers differ, nothing is granted") {
					named = named || strings.Contains(e.Attrs["reason"], away+" must answer")
				}
				if !named {
					t.Errorf("%s is not named", away)
				}

				w.StartServer(away)
				w.Await(20*time.Second, "the end of the wrong server", func() bool { return len(w.stopped()) > 0 })
				if got := w.stopped(); len(got) != 1 || got[0] != wrong {
					t.Errorf("%v stopped, want %s", got, wrong)
				}
				w.AwaitMaster(20 * time.Second)
			})
		})
	}
}
