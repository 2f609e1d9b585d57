package main

import (
	"time"

	"lock_gulmd/cmd/gulm_tool/internal/locks"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// The output of --json. Keys are stable: new ones may be added, none changes its name
// or meaning. Durations and moments are milliseconds (moments since 1970, 0 for
// never), -1 where a duration is not known. States are the words of the tables
// with underscores.

// statusJSON is the object of "gulm_tool status --json".
type statusJSON struct {
	Cluster string `json:"cluster"`
	// State is serving (exit status 0), serving_without_redundancy (6), not_serving (3) or unknown (1).
	State string `json:"state"`
	// Problems are what is wrong and what to do, the worst first, as in the console; at least one, which says
	// so if all is well.
	Problems []diagnosis.Problem `json:"problems"`
	// Notices are absent nodes and configuration warnings that may be intended. They do not fail --check.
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
	// EndingCertificates are lock servers and nodes whose certificates end within 30 days, or have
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
}

// serverJSON is one lock server. Without an answer only name, address,
// reachable, error, logged_out and last_contact_ms are set.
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
	// LoggedOut and LastContactMs are reported by the server of "view".
	LoggedOut     bool   `json:"logged_out"`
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
}

// nodeJSON is one node.
type nodeJSON struct {
	Name        string `json:"name"`
	Address     string `json:"address"`
	Server      bool   `json:"server"`
	State       string `json:"state"`
	SinceMs     int64  `json:"since_ms"`
	Incarnation uint64 `json:"incarnation"`
	BootID      string `json:"boot_id"`
	LastBeatMs  int64  `json:"last_beat_ms"`
	Locks       uint64 `json:"locks"`
	// Sessions are the node's logged-in processes.
	Sessions []sessionJSON `json:"sessions"`
	// Fence is the pending or latest fence, null if there was none.
	Fence *fenceJSON `json:"fence"`
	// AwaitsOperator: locks that the node held wait for gulm_tool ack. Awaiting counts
	// them when the fence has succeeded.
	AwaitsOperator bool   `json:"awaits_operator"`
	Awaiting       uint64 `json:"awaiting"`
	// NoAgents: the node is expired and no agent fences it.
	NoAgents bool `json:"no_agents"`
	// Leases are the node's lockspaces under the policy lease; of an expired node
	// those whose leases have not ended.
	Leases []leaseJSON `json:"leases"`
	// CertificateEndsMs is 0 if the server of "view" has not seen the node's certificate.
	CertificateEndsMs int64 `json:"certificate_ends_ms"`
}

// sessionJSON is one logged-in process of a node.
type sessionJSON struct {
	Session  uint64 `json:"session"`
	Process  string `json:"process"`
	Locks    uint64 `json:"locks"`
	Attached bool   `json:"attached"`
	// Important: its silence expires the node. Locked: it must have logged out before
	// the servers may be shut down below quorum. Server: it is the node's lock server.
	Important bool `json:"important"`
	Locked    bool `json:"locked"`
	Container bool `json:"container"`
	Server    bool `json:"server"`
	// LastBeatMs is -1 unless the master answers and the node is logged in.
	LastBeatMs int64 `json:"last_beat_ms"`
	// ExpiryMs is the silence after which the node is expired, as the process was told at
	// login.
	ExpiryMs int64 `json:"expiry_ms"`
	// WatchdogMs is how long after the loss of its locks the machine has been reset by its
	// watchdog at the latest, 0 without a watchdog.
	WatchdogMs int64 `json:"watchdog_ms"`
	// SinceMs is when the process logged in, by the master's clock, unix milliseconds.
	SinceMs int64 `json:"since_ms"`
	// Program is null for a process that has logged in without the node daemon.
	Program *locks.ProgramJSON `json:"program"`
	// ForwardedBy is the standby that forwards the stream to the master, "" if it comes directly.
	ForwardedBy string `json:"forwarded_by"`
	// Troubles are the failing probes of the process, as of its newest heartbeat.
	Troubles []troubleJSON `json:"troubles"`
}

// troubleJSON is a failing probe. StopsInMs is how long until the process stops its
// heartbeats if that goes on, 0 if it has stopped them.
type troubleJSON struct {
	Probe     string `json:"probe"`
	Error     string `json:"error"`
	SinceMs   int64  `json:"since_ms"`
	StopsInMs int64  `json:"stops_in_ms"`
}

// fenceJSON is one fence. State is wanted, succeeded, acknowledged or lease_ended.
type fenceJSON struct {
	Node        string `json:"node"`
	Incarnation uint64 `json:"incarnation"`
	State       string `json:"state"`
	Reason      string `json:"reason"`
	WantedMs    int64  `json:"wanted_ms"`
	SettledMs   int64  `json:"settled_ms"`
	Rounds      uint32 `json:"rounds"`
	By          string `json:"by"`
	// Power: the machine lost its power. Operator expired it by force.
	Power    bool          `json:"power"`
	Operator string        `json:"operator"`
	Attempts []attemptJSON `json:"attempts"`
	// AcknowledgedBy is the operator who acknowledged it after it had succeeded.
	AcknowledgedBy string `json:"acknowledged_by"`
}

// attemptJSON is one run of an agent.
type attemptJSON struct {
	Method     string `json:"method"`
	Device     string `json:"device"`
	Agent      string `json:"agent"`
	Outcome    string `json:"outcome"`
	StartMs    int64  `json:"start_ms"`
	DurationMs int64  `json:"duration_ms"`
	Output     string `json:"output"`
	// Late: the device may still carry it out.
	Late bool `json:"late"`
}

func (v *view) json() statusJSON {
	b := v.Best
	out := statusJSON{
		Cluster: b.GetCluster(), State: v.service(), Problems: v.problems, Quorate: v.Serving != nil, Master: v.Serving.GetServer(), View: b.GetServer(), Quorum: b.GetQuorum(),
		Disagreements: append([]string{}, v.Contradictions...), WaitingFor: append([]string{}, v.waitingFor()...),
		Servers: []serverJSON{}, Nodes: nodesToJSON(b.GetNodes()), PendingFences: []fenceJSON{},
		FaultyFences: append([]string{}, b.GetFaultyFences()...), EndingCertificates: []string{}, KernelLockspaces: lockspacesToJSON(b.GetKernelLockspaces()).Lockspaces,
		Notices: v.Notices(), Breaker: breakerToJSON(b.GetBreaker()), Counters: countersToJSON(b.GetCounters()),
		Locks: b.GetLocks(), Unused: b.GetUnusedLocks(), Waiters: b.GetWaiters(), Resources: b.GetResources(), Lockspaces: b.GetLockspaces(), Sessions: b.GetSessions(),
	}

	for _, e := range v.EndingCertificates(time.Now()) {
		out.EndingCertificates = append(out.EndingCertificates, e.ID)
	}
	for i := range v.Answers {
		out.Servers = append(out.Servers, v.serverToJSON(&v.Answers[i]))
	}
	for _, f := range b.GetPendingFences() {
		out.PendingFences = append(out.PendingFences, *fenceToJSON(f))
	}
	return out
}

func (v *view) serverToJSON(a *diagnosis.Answer) serverJSON {
	known := v.Reported(a.Name)
	out := serverJSON{Name: a.Name, Address: a.Address, LastContactMs: -1, LoggedOut: known.GetLoggedOut(), DifferingFiles: []string{}}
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
	out.Configuration, out.DifferingFiles = s.GetConfiguration(), append(out.DifferingFiles, s.GetDifferingFiles()...)
	return out
}

func nodesToJSON(nodes []*gulmv1.Node) []nodeJSON {
	out := []nodeJSON{}
	for _, n := range nodes {
		out = append(out, nodeToJSON(n))
	}
	return out
}

func nodeToJSON(n *gulmv1.Node) nodeJSON {
	out := nodeJSON{
		Name: n.GetName(), Address: n.GetAddress(), Server: n.GetServer(), State: tool.Key(tool.NodeState(n.GetState())),
		SinceMs: n.GetSinceMs(), Incarnation: n.GetIncarnation(), BootID: n.GetBootId(), LastBeatMs: n.GetLastBeatMs(),
		Locks: n.GetLocks(), Sessions: []sessionJSON{}, Fence: fenceToJSON(n.GetFence()),
		AwaitsOperator: n.GetAwaitsOperator(), Awaiting: n.GetAwaiting(), NoAgents: n.GetNoAgents(),
		Leases: leasesToJSON(n), CertificateEndsMs: n.GetCertificateEndsMs(),
	}
	for _, s := range n.GetSessions() {
		out.Sessions = append(out.Sessions, sessionJSON{
			Session: s.GetSession(), Process: s.GetProcess(), Locks: s.GetLocks(), Attached: s.GetAttached(),
			Important: !s.GetUnimportant(), Locked: s.GetLocked(), Container: s.GetContainer(), Server: s.GetServer(),
			LastBeatMs: s.GetLastBeatMs(), ExpiryMs: s.GetExpiryMs(), WatchdogMs: s.GetWatchdogMs(), Troubles: troublesToJSON(s),
			SinceMs: s.GetSinceMs(), Program: locks.ProgramToJSON(s), ForwardedBy: s.GetForwardedBy(),
		})
	}
	return out
}

func fenceToJSON(f *gulmv1.Fence) *fenceJSON {
	if f == nil {
		return nil
	}
	out := &fenceJSON{
		Node: f.GetNode(), Incarnation: f.GetIncarnation(), State: tool.FenceState(f.GetState()), Reason: f.GetReason(),
		WantedMs: f.GetWantedMs(), SettledMs: f.GetSettledMs(), Rounds: f.GetRounds(), By: f.GetBy(), Power: f.GetPower(),
		Operator: f.GetOperator(), Attempts: []attemptJSON{}, AcknowledgedBy: f.GetAcknowledgedBy(),
	}
	for _, a := range f.GetAttempts() {
		out.Attempts = append(out.Attempts, attemptJSON{
			a.GetMethod(), a.GetDevice(), a.GetAgent(), a.GetOutcome(), a.GetStartMs(), a.GetDurationMs(), a.GetOutput(), a.GetLate(),
		})
	}
	return out
}

func countersToJSON(counters map[string]uint64) map[string]uint64 {
	if counters == nil {
		return map[string]uint64{}
	}
	return counters
}
