package diagnosis

// Cause tells the cases of a kind apart. Its value continues the detail of the kind's rule, with the same placeholders.
type Cause string

// Of returns the words for a cause that concerns nothing but a node.
func (c Cause) Of(node string) string { return Fact{Cause: c, Node: node}.String() }

// Causes of KindServerChange.
const (
	ServerToAdd      Cause = "server {step_server} to be added"
	ServerToRemove   Cause = "server {step_server} to be removed"
	ServerToMove     Cause = "server {step_server} at its new address {configured}: restart it there"
	MasterToRemove   Cause = "another master: server {step_server} is to be removed"
	DiskToReplace    Cause = "new disk of server {step_server}, admitted by {operator}"
	ServerToCatchUp  Cause = "server {step_server} to catch up: it gets its vote then"
	ServerCatchingUp Cause = "server {step_server} to catch up: it has {count} of {limit} entries on its new disk, and gets its vote then"
)

// Causes of network faults, and why no node is fenced for one.
const (
	LockspaceNetwork Cause = "network of lockspace {quoted_lockspace}"
	SilentToServers  Cause = "; node {node} is silent to the lock servers, too"
	NetworkUnused    Cause = "; no node is fenced, since the kernel's DLM does not need the network now"
	AssignsJournals  Cause = "; no node is fenced, since node {node} is assigning journals and would have to be fenced, too: repair the network"
	TooManyToFence   Cause = "; no node is fenced, since more than half of the members would have to be: " +
		"repair the network, or expire nodes with gulm_tool expire NODE --reason TEXT"
)

// Causes about fences and logins.
const (
	UnlessWanted     Cause = ", or as soon as a request waits for its locks"
	AfterSettleTime  Cause = " after the settle time"
	OrReboot         Cause = "; or reboot {node}"
	NoFencer         Cause = "no lock server can fence node {node}: {names} cannot reach its devices"
	OneFencer        Cause = "only lock server {server} is left to fence node {node}: {names} cannot reach its devices"
	CutUntilAck      Cause = "confirm with gulm_tool ack {node_in_shell} that nothing of its failed incarnation can still write"
	CutUntilReboot   Cause = "reboot the machine, or " + CutUntilAck
	CutForOtherNode  Cause = "it is also that of node {node}, which is cut off: correct nodes.ccs"
	MayBeTwoMachines Cause = "; it is not known to be a reboot of the same machine, so two machines may use this name"
	TwoMachines      Cause = "; two machines use this name: rename one of them"
)

// Causes about watchdogs.
const (
	StillPinned      Cause = ", since unpinning it needs every lock server: start or remove {names}"
	OutOfReach       Cause = ": the node does not reach the master"
	feedsIdle        Cause = "watchdog of node {node} proves nothing, since it has watchdog_feed_idle and "
	IdleWithOrphans  Cause = feedsIdle + "an application that logged in without the node daemon has left locks to the node; adopt or purge them"
	IdleAfterLogLoss Cause = feedsIdle + "log entries may be lost"
	IdleBesideServer Cause = feedsIdle + "a lock server runs there; unset it"
	IdleBesideLogin  Cause = feedsIdle + "{process} (session {count}) is logged in without the node daemon; unset it"
)

// What retained locks wait for.
const (
	AwaitsTurn     Cause = "its turn, since many locks are being released"
	AwaitsHold     Cause = "the minimum hold of a finished job, {time} left"
	AwaitsJournal  Cause = "journal {count} of node {node}"
	AwaitsMembers  Cause = "all members of the lockspace to stop"
	AwaitsDrop     Cause = "replay or drop of what node {node} gave up"
	AwaitsAbsent   Cause = AwaitsDrop + ifOff
	AwaitsAdoption Cause = "return of node {node}, which has logged out and left locks" + ifOff
	AwaitsBoot     Cause = "boot of the machine of node {node}, which shut down with applications that relied on their locks" + ifOff
	AwaitsOperator Cause = "acknowledgement of node {node} by an operator (gulm_tool ack {node_in_shell})"
	ifOff          Cause = " (if it is permanently off: gulm_tool ack {node_in_shell})"
)

// What journals and mounts wait for. WasReplaying follows another cause.
const (
	WasReplaying    Cause = ", which was replaying it"
	ReplayedBy      Cause = "recovery by node {node}"
	ReplayedAtMount Cause = "first mounter, node {node}"
	ReplayFailed    Cause = "another node to mount: all mounted nodes failed to replay it"
	NoMount         Cause = "a node to mount"
	FirstMounter    Cause = "node {node}, the first mounter, to replay all journals"
	DirtyJournal    Cause = "journal {count}"
	NoFirstMounter  Cause = "a first mounter"
	NoFreeJournal   Cause = "a journal"
)

// What a change of members waits for.
const (
	MemberToFence     Cause = "fence of node {node}"
	MemberBeingFenced Cause = MemberToFence + " ({device}, round {count})"
	MemberToSwitchOff Cause = MemberToFence + " (" + byOperator + ")"
	MemberToStop      Cause = "node {node}, which has not stopped yet"
	MemberToList      Cause = "node {node}, which has not taken the new list of members yet"
	MemberToRecover   Cause = "node {node}, which has not recovered yet"
)

// Other causes.
const (
	RunWaits       Cause = "; another run waits"
	RunSkipped     Cause = "; another run was skipped"
	NodeReports    Cause = "node {node} reports"
	NodeReportsFor Cause = "node {node} reports for lockspace {quoted_lockspace}"
	MoreWarnings   Cause = "and {count} more; lock_gulmd --check lists all that a directory has"
)
