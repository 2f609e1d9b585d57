package fencetest_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
)

// device is what the switch and the real runner have in common.
type device interface {
	fence.Fencer
	fence.PowerSwitcher
	fence.Rehearser
}

const outletAgent = `#!/bin/sh
while IFS='=' read -r key value; do [ "$key" = action ] && action=$value; done
case $action in
metadata) echo '<resource-agent><actions><action name="off"/><action name="status"/></actions></resource-agent>' ;;
status) [ ! -s "$0.off" ] || exit 2 ;;
off) echo off >"$0.off" ;;
on) : >"$0.off" ;;
esac
`

// devices return a device, and whether its one outlet is off.
var devices = map[string]func(t *testing.T, access bool) (device, func() bool){
	"real": func(t *testing.T, _ bool) (device, func() bool) {
		agent := filepath.Join(t.TempDir(), "fence_sim")
		if err := os.WriteFile(agent, []byte(outletAgent), 0o700); err != nil {
			t.Fatal(err)
		}
		return &fence.Runner{Path: filepath.Dir(agent), WaitDelay: time.Minute}, func() bool {
			text, _ := os.ReadFile(agent + ".off")
			return len(text) > 0
		}
	},
	"simulated": func(t *testing.T, access bool) (device, func() bool) {
		s := &fencetest.Switch{PoweredOn: func(string) {}}
		s.Set("n1", fencetest.Behaviour{Access: access})
		return s, func() bool {
			off := s.Off("n1")
			if access {
				_ = s.Rehearse(t.Context(), fencetest.Plan("n1"), func(x fence.Sighting) { off = x.Power == fence.PowerOff })
			}
			return off
		}
	},
}

// wantSent runs one action under the permit that ask returns, and checks the result, the attempt and the outlet.
func wantSent(t *testing.T, kind, action string, ask func(context.Context) (fence.Permit, error), want bool) {
	t.Helper()
	d, isOff := devices[kind](t, action == "reopen")
	plan := fencetest.Plan("n1")
	step := &plan.Methods[0].Steps[0]
	step.Params[0].Value, step.AccessOnly, plan.MayReopen = "reboot", action == "reopen", ask
	hooks := fence.Hooks{DeferPowerOn: true}
	if action != "off" {
		if err := d.Fence(t.Context(), plan, hooks); err != nil {
			t.Fatal(err)
		}
	}

	var last fence.Attempt
	hooks.Begin = func(ctx context.Context, _ fence.Attempt) (fence.Permit, error) { return ask(ctx) }
	hooks.End = func(a fence.Attempt) { last = a }
	before := isOff()
	var err error
	switch action {
	case "off":
		err = d.Fence(t.Context(), plan, hooks)
	case "on":
		err = d.PowerOn(t.Context(), plan, plan.Feeds()[0], false, hooks)
	case "reopen":
		err = d.Reopen(t.Context(), plan, step.Outlet())
	}
	if switched := isOff() != before; switched != want || (err == nil) != want {
		t.Errorf("%s: switched = %v, want %v; error %v", action, switched, want, err)
	}
	if !want && action != "reopen" && (last.Outcome != fence.OutcomeNotStarted || last.Late) {
		t.Errorf("%s: attempt %+v, want one that has not started and is not late", action, last)
	}
}

var permitActions = []string{"off", "on", "reopen"}

func TestPermit_SwitchAgreesWithRunner(t *testing.T) {
	for _, tt := range []struct {
		name   string
		permit fence.Permit
		err    error
		sent   bool
	}{
		{"unlimited", fence.Permit{}, nil, true},
		{"valid", fence.PermitFor(time.Hour), nil, true},
		{"expired", fence.PermitFor(-time.Millisecond), nil, false},
		{"denied", fence.PermitFor(time.Hour), errors.New("not the master"), false},
	} {
		for kind := range devices {
			t.Run(tt.name+"/"+kind, func(t *testing.T) {
				for _, action := range permitActions {
					wantSent(t, kind, action, func(context.Context) (fence.Permit, error) { return tt.permit, tt.err }, tt.sent)
				}
			})
		}
	}
}

func TestPermit_ExpiresInSimulatedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The shorter one has always expired in real time, and the longer one never.
		for _, limit := range []time.Duration{time.Nanosecond, time.Hour} {
			for stall, sent := range map[time.Duration]bool{limit: true, limit + 1: false} {
				ask := func(context.Context) (fence.Permit, error) {
					defer time.Sleep(stall)
					return fence.PermitFor(limit), nil
				}
				for _, action := range permitActions {
					wantSent(t, "simulated", action, ask, sent)
				}

				plan, answered := fencetest.Plan("n1"), false
				plan.Methods[0].Steps[0].Agent, plan.LoggedIn, plan.MayPing = fence.SBDAgent, true, ask
				err := new(fencetest.Switch).Rehearse(t.Context(), plan, func(x fence.Sighting) { answered = x.Answered })
				if err != nil || answered != sent {
					t.Errorf("ping after %v of %v: answered = %v, error %v", stall, limit, answered, err)
				}
			}
		}
	})
}
