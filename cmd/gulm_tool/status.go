package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
)

func statusCommand(env *tool.Env) *cobra.Command {
	check := false
	cmd := &cobra.Command{
		Use:     "status [HOST]",
		Example: "  gulm_tool status --json",
		Short:   "Show cluster health, lock servers, nodes and pending fences",
		Long: `Queries all lock servers and shows each problem with its remedy, then the servers, the nodes and
pending fences. File systems, mirrors and volume groups that use the kernel DLM are listed
with their members and journals. With HOST, queries
that server and the servers that it knows.

With --json, prints one object with the keys
  cluster state problems notices quorate master view quorum disagreements servers nodes
  pending_fences waiting_for breaker faulty_fences ending_certificates kernel_lockspaces counters
  locks unused_locks waiters resources lockspaces sessions ranges range_waiters range_files
  waits in_doubt dirty_journals cluster_lease_ms killed_job_nodes failed_jobs
Durations (..._ms) are in milliseconds; timestamps (since_ms, wanted_ms, settled_ms, start_ms) are
milliseconds since the Unix epoch. "view" is the server that supplied everything except "servers".

Exit status:
  0  there is a master and all lock servers are present; with --check: there is no problem
  1  a standby has a master that is unreachable from this host; with --check: any problem not in 3 or 6
  2  usage or configuration error
  3  there is no master, or it is granting no locks
  6  there is a master, but a lock server is missing, slow or cut off, or disagrees with the others`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := askServers(cmd.Context(), env, args)
			if err != nil {
				return err
			}
			if env.JSON {
				err = env.PrintJSON(v.json())
			} else {
				err = v.print(env.Stdout)
			}
			if err != nil {
				return err
			}
			if err = v.shortage(); err == nil && check {
				err = v.anyProblem()
			}
			if err == nil || env.JSON {
				return err
			}
			return &tool.StatusError{Status: gulmerr.ExitCode(err), Err: err, Silent: true} // the text has it already
		},
	}
	cmd.Flags().BoolVar(&check, "check", false, "for monitoring: exit with a non-zero status if there is any problem")
	return cmd
}

// anyProblem returns the worst problem as an error, nil if all is well.
func (v *view) anyProblem() error {
	worst := v.problems[0]
	if worst.Level == diagnosis.Well {
		return nil
	}
	return &tool.Advised{Err: errors.New(tool.Line(worst.What)), Advice: tool.Line(worst.Remedy)}
}

// waitingFor returns everything that the cluster waits for, a master and lock servers included.
func (v *view) waitingFor() []string {
	var out []string
	if v.Serving == nil {
		out = append(out, v.waitForMaster())
	}
	out = append(out, v.waitForServers()...)
	out = append(out, v.Refusals()...)
	for _, w := range v.Waits() {
		if !slices.Contains(out, w.GetText()) {
			out = append(out, w.GetText())
		}
	}
	return out
}

// waitForMaster says why no master serves: too few servers answer, or what those are that do.
func (v *view) waitForMaster() string {
	if master := v.UnreachedMaster(); master != "" {
		return "an answer of master " + master
	}
	var states []string
	for i := range v.Answers {
		if a := &v.Answers[i]; a.Err == nil {
			states = append(states, a.Name+" is "+state(a))
		}
	}
	text := fmt.Sprintf("a master: %d of %d lock servers answer", len(states), len(v.Answers))
	switch quorum := int(v.Best.GetQuorum()); {
	case len(states) < quorum:
		return text + fmt.Sprintf(", %d are required", quorum)
	case len(states) > 0:
		text += ", but none is master: " + strings.Join(states, ", ")
	}
	return text
}

// print prints the status as tables.
func (v *view) print(w io.Writer) error {
	fmt.Fprintf(w, "%s\n", v.headline())
	v.printProblems(w)

	fmt.Fprintln(w)
	if err := tool.Table(w, "", v.serverRows(), v.spareServerColumns()...); err != nil {
		return err
	}
	if v.Best == nil {
		return nil
	}

	if v.Serving == nil {
		fmt.Fprintf(w, "\nThe following is the view of %s; it may be out of date.\n", v.Best.GetServer())
	}
	fmt.Fprintln(w)
	if err := tool.Table(w, "", nodeRows(slices.DeleteFunc(slices.Clone(v.Best.GetNodes()), neverNode)), spareNode...); err != nil {
		return err
	}
	if rows := kernelRows(v.Best.GetKernelLockspaces()); len(rows) > 1 {
		fmt.Fprintln(w)
		if err := tool.Table(w, "", rows); err != nil {
			return err
		}
	}
	unused := ""
	if n := v.Best.GetUnusedLocks(); n > 0 {
		unused = fmt.Sprintf(" (%d unused)", n)
	}
	_, err := fmt.Fprintf(w, "\n%s%s, %s, %s, %s, %s\n",
		tool.Count(v.Best.GetLocks(), "lock"), unused, tool.Count(v.Best.GetWaiters()+v.Best.GetRangeWaiters(), "waiting request"),
		tool.Count(v.Best.GetResources(), "resource"), tool.Count(v.Best.GetLockspaces(), "lockspace"), tool.Count(v.Best.GetSessions(), "session"))
	v.printFences(w)
	return err
}

// headline names the cluster and its master.
func (v *view) headline() string {
	switch {
	case v.Best == nil:
		return "cluster: unknown"
	case v.UnreachedMaster() != "":
		return "cluster " + tool.Line(v.Best.GetCluster()) + ": state unknown"
	case v.Serving == nil:
		return "cluster " + tool.Line(v.Best.GetCluster()) + ": no master"
	}
	return fmt.Sprintf("cluster %s: master %s, term %d", tool.Line(v.Serving.GetCluster()), v.Serving.GetServer(), v.Serving.GetTerm())
}

// marks stand before problems, by level.
var marks = [...]string{diagnosis.Well: "", diagnosis.Handled: ".. ", diagnosis.Warning: "!  ", diagnosis.Stopped: "!! "}

var levelColours = [...]tool.Colour{diagnosis.Well: tool.Green, diagnosis.Handled: tool.Yellow, diagnosis.Warning: tool.Yellow, diagnosis.Stopped: tool.Red}

// printProblems says how the cluster is and what to do, in the same words as the console.
func (v *view) printProblems(w io.Writer) {
	for _, p := range v.problems {
		if p.Kind == diagnosis.KindServerNotReady && p.Remedy == "" {
			fmt.Fprintf(w, "%s%s\n", marks[p.Level], tool.Line(p.Effect)) // another problem has named the server and the cause
			continue
		}
		fmt.Fprintf(w, "%s%s\n", marks[p.Level], tool.Paint(w, levelColours[p.Level], tool.Line(p.Title)))
		if p.Effect != "" {
			fmt.Fprintf(w, "   %s\n", tool.Line(p.Effect))
		}
		for _, s := range p.Steps {
			fmt.Fprintf(w, "   %s:\n", tool.Line(s.Text))
			for _, r := range s.Reports {
				fmt.Fprintf(w, "     %s says: %s\n", tool.Line(r.Name), tool.Line(r.Text))
			}
			fmt.Fprintf(tool.Verbatim(w), "     %s\n", tool.Line(s.Command)) // to be pasted
		}
	}
	for _, n := range v.Notices() {
		fmt.Fprintf(w, "-  %s\n", tool.Line(n.Text))
	}
}

// spareServer and spareNode are the columns that a narrow terminal does not have, the least important first.
var (
	spareServer = []string{"TERM", "COMMIT", "QUORUM", "APPLIED", "RTT", "SYNC", "UPTIME", certificateColumn, "VERSION"}
	spareNode   = []string{"INCARNATION", "SESSIONS", "LAST BEAT", certificateColumn, "SINCE"}
)

func (v *view) serverRows() [][]string {
	rows := [][]string{{"SERVER", "ADDRESS", "ROLE", "TERM", "QUORUM", "COMMIT", "APPLIED", "UPTIME", "VERSION", "NOTE"}}
	var ends []int64
	for _, a := range v.Answers {
		ends = append(ends, a.Status.GetCertificateEndsMs())
		note := ""
		if v.Reported(a.Name).GetLoggedOut() {
			note = "logged out"
		}
		if a.Err != nil {
			note = strings.TrimPrefix(note+"; "+whyNot(a.Err), "; ")
			rows = append(rows, []string{tool.Line(a.Name), a.Address, "-", "-", "-", "-", "-", "-", "-", note})
			continue
		}

		s := a.Status
		if slices.ContainsFunc(v.Missing(), func(m *diagnosis.Answer) bool { return m.Name == a.Name }) && note == "" && v.whyMissing(&a) != state(&a) {
			note = tool.Line(v.whyMissing(&a))
		}
		if a.Through != "" {
			note = strings.TrimPrefix(note+"; through "+tool.Line(a.Through), "; ")
		}
		if keys := s.GetDifferingFiles(); len(keys) > 0 {
			note = strings.TrimPrefix(note+"; "+differingFiles(keys), "; ")
		}
		rows = append(rows, []string{
			tool.Line(a.Name), a.Address, tool.Role(s.GetRole()), strconv.FormatUint(s.GetTerm(), 10), yesNo(s.GetQuorate()),
			strconv.FormatUint(s.GetCommitIndex(), 10), strconv.FormatUint(s.GetAppliedIndex(), 10), tool.Ago(s.GetUptimeMs()),
			tool.Line(s.GetVersion()), note,
		})
	}
	return v.withLatencies(withCertificates(rows, ends))
}

// spareServerColumns drops the latencies of a single server first, since they matter for a failover.
func (v *view) spareServerColumns() []string {
	if len(v.Answers) == 1 {
		return append([]string{"RTT", "SYNC"}, spareServer...)
	}
	return spareServer
}

// withLatencies adds two columns before the notes of the servers, unless none of them reports a latency.
func (v *view) withLatencies(rows [][]string) [][]string {
	cells, known := [][]string{{"SYNC", "RTT"}}, false
	for i := range v.Answers {
		disk, network := v.Latency(&v.Answers[i])
		known = known || disk+network > 0
		cells = append(cells, []string{diagnosis.LatencyText(disk), diagnosis.LatencyText(network)})
	}
	if !known {
		return rows
	}
	for i, row := range rows {
		rows[i] = slices.Insert(row, len(row)-1, cells[i]...)
	}
	return rows
}

// differingFiles says in which settings the configuration files of a server differ from the cluster's
// configuration.
func differingFiles(keys []string) string {
	text := "files differ in " + tool.Line(keys[0])
	if len(keys) > 1 {
		text += fmt.Sprintf(" and %d more", len(keys)-1)
	}
	return text
}

// shownAttempts is how many attempts to fence a node the status shows; "fence show" has all.
const shownAttempts = 3

// agentFences returns the pending fences without those of nodes that only wait for a lease or the operator.
func agentFences(s *gulmv1.StatusReply) []*gulmv1.Fence {
	return slices.DeleteFunc(slices.Clone(s.GetPendingFences()), func(f *gulmv1.Fence) bool {
		return slices.ContainsFunc(s.GetNodes(), func(n *gulmv1.Node) bool { return n.GetNoAgents() && n.GetName() == f.GetNode() })
	})
}

func (v *view) printFences(w io.Writer) {
	fences := agentFences(v.Best)
	if len(fences) == 0 {
		return
	}
	fmt.Fprint(w, "\npending fences:\n")
	for _, f := range fences {
		fmt.Fprintf(w, "  %s (incarnation %d) since %s, round %d: %s\n",
			tool.Line(f.GetNode()), f.GetIncarnation(), tool.Stamp(f.GetWantedMs()), f.GetRounds(), tool.Line(f.GetReason()))
		for _, a := range f.GetAttempts()[max(0, len(f.GetAttempts())-shownAttempts):] {
			fmt.Fprintf(w, "    %s  %s (%s)\n", tool.Stamp(a.GetStartMs()), tool.Attempt(a), tool.Ago(a.GetDurationMs()))
		}
	}
}

// nodeRows returns the table of nodes, sorted by name.
func nodeRows(nodes []*gulmv1.Node) [][]string {
	rows := [][]string{{"NODE", "STATE", "INCARNATION", "SESSIONS", "LOCKS", "LAST BEAT", "SINCE", "NOTE"}}
	nodes = slices.Clone(nodes)
	slices.SortStableFunc(nodes, func(a, b *gulmv1.Node) int { return strings.Compare(a.GetName(), b.GetName()) })
	var ends []int64
	for _, n := range nodes {
		ends = append(ends, n.GetCertificateEndsMs())
		var notes []string
		if n.GetServer() {
			notes = append(notes, "lock server")
		}
		for _, note := range diagnosis.NodeNotes(n) {
			notes = append(notes, tool.Line(note))
		}
		notes = append(notes, serviceNotes(n)...)
		for _, s := range n.GetSessions() {
			notes = append(notes, troubleWords(s)...)
		}
		if standbys := forwardedBy(n); len(standbys) > 0 {
			notes = append(notes, "reaches the master only through "+tool.Line(strings.Join(standbys, ", ")))
		}
		if n.GetNoAgents() {
			notes = append(notes, tool.WithoutAgents(n))
		} else if f := n.GetFence(); f.GetState() == gulmv1.FenceState_FENCE_STATE_WANTED {
			notes = append(notes, fmt.Sprintf("fence pending, round %d", f.GetRounds()))
		}

		rows = append(rows, []string{
			tool.Line(n.GetName()), stateOfNode(n), strconv.FormatUint(n.GetIncarnation(), 10),
			strconv.Itoa(len(n.GetSessions())), tool.LockCount(n), tool.Ago(n.GetLastBeatMs()),
			tool.Stamp(n.GetSinceMs()), strings.Join(notes, "; "),
		})
	}
	return withCertificates(rows, ends)
}

// forwardedBy returns the standbys that forward streams of a node to the master.
func forwardedBy(n *gulmv1.Node) (standbys []string) {
	for _, s := range n.GetSessions() {
		if server := s.GetForwardedBy(); server != "" && !slices.Contains(standbys, server) {
			standbys = append(standbys, server)
		}
	}
	return standbys
}

// serviceNotes counts the locked sessions of a node, which prevent a shutdown of the cluster.
func serviceNotes(n *gulmv1.Node) []string {
	var locked uint64
	for _, s := range n.GetSessions() {
		if s.GetLocked() {
			locked++
		}
	}
	if locked == 0 {
		return nil
	}
	return []string{tool.Count(locked, "locked session")}
}

// neverNode reports whether a machine is a dedicated lock server about which the table of nodes would say only "logged out".
func neverNode(n *gulmv1.Node) bool {
	return n.GetServer() && n.GetIncarnation() == 0 && n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_OUT && !diagnosis.IsAbsent(n)
}
