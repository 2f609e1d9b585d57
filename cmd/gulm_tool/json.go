package main

import (
	"time"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// The output of --json. Keys are stable: new ones may be added, none changes its name
// or meaning. Durations and moments are milliseconds (moments since 1970, 0 for
// never), -1 where a duration is not known. States are the words of the tables
// with underscores.

// These objects have a key for each field of their message, which the .proto files explain.
type (
	nodeJSON         = wireObject[*gulmv1.Node]
	fenceJSON        = wireObject[*gulmv1.Fence]
	ledgerJSON       = wireObject[*gulmv1.FenceLedger]
	rehearsedJSON    = wireObject[*gulmv1.FenceRehearsal]
	breakerJSON      = wireObject[*gulmv1.Breaker]
	deviceAccessJSON = wireObject[*gulmv1.DeviceAccess]
	waitJSON         = wireObject[*gulmv1.Wait]
	revocationsJSON  = wireObject[*gulmv1.RevocationStatus]
	lockspaceJSON    = wireObject[*gulmv1.LockspaceInfo]
	lockspacesJSON   = wireObject[*gulmv1.LockspacesReply]
	journalSpaceJSON = wireObject[*gulmv1.JournalSpace]
	journalsJSON     = wireObject[*gulmv1.JournalsReply]
	eventJSON        = wireObject[*gulmv1.ClusterEvent]
	upgradeJSON      = wireObject[*gulmv1.UpgradeReply]
)

// statusJSON is the object of "gulm_tool status --json". It combines the replies of all servers, so a new field of
// StatusReply is added by hand: here if it is about the cluster, to serverJSON if it is about the server that replies.
type statusJSON struct {
	Cluster string `json:"cluster"`
	// State is serving (exit status 0), serving_without_redundancy (6), not_serving (3) or unknown (1).
	State string `json:"state"`
	// Problems are what is wrong and what to do, the worst first, as in the console; at least one, which says
	// so if all is well.
	Problems []diagnosis.Problem `json:"problems"`
	// Notices are absent nodes, unreachable fence devices and configuration warnings that may be intended. They do not fail --check.
	Notices []diagnosis.Notice `json:"notices"`
	// Quorate: a master serves with quorum.
	Quorate bool `json:"quorate"`
	// Master is the serving master's name, empty if there is none.
	Master string `json:"master"`
	// View is the server whose answer the rest is, empty if none answered.
	View          string       `json:"view"`
	Quorum        uint32       `json:"quorum"`
	Disagreements []string     `json:"disagreements"`
	Servers       []serverJSON `json:"servers"`
	Nodes         []nodeJSON   `json:"nodes"`
	PendingFences []fenceJSON  `json:"pending_fences"`
	WaitingFor    []string     `json:"waiting_for"`
	Breaker       breakerJSON  `json:"breaker"`
	// FaultyFences are nodes of which a fence device would fail now.
	FaultyFences []string `json:"faulty_fences"`
	// EndingCertificates are lock servers, nodes, the caller and "ca", if their certificates end within 30 days, or have
	// ended, as "node/fs01".
	EndingCertificates []string `json:"ending_certificates"`
	// KernelLockspaces are those of the kernel's DLM, as in "gulm_tool lockspaces --json".
	KernelLockspaces []lockspaceJSON `json:"kernel_lockspaces"`
	// Counters are those of the server of "view" since it started.
	Counters   map[string]uint64 `json:"counters"`
	Locks      uint64            `json:"locks"`
	Unused     uint64            `json:"unused_locks"`
	Waiters    uint64            `json:"waiters"`
	Resources  uint64            `json:"resources"`
	Lockspaces uint64            `json:"lockspaces"`
	Sessions   uint64            `json:"sessions"`
	// Ranges are the held byte ranges, RangeWaiters the waiting requests, RangeFiles the files with either.
	Ranges       uint64 `json:"ranges"`
	RangeWaiters uint64 `json:"range_waiters"`
	RangeFiles   uint64 `json:"range_files"`
	// Waits are the servers' records of waits, limits and degraded states, from which Problems are derived.
	Waits []waitJSON `json:"waits"`
	// InDoubt: the master grants nothing, since log entries may be lost.
	InDoubt bool `json:"in_doubt"`
	// DirtyJournals are the lockspaces with journals that must be replayed, with only those journals.
	DirtyJournals []journalSpaceJSON `json:"dirty_journals"`
	// ClusterLeaseMs is 0 unless the cluster has leases only.
	ClusterLeaseMs int64 `json:"cluster_lease_ms"`
	// FailedJobs are the first jobs whose last run has failed within a day, each as words.
	FailedJobs []string `json:"failed_jobs"`
	// KilledJobNodes are those on which jobs were killed or lost in the last hour.
	KilledJobNodes []string `json:"killed_job_nodes"`
}

// serverJSON is one lock server. Without an answer only name, address,
// reachable, error, logged_out, no_vote, last_contact_ms, the latencies and fence_devices are set.
type serverJSON struct {
	Name      string `json:"name"`
	Address   string `json:"address"`
	Reachable bool   `json:"reachable"`
	// Through is the lock server through which it was reached, if not directly.
	Through string `json:"through,omitempty"`
	// Error is why there is no answer.
	Error   string `json:"error"`
	Role    string `json:"role"`
	Term    uint64 `json:"term"`
	Master  string `json:"master"`
	Quorate bool   `json:"quorate"`
	// LoggedOut, NoVote and LastContactMs are reported by the server of "view".
	LoggedOut     bool   `json:"logged_out"`
	NoVote        bool   `json:"no_vote"`
	LastContactMs int64  `json:"last_contact_ms"`
	CommitIndex   uint64 `json:"commit_index"`
	AppliedIndex  uint64 `json:"applied_index"`
	// Digest has 16 hexadecimal digits: JSON numbers do not hold 64 bits.
	Digest   string `json:"digest"`
	UptimeMs int64  `json:"uptime_ms"`
	Version  string `json:"version"`
	// Level is that of the server's program: see gulm_tool upgrade.
	Level      uint32 `json:"level"`
	Durability string `json:"durability"`
	// CertificateEndsMs is 0 in development mode.
	CertificateEndsMs int64 `json:"certificate_ends_ms"`
	// Configuration is the version that the server uses, DifferingFiles the settings in which the
	// files of its machine differ from it.
	Configuration  uint64   `json:"configuration"`
	DifferingFiles []string `json:"differing_files"`
	// ConfigurationWarnings include those that depend on its machine.
	ConfigurationWarnings []string `json:"configuration_warnings"`
	// ClusterID is empty if the data directory is. DataLost: it is empty, although the cluster has run.
	ClusterID string `json:"cluster_id"`
	DataLost  bool   `json:"data_lost"`
	// KeyID names the key that seals the fence passwords, if the server has it.
	KeyID string `json:"key_id"`
	// Refusals say why it and other servers reject each other.
	Refusals []string `json:"refusals"`
	// RefusalReasons has the same reasons by the name of the other server.
	RefusalReasons map[string]string `json:"refusal_reasons"`
	// Revocations is null in development mode.
	Revocations *revocationsJSON `json:"revocations"`
	// DiskLatencyUs is the time of a sync, NetworkLatencyUs that of a round trip from the master, in microseconds; 0 if unknown.
	DiskLatencyUs    int64 `json:"disk_latency_us"`
	NetworkLatencyUs int64 `json:"network_latency_us"`
	// FenceDevices are the results of its rehearsals, as the master has them.
	FenceDevices []deviceAccessJSON `json:"fence_devices"`
}

func (v *view) json() statusJSON {
	b := v.Best
	out := statusJSON{
		Cluster: b.GetCluster(), State: v.service(), Problems: v.problems, Quorate: v.Serving != nil, Master: v.Serving.GetServer(), View: b.GetServer(), Quorum: b.GetQuorum(),
		Disagreements: v.Contradictions, WaitingFor: v.waitingFor(),
		Nodes: wireList(b.GetNodes()), PendingFences: wireList(b.GetPendingFences()),
		FaultyFences: b.GetFaultyFences(), KernelLockspaces: wireList(b.GetKernelLockspaces()),
		Notices: v.Notices(), Breaker: wireJSON(b.GetBreaker()), Counters: b.GetCounters(),
		Locks: b.GetLocks(), Unused: b.GetUnusedLocks(), Waiters: b.GetWaiters(), Resources: b.GetResources(), Lockspaces: b.GetLockspaces(), Sessions: b.GetSessions(),
		Ranges: b.GetRanges(), RangeWaiters: b.GetRangeWaiters(), RangeFiles: b.GetRangeFiles(), Waits: wireList(v.Waits()),
		InDoubt: b.GetInDoubt(), DirtyJournals: wireList(b.GetDirtyJournals()), ClusterLeaseMs: b.GetClusterLeaseMs(),
		KilledJobNodes: b.GetKilledJobNodes(), FailedJobs: b.GetFailedJobs(),
	}

	for _, e := range v.EndingCertificates(time.Now()) {
		out.EndingCertificates = append(out.EndingCertificates, e.ID)
	}
	for i := range v.Answers {
		out.Servers = append(out.Servers, v.serverToJSON(&v.Answers[i]))
	}
	return out
}

func (v *view) serverToJSON(a *diagnosis.Answer) serverJSON {
	known := v.Reported(a.Name)
	out := serverJSON{
		Name: a.Name, Address: a.Address, LastContactMs: -1, LoggedOut: known.GetLoggedOut(), NoVote: known.GetNoVote(),
		FenceDevices: wireList(known.GetFenceDevices()),
	}
	disk, network := v.Latency(a)
	out.DiskLatencyUs, out.NetworkLatencyUs = disk.Microseconds(), network.Microseconds()
	if known != nil {
		out.LastContactMs = known.GetLastContactMs()
	}
	if a.Err != nil {
		out.Error = a.Err.Error()
		return out
	}

	s := a.Status
	out.Reachable, out.Through = true, a.Through
	out.Role = tool.Role(s.GetRole())
	out.Term = s.GetTerm()
	out.Master = s.GetMaster()
	out.Quorate = s.GetQuorate()
	out.CommitIndex = s.GetCommitIndex()
	out.AppliedIndex = s.GetAppliedIndex()
	out.Digest = hexDigest(s.GetDigest())
	out.UptimeMs = s.GetUptimeMs()
	out.Version = s.GetVersion()
	out.Level = s.GetLevel()
	out.Durability = s.GetDurability()
	out.CertificateEndsMs = s.GetCertificateEndsMs()
	out.Configuration, out.DifferingFiles = s.GetConfiguration(), s.GetDifferingFiles()
	out.ConfigurationWarnings = s.GetConfigurationWarnings()
	out.ClusterID = s.GetClusterId()
	out.DataLost = s.GetDataLost()
	out.KeyID = s.GetKeyId()
	out.Refusals = s.GetRefusals()
	out.RefusalReasons = s.GetRefusalReasons()
	out.Revocations = optionalWireJSON(s.GetRevocations())
	return out
}
