package diagnosis

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/proto/goldentest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

const (
	problemsPage  = "../../deploy/docs/problems.md"
	updateCommand = "go test ./server/diagnosis -run Manual -update"
	// generatedMark ends the introduction of the page, which is edited there.
	generatedMark = "<!-- The rest of this page is written by: " + updateCommand + " -->\n"
)

// topics are the sections of the page. Each has the kinds that one part of the manual explains.
var topics = []struct{ heading, link, kinds string }{
	{"No master", "troubleshooting.md#gulmnomaster", "no_answer no_quorum quorum election election_delayed takeover master_unreached"},
	{"Power failures", "disaster-recovery.md#recover-from-a-power-failure", "log_loss ahead_of_log not_returned login_may_be_lost"},
	{"Failed nodes", "troubleshooting.md#recover-from-a-failed-fence", "fence_pending fence_failed fence_manual fence_needs_server awaits_operator"},
	{"A fence without effect", "troubleshooting.md#gulmfencelied", "fence_ineffective"},
	{"Absent nodes", "fence-agents.md#silent-nodes", "heartbeats_missing lease awaits_boot locks_left node_absent node_daemon_missing"},
	{"Machines that are off", "fence-agents.md#power-on-after-a-fence", "power_on_pending power_on_failed power_on_unsettled power_feed_off machine_off server_off"},
	{"Delayed logins", "nodes.md#rejoin-after-a-failure", "login_delayed name_conflict node_restart"},
	{"Paused fencing", "fencing.md#pause-and-resume-fencing", "fencing_paused fencing_paused_by_operator fence_paused fence_at_resume watchdog_armed watchdog_withdrawn"},
	{"Fence devices", "fencing.md#test-fencing", "fence_device fence_not_redundant fence_no_reboot shared_outlet fence_pretends node_watchdog"},
	{"Virtual machines", "fencing.md#virtual-machines", "fence_no_proof"},
	{"Pinned watchdogs", "nodes.md#pinned-watchdogs", "watchdog_pinned"},
	{"Missing lock servers", "troubleshooting.md#gulmnospareserver", "server_down server_stopped server_not_ready server_catching_up server_unknown"},
	{"Changes of lock servers", "servers.md", "server_change server_address"},
	{"Changed addresses", "servers.md#change-addresses", "server_moved no_quorum_moved node_moved"},
	{
		"Data directories", "troubleshooting.md#data-directory-errors",
		"no_cluster empty_data_directory no_quorum_refused servers_refused servers_contradict states_differ log_size",
	},
	{"Full disks", "servers.md#full-disk", "disk_nearly_full disk_full no_quorum_disk_full"},
	{"Latency", "monitoring.md#slow-lock-servers", "commit_stalled disk_slow network_slow server_lagging node_slow node_stalls"},
	{"Network faults", "networking.md", "client_port_unreachable node_connections node_cannot_connect network_path_down member_silent members_unreachable members_partitioned"},
	{"The DLM port", "networking.md#protect-the-dlm-port", "node_dlm_filter"},
	{"Certificates", "certificates.md", "certificate revocations_differ"},
	{"Faulty settings", "nodes.md#restart-with-faulty-files", "server_settings node_settings"},
	{"Failing services", "jobs.md#find-out-what-has-run", "service_failing"},
	{"Stopped and remaining processes", "jobs.md#end-a-job", "holder_stopped holder_leftover"},
	{"Services", "jobs.md#run-a-service-on-one-host", "node_unit"},
	{"Drained nodes", "maintenance.md#drain-a-node", "all_drained"},
	{"Journals", "troubleshooting.md#gulmjournalnotreplayed", "journal_replay journal_not_replayed journal only_spectators"},
	{"Added journals", "filesystems.md#add-a-journal", "journal_unknown node_cannot_replay"},
	{"Mirrors", "volumes.md#nodes-that-use-different-legs", "legs_differ"},
	{"File systems", "troubleshooting.md#other-symptoms", "mount membership_change node_lockspace node_recovery node_dlm node_fcntl"},
	{"Withdrawn file systems", "filesystems.md#recover-from-a-withdrawal", "node_withdrawn"},
	{"Shared storage", "troubleshooting.md#gulmstoragefailing", "node_storage storage_outage node_storage_unknown"},
	{
		"Limits", "configuration.md#limits",
		"max_locks max_resources max_lockspaces max_sessions share_of_limit lock_reserve node_limit queue_limit connection_limit",
	},
	{"Dropped log lines", "metrics.md#blocked-logs", "log_dropped node_log_dropped"},
	{"Other problems", "troubleshooting.md#other-symptoms", "probe node_run_directory node_socket node_descriptors node_user_limit node_other unknown"},
}

// placeholders makes the texts of a rule read like the output for one machine.
var placeholders = strings.NewReplacer(
	"{servers} down", servers([]string{"SERVER"})+" down",
	"{servers} stopped", servers([]string{"SERVER"})+" stopped",
	"{servers} not ready", servers([]string{"SERVER"})+" not ready",
	"{servers}", "SERVERS", "{server}", "SERVER", "{start}", "MACHINE", "{nodes}", "NODES", "{node}", "NODE", "{by}", "OTHER-NODE",
	"{lockspace}", "LOCKSPACE", "{age}", "TIME", "{operator}", "OPERATOR", "{probe}", "PROBE", "{devices}", "DEVICES",
	"{address}", "ADDRESS", "{remedy}", "REMEDY", "{verb}", "start", "{them}", "it",
)

// TestManual_HasEveryProblem compares the page of problems with the rules.
func TestManual_HasEveryProblem(t *testing.T) {
	page, err := os.ReadFile(problemsPage)
	if err != nil {
		t.Fatal(err)
	}
	introduction, _, _ := strings.Cut(string(page), generatedMark)
	want := introduction + generatedMark + describeProblems(t) + describeNotices(t)
	if !t.Failed() {
		goldentest.Check(t, problemsPage, want)
	}
}

func describeProblems(t *testing.T) string {
	t.Helper()
	missing := slices.DeleteFunc(Kinds(), func(kind Kind) bool { return kind.Level() == Well })
	var b strings.Builder
	for _, topic := range topics {
		fmt.Fprintf(&b, "\n## [%s](%s)\n\n", topic.heading, topic.link)
		for name := range strings.FieldsSeq(topic.kinds) {
			i := slices.Index(missing, Kind(name))
			if i < 0 {
				t.Fatalf("%s is no problem, or has two topics", name)
			}
			missing = slices.Delete(missing, i, i+1)
			b.WriteString(entry(name, (&finding{kind: Kind(name)}).rule().what))
		}
	}
	if len(missing) > 0 {
		t.Errorf("add these kinds to a topic: %v", missing)
	}

	text := placeholders.Replace(b.String())
	for line := range strings.Lines(text) {
		if strings.Contains(line, "{") {
			t.Errorf("unknown placeholder in: %s", line)
		}
	}
	return text
}

// entry makes a kind the target of the links in alerts, such as problems.md#no_quorum.
func entry(kind, message string) string {
	return fmt.Sprintf("* <a id=%q></a>`%s`: %s\n", kind, kind, message)
}

// describeNotices shows those of a cluster that has one of each kind.
func describeNotices(t *testing.T) string {
	t.Helper()
	device := func(state string) *gulmv1.DeviceAccess {
		return &gulmv1.DeviceAccess{Device: "DEVICE", State: state, Nodes: []string{"NODES"}, Reason: "REASON"}
	}
	status := &gulmv1.StatusReply{
		Nodes: []*gulmv1.Node{
			{Name: "NODES", Address: "192.0.2.1", State: gulmv1.NodeState_NODE_STATE_LOGGED_OUT, Incarnation: 1, OldGfs2: true, Drained: true},
			{Name: "NODES", Address: "192.0.2.1", State: gulmv1.NodeState_NODE_STATE_LOGGED_OUT},
			{Name: "NODES", State: gulmv1.NodeState_NODE_STATE_LOGGED_IN, ConnectionsUntested: true, DaemonDeparture: gulmv1.Departure_DEPARTURE_LOGGED_OUT},
		},
		Servers: []*gulmv1.ServerStatus{
			{Name: "SERVER", Reachable: true, FenceDevices: []*gulmv1.DeviceAccess{device(DeviceUnreachable), device(DeviceUnknown)}},
		},
		KernelLockspaces:      []*gulmv1.LockspaceInfo{{UsedFor: "MD md0", LegsUnknown: []string{"NODES"}}},
		FailedJobs:            []string{"JOBS"},
		KilledJobNodes:        []string{"NODES"},
		ConfigurationWarnings: []string{"TEXT"},
	}
	notices := (&Cluster{Answers: []Answer{{Name: "SERVER", Status: status}}, Best: status, Serving: status}).Notices()

	var b strings.Builder
	b.WriteString("\n## Notices\n\n")
	for _, kind := range NoticeKinds() {
		i := slices.IndexFunc(notices, func(n Notice) bool { return n.Kind == kind })
		if i < 0 {
			t.Fatalf("the example has no notice %s", kind)
		}
		b.WriteString(entry(kind, notices[i].Text))
	}
	return b.String()
}
