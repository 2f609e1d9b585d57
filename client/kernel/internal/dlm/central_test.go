//go:build e2e

package dlm

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/names"
)

// TestCentral_Slots: a member keeps its journal, and a new one gets the lowest that no other has.
func TestCentral_Slots(t *testing.T) {
	member := func(number, journal int) machine.ViewMember {
		return machine.ViewMember{Number: number, Journal: journal}
	}
	for what, c := range map[string]struct {
		view machine.View
		want map[int]int
	}{
		"first mount": {machine.View{Members: []machine.ViewMember{member(4, machine.NoJournal)}}, map[int]int{1: masterSlot, 4: 1}},
		"two at once": {
			machine.View{Members: []machine.ViewMember{member(2, machine.NoJournal), member(3, 0), member(5, machine.NoJournal)}},
			map[int]int{1: masterSlot, 2: 2, 3: 1, 5: 3},
		},
		"after a withdrawal": {
			machine.View{Members: []machine.ViewMember{member(2, names.MarkJournal(2)), member(6, machine.NoJournal)}, Gone: []machine.ViewMember{member(3, names.MarkJournal(0))}},
			map[int]int{1: masterSlot, 2: 3, 6: 1},
		},
		"after a failure": {
			machine.View{Members: []machine.ViewMember{member(2, 2), member(6, machine.NoJournal)}, Gone: []machine.ViewMember{member(3, 0)}},
			map[int]int{1: masterSlot, 2: 3, 6: 1},
		},
		"two after a failure, which get 3 and 4 in release 0.2.0": {
			machine.View{Members: []machine.ViewMember{member(2, 1), member(5, machine.NoJournal), member(6, machine.NoJournal)}, Gone: []machine.ViewMember{member(3, 0)}},
			map[int]int{1: masterSlot, 2: 2, 5: 3, 6: 1},
		},
		"a daemon of release 0.2.0 has told its journal": {
			machine.View{
				Number: 9, Gone: []machine.ViewMember{member(2, 0), member(3, 1)},
				Members: []machine.ViewMember{member(4, machine.NoJournal), member(5, machine.NoJournal), {Number: 6, Journal: 4, Joined: 9}},
			},
			map[int]int{1: masterSlot, 4: 3, 5: 2, 6: 5},
		},
		"the same, and the view is superseded": {
			machine.View{
				Number: 10, Phase: machine.ViewStopping, Gone: []machine.ViewMember{member(2, 0), member(3, 1)},
				Members: []machine.ViewMember{member(4, machine.NoJournal), member(5, machine.NoJournal), {Number: 6, Journal: 4, Joined: 9}},
			},
			map[int]int{1: masterSlot, 4: 3, 5: 2, 6: 5},
		},
		"the standby has the lowest number": {
			machine.View{Number: 9, Members: []machine.ViewMember{member(2, machine.NoJournal), member(4, 0)}, Gone: []machine.ViewMember{member(3, 1)}},
			map[int]int{1: masterSlot, 2: 2, 4: 1},
		},
		"the standby has told its journal": {
			machine.View{Members: []machine.ViewMember{member(2, 1), member(5, machine.NoJournal), member(6, 0)}, Gone: []machine.ViewMember{member(3, 0)}},
			map[int]int{1: masterSlot, 2: 2, 5: 3, 6: 1},
		},
	} {
		if got := assignSlots(&c.view); !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", what, got, c.want)
		}
	}
}

// settledViews are the lock servers' views of a lockspace that does not change.
type settledViews struct {
	Views
	view               machine.View
	confirmed, renewed int
	renewErr           error
	onView             func(machine.View)
}

func (s *settledViews) EnterViews(_ context.Context, onView func(machine.View)) error {
	s.onView = onView
	time.AfterFunc(10*time.Millisecond, func() { onView(s.view) }) // it does not wait for the call
	return nil
}

func (s *settledViews) ConfirmView(context.Context, machine.View, int) error {
	s.confirmed++
	return nil
}

func (s *settledViews) RenewViews(context.Context) error {
	s.renewed++
	return s.renewErr
}

// TestCentral_NewMaster: after a restart of the node daemon only this kernel stops and starts. While another node mounts the file
// system, all do.
func TestCentral_NewMaster(t *testing.T) {
	for what, c := range map[string]struct {
		isMounted bool
		want      []machine.ViewPhase
		renewed   int
		renewErr  error
	}{
		"mounted":        {true, []machine.ViewPhase{machine.ViewReady, machine.ViewStopping, machine.ViewStarting, machine.ViewReady}, 0, nil},
		"mounting":       {false, []machine.ViewPhase{machine.ViewReady}, 1, nil},
		"left meanwhile": {false, []machine.ViewPhase{machine.ViewReady}, 1, client.ErrNoLockspace},
	} {
		t.Run(what, func(t *testing.T) {
			master := central.New(central.Config{
				Dir: proctest.MemoryDir(t), Log: slog.New(slog.DiscardHandler),
				Listen: func(int) (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:0") },
			})
			defer master.Close()
			if _, err := master.Open("data", 7); err != nil { // an earlier process
				t.Fatal(err)
			}
			space, err := master.Open("data", 7)
			if err != nil {
				t.Fatal(err)
			}
			controller := &Controller{
				Config: Config{Master: master, Log: slog.New(slog.DiscardHandler)},
				notes:  &notes{Lockspaces: map[string]*spaceNote{"data": {Generation: 3*startsPerView + 5}}},
			}
			servers := &settledViews{view: machine.View{Number: 3, Phase: machine.ViewReady, Members: []machine.ViewMember{{Number: 1, Confirmed: true}, {Number: 2, Confirmed: c.isMounted}}}}
			servers.renewErr = c.renewErr
			views := &centralViews{Views: servers, name: "data", space: space, controller: controller, own: 2, since: 9, told: make(chan struct{}, 1)}

			var phases []machine.ViewPhase
			if err := views.EnterViews(t.Context(), func(v machine.View) { phases = append(phases, v.Phase) }); err != nil {
				t.Fatal(err)
			}
			for i := 1; i < len(phases) && phases[i] != machine.ViewReady; i++ {
				if err := views.ConfirmView(t.Context(), machine.View{Number: 3, Phase: phases[i]}, 0); err != nil {
					t.Fatal(err)
				}
			}
			if !slices.Equal(phases, c.want) || servers.renewed != c.renewed || servers.confirmed != 0 {
				t.Errorf("phases %v, want %v; renewed %d times, %d phases confirmed", phases, c.want, servers.renewed, servers.confirmed)
			}
			if c.renewed == 0 && controller.generation("data") != 3*startsPerView+6 {
				t.Errorf("generation %d after %d", controller.generation("data"), 3*startsPerView+5)
			}
		})
	}
}

// TestCentral_ListensAtOnce: the next process takes the kernel's connections before it has reached a lock server.
func TestCentral_ListensAtOnce(t *testing.T) {
	dir := t.TempDir()
	before := &notes{
		Own: own{Number: 2, DLM: machine.DLMOfServers}, Lockspaces: map[string]*spaceNote{"data": {Members: []member{{Number: 1}, {Number: 2}, {Number: 4}}}},
	}
	if err := before.save(dir); err != nil {
		t.Fatal(err)
	}
	var played []int
	master := central.New(central.Config{Dir: dir, Log: slog.New(slog.DiscardHandler), Listen: func(number int) (net.Listener, error) {
		played = append(played, number)
		return net.Listen("tcp", "127.0.0.1:0")
	}})
	defer master.Close()
	if _, err := New(Config{RunDir: dir, Master: master, Log: slog.New(slog.DiscardHandler)}); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(played, []int{1, 4}) {
		t.Errorf("listens for members %v, want 1 and 4", played)
	}
}
