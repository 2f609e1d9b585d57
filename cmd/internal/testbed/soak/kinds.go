package soak

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// scope says when a kind of fault may be injected.
type scope int

const (
	// onApp faults hit an application, at any time.
	onApp scope = iota
	// onNode faults hit a node's processes, one at a time, also while a standby is away.
	onNode
	// onMachine faults take a node's machine or link away. With dedicated servers a standby may be away meanwhile.
	onMachine
	// onServers faults need all lock servers to vote, and nothing else to fail but applications.
	onServers
)

// kind is a kind of fault.
type kind struct {
	name string
	// byDefault is set for the kinds that the product survives reliably.
	byDefault bool
	scope     scope
	// inject causes the fault and ends it. It does not wait for the cluster to recover.
	inject func(*fault) error
	what   string
}

// snapshotKind is the one kind during which nodes get faults too.
const snapshotKind = "lagging-standby"

// kinds is the table of all faults. fence-power-cut is not in the default set, because its recovery takes minutes.
var kinds = append([]kind{
	{"kill-job", true, onApp, (*fault).killJob, "SIGKILL for a job, or for its shell alone"},
	{"kill-app", true, onApp, (*fault).killApp, "SIGKILL for an application behind the node daemon"},
	{"pause-app", true, onApp, (*fault).pauseApp, "SIGSTOP for such an application"},

	{"kill-noded", true, onNode, (*fault).killNoded, "SIGKILL for a node daemon, which is started again"},
	{"kill-client", true, onMachine, onAnyNode((*fault).killClient), "SIGKILL for a client that has logged in by itself"},
	{"hung-holder", true, onMachine, (*fault).hungHolder, "SIGSTOP for such a client beside a healthy node daemon; it must be fenced"},
	{"pause-node", true, onMachine, onAnyNode((*fault).pause), "a node stands still, briefly or until it is fenced"},
	{"partition-node", true, onMachine, onAnyNode((*fault).isolate), "a node is cut off, briefly or until it is fenced"},
	{"reboot-node", true, onMachine, onAnyNode((*fault).reboot), "a node loses power, and boots or waits for its fence"},
	{"partition-link", true, onMachine, onMaster((*fault).partitionLink), "a node is cut off from the master only"},
	{"one-way-link", true, onMachine, onMaster((*fault).oneWayLink), "the same in one direction"},
	{"break-resume", true, onNode, (*fault).breakResume, "clients and applications lose replies and connections, also while they resume"},
	{"full-tmp", true, onNode, (*fault).fullTmp, "the temporary directory of a node daemon is full"},

	{snapshotKind, true, onServers, (*fault).laggingStandby, "a standby stays away until it needs a snapshot"},
	{"kill-server", true, onServers, onAnyServer((*fault).killServer), "SIGKILL for a lock server, which is started again"},
	{"server-down", true, onServers, onAnyServer((*fault).serverDown), "SIGKILL for a lock server, which stays down"},
	{"restart-server", true, onServers, onAnyServer((*fault).restartServer), "a lock server is stopped and started"},
	{"pause-server", true, onServers, onAnyServer((*fault).pauseServer), "a lock server stands still, but not the node on its machine"},
	{"partition-server", true, onServers, onAnyServer((*fault).isolateServer), "a lock server is cut off, but not the node on its machine"},
	{"reboot-server", true, onServers, onAnyServer((*fault).reboot), "a lock server loses power, and boots or waits for its fence"},
	{"slow-disk", true, onServers, onAnyServer((*fault).slowDisk), "each sync of a lock server takes 100 ms"},
	{"replace-server", true, onServers, onAnyServer((*fault).replaceServer), "a lock server gets an empty disk: server replace"},
	{"add-remove-server", true, onServers, onAnyServer((*fault).addAndRemove), "server add for a fourth one, then server remove"},
	{"change-config", true, onServers, (*fault).changeConfig, "config apply with another expiry time, and back"},
	{"stalled-disk", true, onServers, onMaster((*fault).stalledDisk), "one sync of the master takes 8 s; no lock may be lost"},
	{"hung-disk", true, onServers, onStandby((*fault).hungDisk), "one sync of a standby takes 12 s; no lock may be lost"},
	{"full-disk", true, onServers, onAnyServer((*fault).fullDisk), "the disk of a lock server is full"},
	{"quorum-loss", true, onServers, (*fault).quorumLoss, "one lock server stands still while another is stopped"},
	{"blackout", true, onServers, (*fault).blackout, "all lock servers lose power"},
	{"blackout-job", true, onServers, (*fault).blackoutWithJob, "the same while a long job runs, and one of them stays down"},
	{"blackout-slow-boot", true, onServers, (*fault).blackoutWithSlowBoot, "all machines lose power, and one boots late"},
	{"blackout-lost-disk", true, onServers, (*fault).blackoutWithLostDisk, "all lock servers lose power, one its disk: server replace"},
	{"noded-one-server", true, onServers, (*fault).nodedWithOneServer, "a node daemon restarts while the one server in its settings is stopped"},

	{"one-way", true, onServers, onAnyServer((*fault).oneWay), "a machine cannot send, or cannot receive, until it is fenced"},
	{"deaf-master", true, onServers, onMaster(deaf(beyondHandover)), "a firewall drops what arrives for the master's ports"},
	{"deaf-standby", true, onServers, onStandby(deaf(beyondFence)), "the same for a standby"},
	{"packet-loss", true, onServers, onAnyServer((*fault).packetLoss), "the link of a machine loses 10% of the packets"},
	{"heavy-loss", true, onServers, onMaster((*fault).heavyLoss), "the master's link loses 25%; no other machine may be fenced"},
	{"forget-connections", true, onServers, onAnyServer((*fault).forgetConnections), "a firewall drops a machine's open connections; new ones work"},
	{"switch-reboot", true, onServers, onMaster((*fault).switchReboot), "the whole network fails, and one port returns late"},

	{"blocked-server-log", true, onServers, (*fault).blockedServerLog, "the readers of the lock servers' logs stall"},
	{"blocked-noded-log", true, onServers, onMaster((*fault).blockedNodedLog), "those of the node daemons' logs stall, and the master restarts"},
	{"blocked-log-fence", true, onServers, onAnyServer((*fault).blockedLogFence), "both stall, and a machine loses power"},

	{"fence-overtaken", true, onServers, (*fault).fenceOvertaken, "a node boots while a slow PDU is about to turn it off"},
	{"fence-failover", true, onServers, (*fault).fenceFailover, "the master is killed between the off and the on of a fence"},
	{"fence-power-cut", false, onServers, (*fault).fencePowerCut, "the master loses power between the off and the on of a standby"},
}, partialKinds...)

func (k kind) isPartial() bool {
	return slices.ContainsFunc(partialKinds, func(other kind) bool { return other.name == k.name })
}

// matches reports whether a word of --faults selects the kind.
func (k kind) matches(word string) bool {
	switch word {
	case "all":
		return true
	case "default":
		return k.byDefault
	case "partial":
		return k.isPartial()
	}
	return word == k.name
}

// selectKinds returns the kinds that a value of --faults names, in the order of the table.
func selectKinds(list string) ([]kind, error) {
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.ContainsFunc(kinds, func(k kind) bool { return k.matches(name) }) {
			return nil, fmt.Errorf("--faults: no such kind %q; --help lists them", name)
		}
	}
	return slices.DeleteFunc(slices.Clone(kinds), func(k kind) bool {
		return !slices.ContainsFunc(names, k.matches)
	}), nil
}

func describeKinds() string {
	var text strings.Builder
	for _, k := range kinds {
		mark := " "
		if k.byDefault {
			mark = "*"
		} else if k.isPartial() {
			mark = "+"
		}
		fmt.Fprintf(&text, "  %s %-20s %s\n", mark, k.name, k.what)
	}
	return text.String()
}

// deck deals kinds in random order, each once before any comes again.
type deck struct {
	rand      *rand.Rand
	all, left []kind
	// combined is set if the loss of a node's machine is that of a lock server too.
	combined bool
}

func newDeck(r *rand.Rand, from []kind, keep func(kind) bool) *deck {
	return &deck{rand: r, all: slices.DeleteFunc(slices.Clone(from), func(k kind) bool { return !keep(k) })}
}

// next returns the next kind. The deck must not be empty.
func (d *deck) next() kind {
	if len(d.left) == 0 {
		d.left = slices.Clone(d.all)
		d.rand.Shuffle(len(d.left), func(i, j int) { d.left[i], d.left[j] = d.left[j], d.left[i] })
	}
	k := d.left[0]
	d.left = d.left[1:]
	return k
}
