//go:build e2e

package dlm

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"path"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/machine"
)

// controlWatch records the writes to control, and rejects those to one file.
type controlWatch struct {
	Kernel
	written []string
	// rejected is the last element of a path, and value what is rejected there.
	rejected, value string
}

func (k *controlWatch) WriteFile(name, value string) error {
	switch key := path.Base(name); {
	case key == k.rejected && value == k.value:
		return os.ErrPermission
	case key == "control":
		k.written = append(k.written, value)
		return nil
	}
	return k.Kernel.WriteFile(name, value)
}

// A former process may have been killed before or after its write to control. A running kernel must not be started again.
func TestStart_ContinuesThatOfAKilledProcess(t *testing.T) {
	for name, c := range map[string]struct {
		run      run
		status   uint64
		rejected string
		unread   *unreadStart
		want     []string
		isDone   bool
	}{
		"stopped":           {run: stopped, want: []string{"1"}, isDone: true},
		"kernel has begun":  {run: starting, status: membersDone, isDone: true},
		"kernel may not":    {run: starting, want: []string{"0", "1"}, isDone: true},
		"stop fails":        {run: starting, rejected: "control"},
		"thread is awaited": {run: starting, unread: &unreadStart{After: "1"}, want: []string{"0"}}, // until the process ends
	} {
		withSpace(t, func(t *testing.T, m *testMachine, s *space, v machine.View) {
			t.Helper()
			k := &controlWatch{Kernel: s.Kernel, rejected: c.rejected, value: "0"}
			s.Kernel, s.note.Run, s.note.Unread, m.spaces["a"].status, m.log = k, c.run, c.unread, c.status, nil
			err := s.start(v)
			if !slices.Equal(k.written, c.want) || (err == nil) != c.isDone || (s.note.Run == running) != c.isDone {
				t.Errorf("%s: has written %v, want %v; %s, %v", name, k.written, c.want, s.note.Run, err)
			}
		})
	}
}

// A process was killed after it had hidden a member, and before its start. No other lockspace starts until that is undone.
func TestStop_ShowsWhatAKilledProcessHasHidden(t *testing.T) {
	withSpace(t, func(t *testing.T, m *testMachine, s *space, _ machine.View) {
		t.Helper()
		noError(t, s.stop())
		s.note.Unreported, s.note.Slots, m.log = []int{2}, false, nil
		noError(t, s.hide())

		k := &controlWatch{Kernel: s.Kernel, rejected: "nodeid", value: "2"}
		if s.Kernel = k; !errors.Is(s.stop(), os.ErrPermission) {
			t.Error("the stop succeeds while the member is hidden")
		}
		k.rejected = ""
		noError(t, s.stop())
		if id := m.files[peerDir(2)+"/nodeid"]; id != "2" || s.note.Hiding || !s.note.OldSlots {
			t.Errorf("nodeid %s, hiding: %v, slots are still known: %v", id, s.note.Hiding, s.note.OldSlots)
		}
	})
}

func TestStop_NeedsNoLogIfTheStatusShowsProgress(t *testing.T) {
	for status, want := range map[uint64]time.Duration{0: unknownLimit, membersDone: 0} {
		withSpace(t, func(t *testing.T, m *testMachine, s *space, _ machine.View) {
			t.Helper()
			s.ctx, s.note.Unread, m.spaces["a"].status = t.Context(), &unreadStart{Written: true}, status
			m.files[cluster+"/log_info"] = "0"
			began := time.Now()
			if noError(t, s.stop()); time.Since(began) != want {
				t.Errorf("status %d: waits for %v, want %v", status, time.Since(began), want)
			}
		})
	}
}

func TestCentral_FailedRenewalIsReported(t *testing.T) {
	master := central.New(central.Config{
		Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler), Listen: func(int) (net.Listener, error) { return nil, os.ErrPermission },
	})
	defer master.Close()
	_, err := master.Open("data", 7) // an earlier process
	noError(t, err)
	space, err := master.Open("data", 7)
	noError(t, err)
	servers := &settledViews{view: machine.View{Phase: machine.ViewReady, Members: []machine.ViewMember{{Number: 1}}}, renewErr: client.ErrLimit}
	controller := &Controller{Config: Config{Master: master, Log: slog.New(slog.DiscardHandler)}}
	views := &centralViews{Views: servers, name: "data", space: space, controller: controller, own: 2, told: make(chan struct{}, 1)}
	if err := views.EnterViews(t.Context(), func(machine.View) {}); !errors.Is(err, client.ErrLimit) {
		t.Errorf("got %v, so nothing would make the kernel tell its locks", err)
	}
}
