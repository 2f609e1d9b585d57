//go:build e2e

package fence

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// snmpPDU is an agent that treats the value in the file outlet as fence_apc_snmp does, and writes the same debug
// messages unless the file mute exists. An off sets the value to that of the file after.
const snmpPDU = readAction + `if [ "$action" = metadata ]; then
	echo '<resource-agent name="fence_apc_snmp"><actions><action name="off"/><action name="status"/></actions></resource-agent>'
	exit 0
fi
echo "$action" >>$dir/asked
read -r value <$dir/outlet
oid=.1.3.6.1.4.1.318.1.1.4.4.2.1.3.1
[ -e $dir/mute ] || printf "snmpget -c 'hush-hush' '%s'\n\0%s %s\n\n\0" $oid $oid "$value" >&8
case $action-$value in
status-1) ;;
status-*) echo "Status: OFF"; exit 2 ;;
off-1) cp $dir/after $dir/outlet; echo "Success: Powered OFF" ;;
off-*) echo "Success: Already OFF" ;;
on-2) echo 1 >$dir/outlet ;;
on-deaf) ;;
on-*) exit 1 ;;
esac
`

func newPDU(t *testing.T, agent, value, after string) (*bench, Step) {
	b := newBench(t)
	b.agent(agent, snmpPDU)
	b.write("outlet", value+"\n")
	b.write("after", after+"\n")
	return b, step("pdu", agent, "plug", "1")
}

func TestUnknownOutlet_ProvesNoFence(t *testing.T) {
	t.Parallel()
	for _, agent := range []string{"fence_apc_snmp", "fence_wrapper"} {
		for _, tt := range []struct{ value, after, asked, failure string }{
			{"1", "2", "status off status", ""},
			{"2", "", "status off status", ""},
			{"4", "", "status", ".3.1 4"},
			{"No Such Instance", "", "status", "No Such Instance"},
			{"1", "No Such Instance", "status off status", "No Such Instance"},
		} {
			b, pdu := newPDU(t, agent, tt.value, tt.after)
			err := b.fence(t.Context(), method("m", pdu))
			if (err == nil) != (tt.failure == "") || !strings.Contains(fmt.Sprint(err), tt.failure) {
				t.Errorf("%s, %+v: %v", agent, tt, err)
			}
			b.wantWords("asked", tt.asked)
			if last := b.attempt[len(b.attempt)-1]; last.Late != (err != nil && tt.value == "1") {
				t.Errorf("%+v: late: %v", tt, last.Late)
			}
			if b.attempt[0].foundOff() != (tt.value == "2") {
				t.Errorf("%+v: found off: %v", tt, b.attempt[0].foundOff())
			}
			if strings.Contains(b.log.String(), "hush") {
				t.Errorf("the transcript is in the log: %s", b.log)
			}
		}
	}
}

// rehearsed returns the result of rehearsing one step.
func (b *bench) rehearsed(s Step) (x Sighting) {
	b.t.Helper()
	if err := b.runner.Rehearse(b.t.Context(), Plan{Node: "n1", Methods: []Method{method("m", s)}}, func(seen Sighting) { x = seen }); err != nil {
		b.t.Fatal(err)
	}
	return x
}

func TestUnknownOutlet_IsNotOffInARehearsal(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]Power{"2": PowerOff, "No Such Instance": PowerNone} {
		b, pdu := newPDU(t, "fence_apc_snmp", value, "")
		b.runner.Supervisor = SelfSupervisor // it has to pass the transcript on
		if x := b.rehearsed(pdu); x.Power != want || want == PowerNone && !strings.Contains(x.Reason, value) {
			t.Errorf("%s: %+v", value, x)
		}
	}
}

func TestUnconfirmedOff_NeedsAChangeFromOnToOff(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		agent, plug, value string
		noPermit, fenced   bool
		asked              string
	}{
		{"fence_zvmip", "n1", "1", false, true, "status off status"},
		{"fence_zvmip", "n1", "2", false, true, "status on off status"},
		{"fence_zvmip", "n1", "2", true, false, "status"},
		{"fence_zvmip", "n1", "deaf", false, false, "status on off"},
		{"fence_kubevirt", "n1", "1", false, true, "status off status"},
		{"fence_kubevirt", "n1", "2", false, false, "status"},
		{"fence_kubevirt", "n1", "4", false, false, "status"},
		{"fence_apc_snmp", "1", "4", false, false, "status on"},
		{"fence_wti", "group", "4", false, false, "status on"},
		{"fence_wti", "A1", "2", false, true, "off status"},
		{"fence_ifmib", "1", "2", false, false, "off"},
	} {
		b, _ := newPDU(t, tt.agent, tt.value, "2")
		b.write("mute", "")
		b.hooks.Begin = func(_ context.Context, a Attempt) (Permit, error) {
			if tt.noPermit && a.Action == actionOn {
				return Permit{}, errors.New("not the master")
			}
			return Permit{}, nil
		}
		if err := b.fence(t.Context(), method("m", step("d", tt.agent, "plug", tt.plug))); (err == nil) != tt.fenced {
			t.Errorf("%+v: %v", tt, err)
		}
		b.wantWords("asked", tt.asked)
	}
}

func TestUnconfirmedOff_StartsNoMachineThatIsLeftOff(t *testing.T) {
	t.Parallel()
	for agent, asked := range map[string]string{"fence_apc_snmp": "status off status", "fence_zvmip": "status"} {
		b, s := newPDU(t, agent, "2", "2")
		report, err := b.runner.Run(t.Context(), Plan{Node: "n1", Methods: []Method{method("m", s)}, LeaveOff: true}, Hooks{})
		if report.Fenced != (agent == "fence_apc_snmp") {
			t.Errorf("%s: %v", agent, err)
		}
		b.wantWords("asked", asked)
	}
}

func TestTwoFeeds_OneMayBeOffButNotUnknown(t *testing.T) {
	t.Parallel()
	for value, fenced := range map[string]bool{"2": true, "4": false} {
		b, first := newPDU(t, "fence_apc_snmp", "1", "2")
		other, _ := newPDU(t, "fence_apc_snmp", value, "")
		if err := b.fence(t.Context(), method("m", first, step("other", other.dir+"/fence_apc_snmp"))); (err == nil) != fenced {
			t.Errorf("second feed has the value %s: %v", value, err)
		}
	}
}

// A state that is neither on nor off may be a suspension, which a watchdog does not end.
func TestUnknownState_OfAHypervisorMayBeSuspended(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"4", "1"} {
		b, vm := newPDU(t, "fence_apc_snmp", before, "4")
		vm.Declared = KindHypervisor
		plan := Plan{Methods: []Method{method("m", vm)}}
		if err := b.fence(t.Context(), plan.Methods...); err == nil || !plan.LeftSuspended(b.attempt) {
			t.Errorf("error %v after %v", err, b.attempt)
		}
	}
}

func TestUnknownState_IsQuotedIfTheMachineDoesNotStart(t *testing.T) {
	t.Parallel()
	b, vm := newPDU(t, "fence_apc_snmp", "4", "4")
	vm.Declared = KindHypervisor
	if err := b.fence(t.Context(), method("m", vm)); err == nil || !strings.Contains(b.attempt[0].Reason, "the device replied: ") {
		t.Errorf("may have migrated: error %v after %v", err, b.attempt)
	}
	vm.Params = append(vm.Params, Param{Key: KeyNeverMigrated, Value: "yes"})
	err := b.fence(t.Context(), method("m", vm))
	last := b.attempt[len(b.attempt)-1]
	if _, words, _ := strings.Cut(last.Reason, "the device replied: "); err == nil || last.Action != actionOn || !strings.HasSuffix(words, "4") {
		t.Errorf("error %v after %v", err, b.attempt)
	}
}

func TestExitStatus2_IsNotOffAfterAnError(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		agent, output string
		want          Power
	}{
		{"fence_ibm_vpc", "Status: OFF", PowerOff},
		{"fence_ibm_vpc", "no key file", PowerNone},
		{"fence_ibm_powervs", "ERROR: Failed: no key file", PowerNone},
		{"fence_site", "line 9: syntax error", PowerNone},
		{"fence_site", "dark", PowerOff},
	} {
		b := newBench(t)
		b.agent(tt.agent, withStatus+"echo "+tt.output+"; exit 2")
		if x := b.rehearsed(step("d", tt.agent)); x.Power != tt.want || x.Power == PowerNone && !strings.Contains(x.Reason, tt.output) {
			t.Errorf("%+v: %+v", tt, x)
		}
	}
}

func TestListOfPlugs_IsRefusedIfTheAgentSkipsSome(t *testing.T) {
	t.Parallel()
	for agent, works := range map[string]bool{"fence_apc_snmp": false, "fence_wrapper": false, "fence_apc": true} {
		b, _ := newPDU(t, agent, "1", "2")
		b.write("mute", "")
		pdu := step("pdu", agent, "port", "1,2")
		if x := b.rehearsed(pdu); (x.Power == PowerOn) != works {
			t.Errorf("%s: %+v", agent, x)
		}
		if err := b.fence(t.Context(), method("m", pdu)); (err == nil) != works {
			t.Errorf("%s: %v", agent, err)
		}
	}
}

func TestTwoFeeds_AreSwitchedOnForProofBeforeTheFirstOff(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		first, second string
		trust         Trust
		fenced        bool
		asked         string // of the second
	}{
		{"2", "2", TrustSeen, true, "status on status off status"},
		{"1", "2", TrustSeen, true, "status on status off status"},
		{"2", "1", TrustSeen, true, "status status off status"},
		{"1", "4", TrustSeen, false, "status on"},
		{"1", "2", TrustUnknown, false, "status status"},
	} {
		b, _ := newPDU(t, "fence_wti", tt.first, "2")
		other, _ := newPDU(t, "fence_wti", tt.second, "2")
		b.hooks.Trust = func(Outlet) Trust { return tt.trust }
		feeds := method("m", step("left", "fence_wti", "plug", "group"), step("right", other.dir+"/fence_wti", "plug", "group"))
		if err := b.fence(t.Context(), feeds); (err == nil) != tt.fenced {
			t.Errorf("%+v: %v", tt, err)
		}
		other.wantWords("asked", tt.asked)
	}
}
