package diagnosis

import (
	"maps"
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Kind identifies a wait, a reached limit or a degraded state. Kinds appear in the protocol, in JSON and as
// labels of metrics, so they are never renamed. Each has a row in rules.
type Kind string

// Kinds that lock servers report in StatusReply.waits.
const (
	KindContention        Kind = "contention"
	KindHolderStopped     Kind = "holder_stopped"
	KindHolderLeftover    Kind = "holder_leftover"
	KindServiceFailing    Kind = "service_failing"
	KindQuorum            Kind = "quorum"
	KindTakeover          Kind = "takeover"
	KindElectionDelayed   Kind = "election_delayed"
	KindStatesDiffer      Kind = "states_differ"
	KindDoubt             Kind = "log_loss"
	KindCommitStalled     Kind = "commit_stalled"
	KindEmptyDirectory    Kind = "empty_data_directory"
	KindDiskLow           Kind = "disk_nearly_full"
	KindDiskFull          Kind = "disk_full"
	KindDiskSlow          Kind = "disk_slow"
	KindNetworkSlow       Kind = "network_slow"
	KindCatchingUp        Kind = "server_catching_up"
	KindLagging           Kind = "server_lagging"
	KindLogSize           Kind = "log_size"
	KindLogDropped        Kind = "log_dropped"
	KindServerSettings    Kind = "server_settings"
	KindServerChange      Kind = "server_change"
	KindServerAddress     Kind = "server_address"
	KindClientPort        Kind = "client_port_unreachable"
	KindPathDown          Kind = "network_path_down"
	KindPaused            Kind = "fencing_paused"
	KindFence             Kind = "fence_pending"
	KindLease             Kind = "lease"
	KindOperator          Kind = "awaits_operator"
	KindLeftLocks         Kind = "locks_left"
	KindBoot              Kind = "awaits_boot"
	KindNotReturned       Kind = "not_returned"
	KindLoginDelayed      Kind = "login_delayed"
	KindPowerOn           Kind = "power_on_pending"
	KindPowerOnFailed     Kind = "power_on_failed"
	KindPowerOnLate       Kind = "power_on_unsettled"
	KindFeedOff           Kind = "power_feed_off"
	KindMachineOff        Kind = "machine_off"
	KindFenceIneffective  Kind = "fence_ineffective"
	KindFenceNoReboot     Kind = "fence_no_reboot"
	KindFenceNotRedundant Kind = "fence_not_redundant"
	KindFenceNoProof      Kind = "fence_no_proof"
	KindFencePretends     Kind = "fence_pretends"
	KindWatchdogArmed     Kind = "watchdog_armed"
	KindWatchdogWithdrawn Kind = "watchdog_withdrawn"
	KindWatchdogPinned    Kind = "watchdog_pinned"
	KindSharedOutlet      Kind = "shared_outlet"
	KindNameConflict      Kind = "name_conflict"
	KindJournal           Kind = "journal"
	KindMount             Kind = "mount"
	KindOnlySpectators    Kind = "only_spectators"
	KindJournalUnknown    Kind = "journal_unknown"
	KindLegsDiffer        Kind = "legs_differ"
	KindMembers           Kind = "membership_change"
	KindMemberSilent      Kind = "member_silent"
	KindUnreachable       Kind = "members_unreachable"
	KindPartitioned       Kind = "members_partitioned"
	KindMaxLocks          Kind = "max_locks"
	KindMaxResources      Kind = "max_resources"
	KindMaxLockspaces     Kind = "max_lockspaces"
	KindMaxSessions       Kind = "max_sessions"
	KindNodeShare         Kind = "share_of_limit"
	KindLockReserve       Kind = "lock_reserve"
	KindQueueLimit        Kind = "queue_limit"
	KindConnectionLimit   Kind = "connection_limit"
)

// Kinds that nodes report; see WaitKind in client/machine.
const (
	KindNodeLockspace   Kind = "node_lockspace"
	KindNodeRecovery    Kind = "node_recovery"
	KindNodeDLM         Kind = "node_dlm"
	KindNodeRestart     Kind = "node_restart"
	KindNodeWithdrawn   Kind = "node_withdrawn"
	KindNodeFcntl       Kind = "node_fcntl"
	KindNodeLimit       Kind = "node_limit"
	KindNodeWatchdog    Kind = "node_watchdog"
	KindNodeLog         Kind = "node_log_dropped"
	KindNodeSettings    Kind = "node_settings"
	KindNodeSlow        Kind = "node_slow"
	KindNodeStalls      Kind = "node_stalls"
	KindNodeConnections Kind = "node_connections"
	KindNodeOther       Kind = "node_other"

	KindNodeStorage        Kind = "node_storage"
	KindNodeStorageUnknown Kind = "node_storage_unknown"
	KindNodeRunDirectory   Kind = "node_run_directory"
	KindNodeSocket         Kind = "node_socket"
	KindNodeUnit           Kind = "node_unit"
	KindNodeDLMFilter      Kind = "node_dlm_filter"
	KindNodeDescriptors    Kind = "node_descriptors"
	KindNodeUserLimit      Kind = "node_user_limit"
	KindNodeCannotReplay   Kind = "node_cannot_replay"
)

// Kinds that this package derives from other fields of the answers, or from missing answers.
const (
	KindNoAnswer         Kind = "no_answer"
	KindNoQuorum         Kind = "no_quorum"
	KindNoCluster        Kind = "no_cluster"
	KindRefusedQuorum    Kind = "no_quorum_refused"
	KindFullQuorum       Kind = "no_quorum_disk_full"
	KindElection         Kind = "election"
	KindMasterUnreached  Kind = "master_unreached"
	KindServerDown       Kind = "server_down"
	KindServerOff        Kind = "server_off"
	KindServerStopped    Kind = "server_stopped"
	KindServerNotReady   Kind = "server_not_ready"
	KindServerUnknown    Kind = "server_unknown"
	KindRefused          Kind = "servers_refused"
	KindContradiction    Kind = "servers_contradict"
	KindPausedForWork    Kind = "fencing_paused_by_operator"
	KindFencePaused      Kind = "fence_paused"
	KindAheadOfLog       Kind = "ahead_of_log"
	KindFenceNeedsServer Kind = "fence_needs_server"
	KindFenceManual      Kind = "fence_manual"
	KindFenceFailed      Kind = "fence_failed"
	KindFenceDevice      Kind = "fence_device"
	KindReplay           Kind = "journal_replay"
	KindNoReplay         Kind = "journal_not_replayed"
	KindAbsent           Kind = "node_absent"
	KindAllDrained       Kind = "all_drained"
	KindSilent           Kind = "heartbeats_missing"
	KindProbe            Kind = "probe"
	KindCertificate      Kind = "certificate"
	KindRevocations      Kind = "revocations_differ"
	KindStorageOutage    Kind = "storage_outage"
	KindDaemonMissing    Kind = "node_daemon_missing"
	KindLoginLost        Kind = "login_may_be_lost"
	KindCannotConnect    Kind = "node_cannot_connect"
	KindServerMoved      Kind = "server_moved"
	KindNodeMoved        Kind = "node_moved"
	KindMovedQuorum      Kind = "no_quorum_moved"
	KindFenceAtResume    Kind = "fence_at_resume"
	// KindUnknown stands for a kind of a newer server.
	KindUnknown Kind = "unknown"
)

// Kinds returns all kinds, sorted.
func Kinds() []Kind { return slices.Sorted(maps.Keys(rules)) }

// Level returns the level with which a problem of this kind begins.
func (k Kind) Level() Level { return rules[k.known()].level }

// Wait returns a record of this kind with a given text. Lock servers use Fact.Wait.
func (k Kind) Wait(text string, age time.Duration) *gulmv1.Wait {
	return &gulmv1.Wait{Kind: string(k), Text: text, AgeMs: max(0, age.Milliseconds())}
}

// FromNode returns the kind to record for one that a node has sent. A node can choose only among the kinds
// that describe itself.
func FromNode(kind string) Kind {
	if rules[Kind(kind)].fromNode {
		return Kind(kind)
	}
	return KindNodeOther
}

func (k Kind) known() Kind {
	if _, ok := rules[k]; ok {
		return k
	}
	return KindUnknown
}
