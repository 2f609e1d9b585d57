//go:build e2e

package fence

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"
)

// cloud is an agent whose machine stops only when the test says so. Like fence_aws, it fails while the machine is
// stopping. It logs the replies of the device as fence_pve does.
const cloud = withStatus + `echo "$action" >>$dir/asked
if [ -e $dir/before-$action ]; then mv $dir/before-$action $dir/hook; . $dir/hook; fi
read -r vm <$dir/vm
reply() { [ ! -e /proc/self/fd/8 ] || printf 'URL: /status/current\0RESULT [200]: {"status":"stopped"%s}\0' "$1" >&8; }
[ $vm != stopped ] || reply
[ $vm != suspended ] || reply ',"lock":"suspended"'
case $action-$vm in
*-stopping) exit 1 ;;
status-running) ;;
status-*) echo "Status: OFF"; exit 2 ;;
off-running) echo stopping >$dir/vm; echo "Failed: Timed out waiting to power OFF"; exit 1 ;;
off-*) echo "Success: Already OFF" ;;
on-*) echo running >$dir/vm ;;
esac
`

// pending is a fence whose rounds know of each other what a master knows.
type pending struct {
	*bench
	plan     Plan
	offs     map[string]Off
	attempts []Attempt
}

func newPending(t *testing.T, agent string, more ...Method) *pending {
	t.Helper()
	p := &pending{bench: newBench(t), offs: map[string]Off{}}
	p.agent(agent, cloud)
	p.write("vm", "running\n")
	p.plan = Plan{Node: "n1", Methods: append([]Method{method("vm", step("vc", agent, "plug", "n1"))}, more...)}
	p.hooks.Off = func(_ context.Context, o Outlet, off Off) error {
		p.offs[o.Print] = off
		return nil
	}
	return p
}

// round runs one round, with the machine in the given state unless that is empty.
func (p *pending) round(state string, fenced bool, asked string) {
	p.t.Helper()
	if state != "" {
		p.write("vm", state+"\n")
	}
	p.write("asked", "")
	plan := p.plan
	plan.Offs, plan.MayBeSuspended = maps.Clone(p.offs), plan.LeftSuspended(p.attempts)
	report, err := p.runner.Run(p.t.Context(), plan, p.hooks)
	p.attempts = append(p.attempts, report.Attempts...)
	if report.Fenced != fenced {
		p.t.Errorf("fenced: %t, error %v", report.Fenced, err)
	}
	p.wantWords("asked", asked)
}

func TestSlowStop_IsAwaitedAndNotUndone(t *testing.T) {
	t.Parallel()
	for agent, waits := range map[string][2]string{
		"fence_aws": {"status", "status status"}, "fence_pve": {"status", "status status"}, "fence_kubevirt": {"off", "off status"},
	} {
		p := newPending(t, agent)
		p.round("running", false, "status off")
		p.round("stopping", false, waits[0])
		p.round("stopped", true, waits[1])
	}
}

func TestSlowStop_MayEndBetweenStatusAndOff(t *testing.T) {
	t.Parallel()
	for state, fenced := range map[string]bool{"stopped": true, "suspended": false} {
		p := newPending(t, "fence_pve")
		p.round("running", false, "status off")
		p.write("before-off", "echo "+state+" >$dir/vm\n")
		p.round("running", fenced, map[bool]string{true: "status off status", false: "status off"}[fenced])
	}
}

func TestSlowStop_SuspendedIsNoProofAndIsNotResumed(t *testing.T) {
	t.Parallel()
	p := newPending(t, "fence_pve", method("dog", step("dog", WatchdogAgent)))
	p.agent(WatchdogAgent, noStatus)
	p.round("running", false, "status off")
	p.plan.Watchdog = time.Second
	p.round("suspended", false, "status")
	p.round("stopping", false, "status")
	p.round("stopped", true, "status status")
}

func TestSlowStop_IsNotUndoneByAnotherMethod(t *testing.T) {
	t.Parallel()
	for _, agent := range []string{"fence_azure_arm", "fence_kubevirt"} {
		p := newPending(t, "fence_aws", method("other", step("other", agent, "plug", "n1")))
		p.agent(agent, cloud)
		p.write("before-off", "echo stopped >$dir/vm; exit 1\n")
		p.round("running", false, "status off status")
		p.round("", true, "status status")
	}
}

func TestSlowStop_ProvesNothingAboutAnotherOutlet(t *testing.T) {
	t.Parallel()
	p := newPending(t, "fence_aws")
	p.round("running", false, "status off")
	p.plan.Methods = []Method{method("vm", step("vc", "fence_aws", "plug", "n2"))}
	p.round("stopped", false, "status")
}

// The machine is suspended afterwards, and its hypervisor does not say so.
func TestOffThatWasNotSent_ProvesNothingLater(t *testing.T) {
	t.Parallel()
	refuse := errors.New("not the master")
	for name, prevent := range map[string]func(*pending){
		"found off": func(p *pending) { p.write("before-off", "echo suspended >$dir/vm\n") },
		"no login":  func(p *pending) { p.write("before-off", "echo ERROR: "+loginFailed+"; exit 1\n") },
		"no permit": func(p *pending) {
			p.hooks.Begin = func(context.Context, Attempt) (Permit, error) { return Permit{}, refuse }
		},
		"no record": func(p *pending) { p.hooks.Off = func(context.Context, Outlet, Off) error { return refuse } },
	} {
		t.Run(name, func(t *testing.T) {
			p := newPending(t, "fence_aws")
			hooks := p.hooks
			prevent(p)
			asked := "status off"
			if name == "no permit" || name == "no record" {
				asked = "status"
			}
			p.round("running", false, asked)
			p.hooks = hooks
			p.round("suspended", false, "status on status off")
			p.round("stopped", true, "status status")
		})
	}
}

func TestDeadPowerSwitch_LetsTheHypervisorStartTheMachine(t *testing.T) {
	t.Parallel()
	b, vc := newHypervisor(t, "stopped")
	b.agent("fence_ipmilan", withStatus+"exit 1")
	if err := b.fence(t.Context(), method("bmc", step("bmc", "fence_ipmilan")), method("vm", vc)); err != nil {
		t.Error(err)
	}
	b.wantOutcomes("status failed", "on ok", "off ok", "status ok", "on ok")
}

func TestOff_WaitsAsLongAsTheConfiguredTimeout(t *testing.T) {
	t.Parallel()
	const params = `<parameter name="power_timeout"><content default="20"/></parameter><parameter name="shell_timeout"><content default="3"/></parameter>` +
		`<parameter name="login_timeout"><content default="5"/></parameter>`
	for _, tt := range []struct {
		agent   string
		timeout time.Duration
		set     []string
		want    string
	}{
		{"fence_aws", 10 * time.Minute, nil, "power_timeout=600 shell_timeout=600"},
		{"fence_aws", 10 * time.Minute, []string{"power-timeout", "7"}, "power_timeout=7 shell_timeout=600"},
		{"fence_aws", time.Minute, nil, ""},
		{"fence_ipmilan", 10 * time.Minute, nil, "power_timeout=600"},
		{"fence_ipmilan", 15 * time.Second, nil, ""},
		{"fence_alom", 10 * time.Minute, nil, ""},
	} {
		b := newBench(t)
		b.agent(tt.agent, withParams(params, "off", "status")+`[ $action != off ] || { echo "$in" | grep _timeout >$dir/times; >$dir/off; exit 0; }
echo "$in" | grep -v power_timeout=7 | grep _timeout >>$dir/others; [ ! -e $dir/off ] || exit 2`)
		s := step("d", tt.agent, tt.set...)
		s.Timeout, s.FixedTimeout = tt.timeout, tt.timeout > time.Minute
		if err := b.fence(t.Context(), method("m", s)); err != nil {
			t.Error(err)
		}
		b.wantWords("times", tt.want)
		b.wantWords("others", "")
	}
}

// The second device cannot tell a suspended machine from a stopped one, but the first has told.
func TestSuspendedReply_LeavesOnlyAConfirmedOffAsProof(t *testing.T) {
	t.Parallel()
	for _, agent := range []string{"fence_vmware_soap", "fence_ipmilan"} {
		for last, asked := range map[string]string{"confirmed": "status status", "resumed": "status status off status"} {
			t.Run(agent+" "+last, func(t *testing.T) {
				p := newPending(t, "fence_pve", method("other", step("other", agent, "plug", "n1")))
				p.agent(agent, cloud)
				p.write("before-off", "cp $dir/hook $dir/before-off; exit 1\n")
				p.round("running", false, "status off status off")
				p.round("suspended", false, "status status")
				p.attempts = nil // the ledger keeps only the newest
				p.write("before-status", "exit 1\n")
				p.round("suspended", false, "status status")
				if last == "confirmed" {
					p.round("stopped", true, asked)
					return
				}
				p.write("before-status", "exit 1\n")
				p.write("before-off", "echo stopped >$dir/vm; exit 0\n")
				p.round("running", true, asked)
			})
		}
	}
}

func TestSuspendedReply_OutweighsALaterOffWithoutReply(t *testing.T) {
	t.Parallel()
	for _, action := range []string{"status", "off"} {
		p := newPending(t, "fence_pve")
		p.round("running", false, "status off")
		p.write("before-"+action, "echo suspended >$dir/vm\n")
		p.round("running", false, map[string]string{"status": "status", "off": "status off"}[action])
		p.round("silent", false, "status")
		p.round("stopped", true, "status status")
	}
}

func TestSlowStop_IsAwaitedWhereTheReplyCannotBeRead(t *testing.T) {
	t.Parallel()
	p := newPending(t, "fence_raritan_px3")
	p.plan.Methods = []Method{method("pdu", step("pdu", "fence_raritan_px3", "plug", "group"))}
	p.round("running", false, "status off")
	p.round("stopped", true, "off status")
}

// A master that is refused the permit has usually lost the means to correct its record too.
func TestOffWithoutPermit_ProvesNothingIfItsCorrectionIsLost(t *testing.T) {
	t.Parallel()
	p := newPending(t, "fence_aws")
	hooks := p.hooks
	var deposed error
	p.hooks.Begin = func(context.Context, Attempt) (Permit, error) {
		deposed = errors.New("not the master")
		return Permit{}, deposed
	}
	p.hooks.Off = func(ctx context.Context, o Outlet, off Off) error {
		if deposed != nil {
			return deposed
		}
		return hooks.Off(ctx, o, off)
	}
	p.round("running", false, "status")
	p.hooks = hooks
	p.round("suspended", false, "status")
	p.round("running", false, "status off")
	p.round("stopped", true, "status status")
}

// The next master must find the record even if this one does not see the agent end.
func TestOff_IsRecordedWhileItsAgentRuns(t *testing.T) {
	t.Parallel()
	p := newPending(t, "fence_aws")
	p.hooks.Off = func(_ context.Context, _ Outlet, off Off) error {
		p.write(string(off), "")
		return nil
	}
	p.write("before-off", `until [ -e "$dir/sent while on" ]; do sleep 0.01; done; echo stopped >$dir/vm; exit 0`)
	p.round("running", true, "status off status")
}
