//go:build e2e

package fence

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// libvirt returns the script of a hypervisor whose metadata has the name of a stock agent.
func libvirt(stock string) string {
	return strings.Replace(hypervisor, `name="x"`, `name="`+stock+`"`, 1)
}

func TestOneHost_GuestThatIsOffIsStartedOnlyIfDeclared(t *testing.T) {
	t.Parallel()
	type agent struct {
		name, stock string
		proves      Kind
		seesAll     bool
	}
	runTogether(t, map[string]agent{
		"virsh":                   {name: "fence_virsh"},
		"virt":                    {name: "fence_virt"},
		"xvm":                     {name: "fence_xvm"},
		"vbox":                    {name: "fence_vbox"},
		"wrapper":                 {name: "fence_site", stock: "fence_virsh", proves: KindHypervisor},
		"wrapper that says power": {name: "fence_site", stock: "fence_virsh"},
		"virtual BMC":             {name: "fence_ipmilan", proves: KindHypervisor},
		"agent of the site":       {name: "fence_site", stock: "fence_site", proves: KindHypervisor},
		"manager":                 {name: "fence_vmware_rest", seesAll: true},
		"wrapper of a manager":    {name: "fence_site", stock: "fence_vmware_rest", proves: KindHypervisor, seesAll: true},
	}, func(t *testing.T, a agent) {
		for _, c := range []struct{ state, declared string }{{"running", "no"}, {"stopped", "no"}, {"stopped", "yes"}} {
			b := newBench(t)
			b.agent(a.name, libvirt(a.stock))
			b.write("vm", c.state+"\n")
			s := step("host", a.name, "plug", "n1", KeyNeverMigrated, c.declared).withAction(actionReboot)
			s.Declared = a.proves
			err := b.fence(t.Context(), method("vm", s))
			if c.state == "stopped" && c.declared == "no" && !a.seesAll {
				if err == nil || !strings.Contains(err.Error(), OneHostRemedy) {
					t.Errorf("%+v: %v", c, err)
				}
				b.wantWords("asked", "status")
				continue
			}
			if err != nil {
				t.Errorf("%+v: %v", c, err)
			}
			b.wantWords("vm", "running")
		}
	})
}

func TestOneHost_NextMethodRuns(t *testing.T) {
	t.Parallel()
	for _, agent := range []string{"fence_virsh", "fence_vmware_rest", "fence_apc"} {
		b := newBench(t)
		b.agent("fence_vbox", withStatus+recording)
		b.agent(agent, hypervisor)
		b.write("vm", "running\n")
		if err := b.fence(t.Context(), method("old", rebootBy("old", "fence_vbox")), method("new", rebootBy("new", agent))); err != nil {
			t.Errorf("%s: %v", agent, err)
		}
		b.wantWords("fence_vbox.asked", "status")
		b.wantWords("asked", "status off status on")
	}
}

func TestOneHost_GuestThatIsOffMayStillBeSuspended(t *testing.T) {
	t.Parallel()
	p := newPending(t, "fence_virsh", method("dog", step("dog", WatchdogAgent)))
	p.agent(WatchdogAgent, noStatus)
	p.plan.Watchdog = time.Second
	p.round("suspended", false, "status")
	p.round("stopping", false, "status")
}

func TestOneHost_RetryCountsOnlyAnOffThatHasStoppedTheGuest(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		off, declared, asked string
		fenced               bool
	}{
		"check has failed":        {off: "echo stopped >$dir/vm; echo exit 1 >$dir/before-status; exit 0", asked: "status off status", fenced: true},
		"agent has failed late":   {off: "echo stopped >$dir/vm; exit 1", asked: "status off status", fenced: true},
		"guest has kept running":  {off: "exit 1", asked: "status off status"},
		"host has not answered":   {off: "echo exit 1 >$dir/before-status; exit 1", asked: "status off status"},
		"guest has left just now": {off: "echo stopped >$dir/vm", asked: "status off"},
		"declared guest was slow": {off: "exit 1", declared: "yes", asked: "status off", fenced: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPending(t, "fence_virsh")
			p.plan.Methods = []Method{method("vm", step("vc", "fence_virsh", "plug", "n1", KeyNeverMigrated, c.declared))}
			p.write("before-off", c.off+"\n")
			p.round("running", false, c.asked)
			p.round("stopped", c.fenced, map[bool]string{true: "status status", false: "status"}[c.fenced])
		})
	}
}

// interruptedOff returns a fence whose master was deposed while the agent of its off ran.
func interruptedOff(t *testing.T) *pending {
	t.Helper()
	p := newPending(t, "fence_virsh")
	ctx, depose := context.WithCancel(t.Context())
	defer depose()
	p.onLine = func(string) { depose() }
	p.write("before-off", "echo stopped >$dir/vm; echo destroyed; exec sleep 600\n")
	if _, err := p.runner.Run(ctx, p.plan, p.hooks); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	return p
}

func TestOneHost_NewMasterCompletesAnInterruptedOff(t *testing.T) {
	t.Parallel()
	interruptedOff(t).round("", true, "status status")
}

// The off may never have been sent, and the guest has time to migrate while the host does not answer.
func TestOneHost_InterruptedOffCountsOnlyInTheNextRound(t *testing.T) {
	t.Parallel()
	p := interruptedOff(t)
	p.write("before-status", "exit 1\n")
	p.round("running", false, "status")
	p.round("stopped", false, "status")
}

func TestOneHost_GuestThatMayBeBackIsNotSwitchedOn(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		agent, declared string
		stillOff        bool
		want            string
	}{
		{"fence_virsh", "no", true, "running"},
		{"fence_virsh", "no", false, "stopped"},
		{"fence_site", "no", false, "stopped"},
		{"fence_virsh", "yes", false, "running"},
	} {
		b := newBench(t)
		b.agent(c.agent, libvirt("fence_virsh"))
		b.write("vm", "stopped\n")
		s := step("host", c.agent, KeyNeverMigrated, c.declared).withAction(actionReboot)
		plan := Plan{Node: "n1", Methods: []Method{method("vm", s)}, StillOff: c.stillOff}
		var seen []Power
		err := b.runner.PowerOn(t.Context(), plan, Feed{"vm", "host"}, true, Hooks{Seen: func(x Sighting) { seen = append(seen, x.Power) }})
		if want := map[string]error{"stopped": ErrMayRunElsewhere}[c.want]; !errors.Is(err, want) || !slices.Contains(seen, PowerOff) {
			t.Errorf("%+v: %v, and the outlet has reported %v", c, err, seen)
		}
		b.wantWords("vm", c.want)
	}
}

// A device test switches a closed port on again when its node is back.
func TestOneHost_GuestIsNotStartedLikeAPort(t *testing.T) {
	t.Parallel()
	for declared, want := range map[string]string{"no": "stopped", "yes": "running"} {
		b := newBench(t)
		b.agent("fence_virsh", hypervisor)
		b.write("vm", "stopped\n")
		s := step("host", "fence_virsh", KeyNeverMigrated, declared)
		s.AccessOnly = true
		if err := b.runner.Reopen(t.Context(), Plan{Node: "n1", Methods: []Method{method("vm", s)}}, s.Outlet()); (err == nil) != (declared == "yes") {
			t.Errorf("%s: %v", declared, err)
		}
		b.wantWords("vm", want)
	}
}

// The outlet must keep its trust, or the declaration could not repair a fence that has failed.
func TestOneHost_DeclarationIsNeitherSentNorPartOfTheOutlet(t *testing.T) {
	declared := step("host", "fence_virsh", "never-migrated", "yes")
	lines, err := declared.input("n1", actionOff)
	isSent := slices.ContainsFunc(lines, func(p Param) bool { return strings.HasPrefix(p.Key, "never") })
	if err != nil || isSent || declared.MayMissGuest() || declared.Outlet() != step("host", "fence_virsh").Outlet() {
		t.Errorf("input %v, outlet %+v, error %v", lines, declared.Outlet(), err)
	}
}
