package fence

import (
	"strings"
	"testing"
)

// An agent that the catalog lacks counts as a power switch.
func TestCatalog_KnowsWhatCutsNoPower(t *testing.T) {
	for want, agents := range map[Kind]string{
		KindPower: "apc ipmilan",
		KindHypervisor: `amt ibmz lpar nutanix_ahv ovm skalar vbox vmware vmware_rest vmware_soap vmware_vcloud
			aliyun aws azure_arm ecloud pve virsh virt xvm`,
		KindReset:    "sbd",
		KindAccess:   "brocade cisco_mds mcdata sanbox2 vixel ifmib gnbd compute mpath scsi aws_vpc_net",
		KindWatchdog: "watchdog",
		KindWait:     "kdump",
		KindOperator: "manual ack_manual",
		KindAsk:      "crosslink evacuate heuristics_ping rcd_serial",
	} {
		for name := range strings.FieldsSeq(agents) {
			agent := "/usr/sbin/fence_" + name
			if got := KindOf(agent); got != want || !Classified(agent) {
				t.Errorf("%s: kind %v, want %v", name, got, want)
			}
			if got := FormerlyPower(agent); got != (name == "aws_vpc_net" || name == "ack_manual") {
				t.Errorf("%s: its misuse is only a warning: %v", name, got)
			}
		}
	}
	if Classified("fence_unheard_of") {
		t.Error("an unknown agent is classified")
	}
}

func TestOutcome_OnlyOKCounts(t *testing.T) {
	for _, o := range []Outcome{
		OutcomeOK, "", OutcomeFailed, OutcomeSignalled, OutcomeTimedOut, OutcomeNotStarted, OutcomeOutputLost, OutcomeStillOn,
		OutcomeNotBelieved, OutcomeUnknown, OutcomeMayBeSuspended, OutcomeOperator, OutcomeRefused, OutcomeCancelled,
	} {
		if o.OK() != (o == "ok") {
			t.Errorf("%q counts: %v", o, o.OK())
		}
	}
}
