package main

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/gulm_tool/internal/locks"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func nodeinfoCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "nodeinfo NODE",
		Example: "  gulm_tool nodeinfo fs01",
		Short:   "Show one node in detail",
		Long: `Shows a node's sessions with their expiry times, watchdogs and failing probes, its pending or latest
fence with the output of the fence agents, and what is blocked on the node.

If there is no master, shows the view of another lock server and exits with status 3. With --json,
prints the node as one object.`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			host, args, err := cutHost(env, args)
			if err != nil {
				return err
			}
			v, err := askServers(cmd.Context(), env, host)
			if err != nil {
				return err
			}
			if v.Best == nil {
				return v.problem()
			}

			i := slices.IndexFunc(v.Best.GetNodes(), func(n *gulmv1.Node) bool { return n.GetName() == args[0] })
			if i < 0 {
				return tool.UnknownNode(v.Best.GetNodes(), args[0])
			}

			if v.Serving == nil {
				env.WarnNoMaster(v.Best)
			}
			if env.JSON {
				err = env.PrintJSON(wireJSON(v.Best.GetNodes()[i]))
			} else {
				err = printNode(env.Stdout, v.Best.GetNodes()[i], waitsFor(v, args[0]))
			}
			if err != nil {
				return err
			}
			return v.problem()
		},
	}
}

func printNode(w io.Writer, n *gulmv1.Node, waiting []string) error {
	fence := fenceWords(n.GetFence())
	if n.GetNoAgents() {
		fence = fmt.Sprintf("none; it %s: %s", tool.WithoutAgents(n), tool.Line(n.GetFence().GetReason()))
	}
	rows := [][]string{
		{"node:", tool.Line(n.GetName())},
		{"address:", tool.Line(n.GetAddress())},
		{"lock server:", yesNo(n.GetServer())},
		{"state:", stateOfNode(n)},
		{"since:", tool.Stamp(n.GetSinceMs())},
		{"incarnation:", strconv.FormatUint(n.GetIncarnation(), 10)},
		{"boot id:", tool.Line(n.GetBootId())},
		{"last beat:", tool.Ago(n.GetLastBeatMs())},
		{"locks:", tool.LockCount(n)},
		{"fence:", fence},
	}
	if hasWithdrawn(n) {
		rows = append(rows, []string{"watchdog:", "suspended for a pause of fencing"})
	}
	if n.GetAwaitsOperator() {
		rows = append(rows, []string{"operator:", tool.AwaitsOperator(n)})
	}
	if err := tool.Fields(w, "", rows); err != nil {
		return err
	}

	tool.ShowAttempts(w, "  ", n.GetFence())
	for _, text := range waiting {
		fmt.Fprintf(w, "pending:      %s\n", tool.Line(text))
	}

	if len(n.GetSessions()) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	rows = [][]string{{"SESSION", "LOCKS", "ATTACHED", "SERVICE", "SINCE", "LAST BEAT", "EXPIRY", "WATCHDOG", "PROCESS"}}
	for _, s := range n.GetSessions() {
		beat, expiry, watchdog := tool.Ago(s.GetLastBeatMs()), tool.Ago(s.GetExpiryMs()), watchdogWords(s)
		if s.GetProgram() != nil {
			beat, expiry, watchdog = "-", "-", "-" // those of the node daemon count
		}
		rows = append(rows, []string{
			strconv.FormatUint(s.GetSession(), 10), strconv.FormatUint(s.GetLocks(), 10), yesNo(s.GetAttached()), service(s),
			tool.Stamp(s.GetSinceMs()), beat, expiry, watchdog, locks.ProgramWords(s),
		})
	}
	if err := tool.Table(w, "", rows, "SINCE", "WATCHDOG", "EXPIRY"); err != nil {
		return err
	}

	for _, s := range n.GetSessions() {
		for _, text := range troubleWords(s) {
			fmt.Fprintf(w, "session %d: %s\n", s.GetSession(), text)
		}
	}
	return nil
}

// watchdogWords returns the silence after which the watchdog has reset the machine.
func watchdogWords(s *gulmv1.Session) string {
	if s.GetWatchdogMs() == 0 {
		return "none"
	}
	return "after " + tool.Ago(s.GetExpiryMs()+s.GetWatchdogMs())
}

// waitsFor returns what the cluster waits for because of a node: the texts that name it.
func waitsFor(v *view, node string) []string {
	var out []string
	for _, text := range v.waitingFor() {
		if slices.Contains(strings.FieldsFunc(text, notInName), node) {
			out = append(out, text)
		}
	}
	return out
}

// notInName reports whether a character ends the name of a node.
func notInName(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '-' && r != '_' && r != '.'
}

// fenceWords describes the pending or latest fence in one line.
func fenceWords(f *gulmv1.Fence) string {
	switch f.GetState() {
	case gulmv1.FenceState_FENCE_STATE_NONE:
		return "never"
	case gulmv1.FenceState_FENCE_STATE_WANTED:
		return fmt.Sprintf("pending since %s, round %d: %s", tool.Stamp(f.GetWantedMs()), f.GetRounds(), tool.Line(f.GetReason()))
	}
	text := fmt.Sprintf("%s by %s at %s (incarnation %d: %s)",
		tool.FenceState(f.GetState()), tool.Line(f.GetBy()), tool.Stamp(f.GetSettledMs()), f.GetIncarnation(), tool.Line(f.GetReason()))
	if f.GetAcknowledgedBy() != "" {
		text += ", acknowledged by " + tool.Line(f.GetAcknowledgedBy())
	}
	return text
}

// service returns the properties of a session.
func service(s *gulmv1.Session) string {
	words := []string{"important"}
	if s.GetUnimportant() {
		words[0] = "unimportant"
	}
	if p := s.GetProgram(); p != nil {
		words[0] = "application"
		if p.GetOnEnd() != gulmv1.ProgramEnd_PROGRAM_END_RELEASE {
			words = append(words, locks.OnEnd(p))
		}
	}
	if s.GetLocked() {
		words = append(words, "locked")
	}
	if s.GetContainer() {
		words = append(words, "container")
	}
	if s.GetServer() {
		words = append(words, "server")
	}
	return strings.Join(words, ",")
}
