package fence

import "strings"

// Names of agents that are treated in a way of their own.
const (
	// ManualAgent stands for an operator in fence.ccs.
	ManualAgent = "fence_manual"
	// KdumpAgent waits until the crashed kernel of the node says that it dumps its memory.
	KdumpAgent = "fence_kdump"
	// HypervisorAgent means by nodename the host of the virtual machine that it fences.
	HypervisorAgent = "fence_pve"
	// SBDAgent leaves a message on a shared disk, upon which the node's sbd resets the machine.
	SBDAgent = "fence_sbd"
	// PacemakerAgent asks Pacemaker to fence the node with a device of its own.
	PacemakerAgent = "fence_pacemaker"
)

// class is a group of agents that work alike.
type class struct {
	kind Kind
	// agents are their names without the prefix fence_, separated by white space.
	agents string
	// does completes "the agent ..."; it is empty for those that cut the power.
	does string
	// formerlyPower: see FormerlyPower.
	formerlyPower bool
}

// catalog classifies agents by their metadata and their source. deploy/docs/fence-agents.md lists the same.
var catalog = []class{
	// PDUs.
	{kind: KindPower, agents: `apc apc_snmp cdu cyberpower_ssh eaton_snmp eaton_ssh emerson eps epsr2 ipdu lindypdu netio
		powerman raritan raritan_px3 tripplite_snmp wti`},
	// BMCs, blade enclosures and services for physical machines.
	{kind: KindPower, agents: `alom amt_ws bladecenter cisco_ucs drac drac5 hds_cb hpblade ibmblade idrac ilo ilo2 ilo3 ilo3_ssh ilo4
		ilo4_ssh ilo5 ilo5_ssh ilo_moonshot ilo_mp ilo_ssh imm intelmodular ipmilan ipmilanplus ironic ovh redfish rsa rsb`},
	// Hypervisors and clouds whose agents report a suspended machine as on, or fail for it.
	{kind: KindPower, agents: "docker gce hetzner_cloud ibm_powervs ibm_vpc kubevirt ldom openstack rhevm xenapi zvmip"},
	// Pacemaker with its own devices, and agents for tests.
	{kind: KindPower, agents: "pacemaker dummy process"},

	// These agents map a suspended or paused state to off, or every state but running.
	{kind: KindHypervisor, agents: "amt ibmz lpar nutanix_ahv ovm skalar vbox vmware vmware_rest vmware_soap vmware_vcloud"},
	// These map only "stopped" to off, but that is also the state of a machine that was saved to disk
	// (libvirt's managed save, hibernation), and a start restores it. For ecloud it cannot be ruled out.
	{kind: KindHypervisor, agents: "aliyun aws azure_arm ecloud pve virsh virt xvm"},

	{kind: KindReset, agents: "sbd"},

	{kind: KindAccess, agents: "brocade cisco_mds mcdata sanbox2 vixel", does: "closes a port of a Fibre Channel switch"},
	{kind: KindAccess, agents: "ifmib", does: "closes a network port"},
	{kind: KindAccess, agents: "gnbd", does: "revokes the export of a network block device"},
	{kind: KindAccess, agents: "compute", does: "marks a host as down in its cloud"},
	{kind: KindAccess, agents: "mpath scsi", does: "removes SCSI reservations"},
	{kind: KindAccess, agents: "aws_vpc_net", does: "removes the security groups of an instance", formerlyPower: true},

	{kind: KindWatchdog, agents: "watchdog", does: "waits for the watchdog of the node"},
	{kind: KindWait, agents: "kdump", does: "waits for the message of a crashed kernel"},
	{kind: KindOperator, agents: "manual", does: "waits for an operator"},
	{kind: KindOperator, agents: "ack_manual", does: "waits for an operator", formerlyPower: true},

	{kind: KindAsk, agents: "crosslink", does: "treats a node that does not answer a ping as dead"},
	{kind: KindAsk, agents: "evacuate", does: "only moves virtual machines away"},
	{kind: KindAsk, agents: "heuristics_ping", does: "only checks whether a fence may be tried"},
	{kind: KindAsk, agents: "rcd_serial", does: "pulls a reset line and cannot tell whether that worked"},
}

// known is the catalog by the names of the agents.
var known = func() map[string]class {
	byName := map[string]class{}
	for _, c := range catalog {
		for name := range strings.FieldsSeq(c.agents) {
			byName["fence_"+name] = c
		}
	}
	return byName
}()

// KindOf returns the kind of an agent, by its name without directory and suffix.
func KindOf(agent string) Kind { return known[baseName(agent)].kind }

// Classified reports whether the kind of an agent is known from its name.
func Classified(agent string) bool {
	_, ok := known[baseName(agent)]
	return ok
}

// Does completes the sentence "the agent ..." for an agent that does not cut the
// power; empty for the others.
func Does(agent string) string { return known[baseName(agent)].does }

// FormerlyPower reports whether lock servers of level 1 take an agent for a power switch, although it
// is none. Files that they accept must stay valid, so a misuse of such an agent is only a warning.
func FormerlyPower(agent string) bool { return known[baseName(agent)].formerlyPower }

// ownRegister are agents that cut off the storage in a way that only the node itself, or its
// owner, can undo: servers cannot register the keys of a node, or start a process again.
var ownRegister = map[string]bool{"fence_mpath": true, "fence_scsi": true, "fence_process": true}
