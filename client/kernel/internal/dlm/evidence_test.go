package dlm

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

// cannedKernel gives fixed answers.
type cannedKernel struct {
	Kernel
	// files are by the last element of their path.
	files    map[string]string
	log      []string
	answered []netip.Addr
	pingTime time.Duration
	pingErr  error
}

func (k cannedKernel) ReadFile(name string) (string, error) { return k.files[filepath.Base(name)], nil }

func (k cannedKernel) Log() ([]string, error) { return k.log, nil }

func (k cannedKernel) Ping(ctx context.Context, _ []netip.Addr, _ time.Duration) ([]netip.Addr, error) {
	timing.Sleep(ctx, k.pingTime)
	return k.answered, k.pingErr
}

// cannedPeer are the addresses of node 2. The first is the same in either byte order.
var cannedPeer = []string{"127.0.0.127", "127.0.0.2"}

// controller returns one that shares a lockspace with node 2, which has answered before.
func (k cannedKernel) controller() *Controller {
	return &Controller{Config: Config{Kernel: k, Log: slog.New(slog.DiscardHandler)}, notes: &notes{
		Peers:      map[int]*peer{2: {Addresses: cannedPeer, Answered: cannedPeer}},
		Lockspaces: map[string]*spaceNote{"data": {Members: []member{{Number: 2}}}},
	}}
}

// silenceRecorder keeps the newest report.
type silenceRecorder struct {
	Servers
	report []machine.SilentPeer
}

func (*silenceRecorder) KernelDLM() machine.KernelDLM { return 0 }

func (s *silenceRecorder) ShowSilentPeers(report []machine.SilentPeer) { s.report = report }

func TestEvidence_OfASilentPeer(t *testing.T) {
	for name, k := range map[string]cannedKernel{
		"silent":            {},
		"one network works": {answered: []netip.Addr{parseAddr(cannedPeer[0])}},
		"this node stalls":  {pingTime: 2 * maxRound},
		"no ping is sent":   {pingErr: os.ErrPermission},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, recorder := k.controller(), &silenceRecorder{}
			c.ctx, c.cancel = context.WithTimeout(t.Context(), time.Minute)
			defer c.cancel()
			c.servers = recorder
			c.watchPeers()
			if slices.ContainsFunc(recorder.report, func(p machine.SilentPeer) bool { return p.Silent > 0 }) != (name == "silent") {
				t.Errorf("%s: reports %+v", name, recorder.report)
			}
		})
	}
}

func TestEvidence_OfAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		for name, o := range map[string]outage{
			"lasting":   {first: now.Add(-time.Hour), last: now},
			"one check": {first: now.Add(-portTimeout), last: now},
			"stale":     {first: now.Add(-2 * time.Hour), last: now.Add(-time.Hour)},
		} {
			c := &Controller{spaces: map[string]*space{"data": {outages: map[node]outage{{2, 1}: o}}}}
			if report := c.addOutages(nil); (len(report) > 0) != (name == "lasting") {
				t.Errorf("%s: reports %+v", name, report)
			}
		}
	})
}

func TestEvidence_IdleConnectionNeedsAPing(t *testing.T) {
	files := map[string]string{"tcp": fmt.Sprintf("0: 0100007F:1000 7F00007F:%X 01 0:0 0:0 0\n", Port)}
	for _, answered := range [][]netip.Addr{nil, {parseAddr(cannedPeer[0])}} {
		c := cannedKernel{files: files, answered: answered}.controller()
		if got := c.isConnected(t.Context(), cannedPeer); got != (answered != nil) {
			t.Errorf("answers from %v: connected is %v", answered, got)
		}
	}
}

func TestEvidence_OfSlots(t *testing.T) {
	for status, want := range map[string]bool{"1": false, "7": true} {
		c := cannedKernel{files: map[string]string{"recover_status": status}}.controller()
		if got := c.knowsSlot("data", &spaceNote{Run: running}, member{}); got != want {
			t.Errorf("status %s: %v, want %v", status, got, want)
		}
	}
	for _, x := range []struct {
		logInfo, line string
		want          bool
	}{
		{"1", "dlm: data: generation 4 slots 1 1:1", true},
		{"0", "dlm: data: generation 4 slots 1 1:1", false},
		{"1", "dlm: data: generation x: generation 4 slots 1 1:1", false},
	} {
		c := cannedKernel{files: map[string]string{"log_info": x.logInfo}, log: []string{x.line}}.controller()
		if got := c.hasOldSlots("data", &spaceNote{}); got != x.want {
			t.Errorf("%+v: %v", x, got)
		}
	}
}
