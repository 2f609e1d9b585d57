//go:build e2e

package fence

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/host"
)

func TestResource_IsThePhysicalDevice(t *testing.T) {
	m := Metadata{Params: []MetadataParam{{Name: "ipport", Default: "623"}}}
	for name, tt := range map[string]struct {
		a, b   Step
		shared bool
	}{
		"two names":          {step("a", "fence_apc", "ip", "PDU1"), step("b", "fence_apc_snmp", "ipaddr", "pdu1"), true},
		"two spellings":      {step("a", "fence_x", "ip", "[::1]:623"), step("b", "fence_x", "ip", "0::1"), true},
		"two addresses":      {step("a", "fence_x", "ip", "bmc1"), step("a", "fence_x", "ip", "bmc2"), false},
		"two ports":          {step("a", "fence_x", "ip", "host", "ipport", "6231"), step("a", "fence_x", "ip", "host"), false},
		"plug as address":    {step("a", "fence_x", "port_as_ip", "1", "port", "bmc1"), step("a", "fence_x", "port_as_ip", "1", "port", "bmc2"), false},
		"no address":         {step("a", "fence_x", "plug", "1"), step("a", "fence_x", "plug", "2"), true},
		"watchdogs":          {step("a", WatchdogAgent), step("a", WatchdogAgent), false},
		"a cloud":            {step("a", "fence_aws"), step("a", "fence_aws"), false},
		"one listening port": {step("a", KdumpAgent), step("b", KdumpAgent), true},
		"two of them":        {step("a", KdumpAgent, "ipport", "7411"), step("a", KdumpAgent), false},
		"two slots":          {step("a", SBDAgent, "plug", "n1"), step("a", SBDAgent, "plug", "n2"), false},
		"one slot":           {step("a", SBDAgent, "plug", "n1", "devices", "/dev/sdb"), step("b", SBDAgent, "port", "n1", "devices", "/dev/link"), true},
	} {
		a, b := tt.a.resource("n1", m), tt.b.resource("n2", m)
		if (a == b && a != "") != tt.shared {
			t.Errorf("%s: %q and %q", name, a, b)
		}
	}
}

// TestQueue_FenceGoesBeforeRehearsals: the running rehearsal is cancelled and has ended before the fence
// starts. None starts between the agents of the fence, and all are completed afterwards.
func TestQueue_FenceGoesBeforeRehearsals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{}
		events := make(chan string, 20)
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				err := r.whenIdle(t.Context(), "x", func(ctx context.Context) {
					if pause(ctx, time.Minute) == nil {
						events <- "tested"
						return
					}
					time.Sleep(time.Second)
					events <- "reaped"
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		for range 2 {
			release, err := r.acquire(t.Context(), "x")
			if err != nil {
				t.Fatal(err)
			}
			events <- "fence"
			time.Sleep(time.Minute)
			release()
			time.Sleep(rehearsalPause / 2)
		}
		wg.Wait()
		close(events)
		var got []string
		for e := range events {
			got = append(got, e)
		}
		if want := []string{"reaped", "fence", "fence", "tested", "tested"}; !slices.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	})
}

func TestFence_KillsTheRehearsalOfItsDevice(t *testing.T) {
	t.Parallel()
	b := newSupervisedBench(t)
	b.runner.Timeout = time.Hour
	b.agent("fence_x", withStatus+`case $action/$plug in
status/2) [ -e $dir/pid ] && exit 0; echo $$ >$dir/pid; echo hangs; exec sleep 1000 ;;
status/1) exit 2 ;;
esac`)
	hangs := make(chan struct{})
	b.onLine = func(string) { close(hangs) }
	done := make(chan Sighting, 1)
	go func() {
		plan := Plan{Node: "n2", Methods: []Method{method("m", step("other-name", "fence_x", "ip", "pdu", "plug", "2"))}}
		_ = b.runner.Rehearse(t.Context(), plan, func(x Sighting) { done <- x })
	}()
	<-hangs

	b.hooks.Begin = func(context.Context, Attempt) (Permit, error) {
		if host.IsRunning(b.pid("pid")) {
			t.Error("the rehearsal's agent still runs")
		}
		return Permit{}, nil
	}
	if err := b.fence(t.Context(), method("power", step("x", "fence_x", "ip", "pdu", "plug", "1"))); err != nil {
		t.Error(err)
	}
	if x := <-done; x.Power != PowerOn {
		t.Errorf("the cancelled rehearsal reported %+v", x)
	}
}

func TestFence_WaitsUntilItsDeviceIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.agent("fence_x", noStatus)
		release, err := b.runner.acquire(t.Context(), "device x")
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		time.AfterFunc(time.Hour, release)
		if err := b.fence(t.Context(), method("power", step("x", "fence_x"))); err != nil || time.Since(began) != time.Hour {
			t.Errorf("ended after %v, want an hour: %v", time.Since(began), err)
		}
	})
}

// TestReserve_YieldsToAFence: the other machine has left the device before the fence gets it, and tests it again afterwards.
func TestReserve_YieldsToAFence(t *testing.T) {
	for _, urgent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r, tested := &Runner{}, 0
			var wg sync.WaitGroup
			wg.Go(func() {
				_ = r.Reserve(t.Context(), Plan{Urgent: urgent}, step("x", "fence_x"), func(ctx context.Context) {
					if pause(ctx, time.Minute) == nil {
						tested++
					}
					time.Sleep(time.Millisecond)
				})
			})
			synctest.Wait()
			wg.Go(func() { _ = r.whenIdle(t.Context(), "device x", func(context.Context) {}) })
			time.Sleep(time.Second)
			began := time.Now()
			_ = r.asFence(t.Context(), "device x", func(context.Context) {})
			waited := time.Since(began)
			if wg.Wait(); waited != time.Millisecond || tested != 1 {
				t.Errorf("urgent %v: the fence waited for %v, and %d tests were completed", urgent, waited, tested)
			}
		})
	}
}

func TestReserve_OnlyUrgentGoesBeforeRehearsals(t *testing.T) {
	for _, urgent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r, began := &Runner{}, time.Now()
			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() {
				_ = r.whenIdle(t.Context(), "device x", func(ctx context.Context) { _ = pause(ctx, time.Minute) })
			})
			synctest.Wait()
			err := r.Reserve(t.Context(), Plan{Urgent: urgent}, step("x", "fence_x"), func(context.Context) {})
			if waited := time.Since(began); err != nil || (waited < time.Minute) != urgent {
				t.Errorf("urgent %v: waited for %v: %v", urgent, waited, err)
			}
		})
	}
}
