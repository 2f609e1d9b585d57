package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// rehearsalTimeout bounds a rehearsal, unless --timeout is longer: each agent may
// take its own time limit.
const rehearsalTimeout = 5 * time.Minute

func fenceListCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Example: "  gulm_tool fence list",
		Short:   "List pending and latest fences, and faulty fence devices",
		Long: `Lists each pending fence with its round, latest attempt, age and what it is waiting for. Then lists
the latest fence of every other node, and the fence devices that have failed.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			nodes, err := fetchLedgers(cmd.Context(), env, "")
			if err != nil {
				return err
			}

			if env.JSON {
				return env.PrintJSON(ledgersJSON{wireList(nodes)})
			}
			return printLedgers(env.Stdout, nodes)
		},
	}
}

func fenceShowCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "show NODE",
		Example: "  gulm_tool fence show fs01",
		Short:   "Show the fencing history of a node",
		Long: `Shows the pending and past fences of NODE with the output of the fence agents, the latest responses
of its fence devices, and manual fences.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			nodes, err := fetchLedgers(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}

			if env.JSON {
				return env.PrintJSON(wireJSON(nodes[0]))
			}
			return printLedger(env.Stdout, nodes[0])
		},
	}
}

// fetchLedgers returns the ledger of one node from the master, or with "" of all nodes.
func fetchLedgers(ctx context.Context, env *tool.Env, node string) ([]*gulmv1.FenceLedger, error) {
	var nodes []*gulmv1.FenceLedger
	err := read(ctx, env, func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		reply, err := admin.Fences(ctx, &gulmv1.FencesRequest{Node: node})
		nodes = reply.GetNodes()
		return err
	})
	if err == nil && node != "" && len(nodes) != 1 {
		err = gulmerr.New(gulmerr.ErrUnknownNode, "the cluster has no node %q", node)
	}
	return nodes, err
}

func printLedgers(w io.Writer, nodes []*gulmv1.FenceLedger) error {
	rows := [][]string{{"NODE", "INCARNATION", "FENCE", "ROUND", "AGE", "LATEST ATTEMPT", "WAITS FOR"}}
	for _, n := range nodes {
		f := n.GetFence()
		if f == nil {
			continue
		}

		attempt := "-"
		age := tool.Stamp(f.GetSettledMs())
		if f.GetState() == gulmv1.FenceState_FENCE_STATE_WANTED {
			age = tool.Ago(n.GetAgeMs())
		}
		if k := len(f.GetAttempts()); k > 0 {
			attempt = tool.Attempt(f.GetAttempts()[k-1])
		}
		state := tool.FenceState(f.GetState())
		if n.GetAwaitsLease() {
			state = "none"
		}
		rows = append(rows, []string{
			tool.Line(n.GetNode()), strconv.FormatUint(f.GetIncarnation(), 10), state,
			strconv.FormatUint(uint64(f.GetRounds()), 10), age, attempt, tool.Line(n.GetWaitsFor()),
		})
	}

	if len(rows) == 1 {
		if _, err := fmt.Fprintln(w, "no fence is on record"); err != nil {
			return err
		}
	} else if err := tool.Table(w, "", rows, "INCARNATION", "ROUND"); err != nil {
		return err
	}

	for _, n := range nodes {
		for _, o := range n.GetOutlets() {
			if alarm := outletAlarm(o); alarm != "" {
				fmt.Fprintf(w, "alarm: node %s: outlet %s %s\n", tool.Line(n.GetNode()), outletName(o), alarm)
			}
		}
	}
	return nil
}

// outletAlarm returns what is wrong with an outlet, empty if nothing is.
func outletAlarm(o *gulmv1.FenceOutlet) string {
	switch {
	case o.GetWrong():
		return "reported off while the node was alive, so it is not used: correct fence.ccs or the cabling, then gulm_tool fence rehearse"
	case fence.Power(o.GetPower()) == fence.PowerNone:
		return "did not answer at " + tool.Stamp(o.GetStampMs()) + ": " + tool.Line(o.GetReason())
	}
	return ""
}

func outletName(o *gulmv1.FenceOutlet) string {
	if o.GetPlug() == "" {
		return tool.Line(o.GetDevice())
	}
	return tool.Line(o.GetDevice() + "/" + o.GetPlug())
}

func printLedger(w io.Writer, n *gulmv1.FenceLedger) error {
	fence := fenceWords(n.GetFence())
	if n.GetAwaitsLease() {
		fence = "none: " + tool.Line(n.GetFence().GetReason())
	}
	rows := [][]string{{"node:", tool.Line(n.GetNode())}, {"state:", tool.StateOf(n.GetState(), n.GetFence())}, {"fence:", fence}}
	if n.GetWaitsFor() != "" {
		rows = append(rows, []string{"waits for:", tool.Line(n.GetWaitsFor())})
	}
	if err := tool.Table(w, "", rows); err != nil {
		return err
	}

	tool.ShowAttempts(w, "  ", n.GetFence())
	for i := len(n.GetPast()) - 1; i >= 0; i-- {
		f := n.GetPast()[i]
		fmt.Fprintf(w, "\nbefore that: %s\n", fenceWords(f))
		tool.ShowAttempts(w, "  ", f)
	}

	for _, m := range n.GetManual() {
		how := "not fenced"
		if m.GetFenced() {
			how = "fenced by " + tool.Line(m.GetBy())
		}
		fmt.Fprintf(w, "\nmanually, by %s at %s (incarnation %d): %s\n", tool.Line(m.GetOperator()), tool.Stamp(m.GetStampMs()), m.GetIncarnation(), how)
		tool.ShowAttempts(w, "  ", &gulmv1.Fence{Attempts: m.GetAttempts()})
	}

	if len(n.GetOutlets()) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	rows = [][]string{{"OUTLET", "ANSWER", "AT", "TRUSTED", "ALARM"}}
	for _, o := range n.GetOutlets() {
		rows = append(rows, []string{outletName(o), tool.Line(o.GetPower()), tool.Stamp(o.GetStampMs()), yesNo(o.GetTrusted()), tool.Line(outletAlarm(o))})
	}
	return tool.Table(w, "", rows)
}

func rehearseCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "rehearse [NODE]",
		Example: "  gulm_tool fence rehearse fs01",
		Short:   "Test fence devices without fencing",
		Long: `Queries the power state of NODE, or of all configured nodes, from each of its fence devices. No power
is switched. It raises an alarm if an agent crashes, a device is unreachable or reports a running
node as off, the node's watchdog is not armed, its sbd does not respond, or the timeout of fence_sbd
is too short for msgwait, or if two nodes have the same outlet. Anything that only a real fence could
verify is listed as "not tested".

Each lock server queries the devices in turn. One that cannot reach a device is named, and is an alarm
if one server failure would then leave a node without a fence.

Exits with status 1 if there is an alarm, or if no device could be tested.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			answers, err := rehearse(cmd.Context(), env, strings.Join(args, ""))
			if err != nil {
				return fmt.Errorf("rehearse: %w", err)
			}
			if err := printRehearsal(env, answers); err != nil {
				return err
			}

			alarms, when := 0, ""
			for _, x := range answers {
				if x.GetAlarm() == "" {
					continue
				}
				alarms++
				if x.GetOutlet().GetPower() != noAnswer && slices.ContainsFunc(x.GetServers(), gotNoAnswer) {
					when = ", or after one server failure"
				}
			}
			if alarms > 0 {
				return fmt.Errorf("%s from %s: these nodes could not be fenced now%s", tool.Count(uint64(alarms), "alarm"), tool.Count(uint64(len(answers)), "outlet"), when)
			}
			if !slices.ContainsFunc(answers, func(x *gulmv1.FenceRehearsal) bool { return x.GetOutlet().GetPower() != notTested }) {
				return &tool.Advised{Err: errors.New("no fence device was tested"), Advice: "without a device that reports its status, only a real fence is a test; see gulm_tool help expire"}
			}
			return nil
		},
	}
}

// rehearse tests the fence devices of a node, or with "" of all nodes.
func rehearse(ctx context.Context, env *tool.Env, node string) (answers []*gulmv1.FenceRehearsal, err error) {
	c, err := env.Cluster()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, max(env.Timeout, rehearsalTimeout))
	defer cancel()
	err = c.Master(ctx, tool.Call{Again: true, Do: func(ctx context.Context, conn *grpc.ClientConn) error {
		reply, err := gulmv1.NewAdminServiceClient(conn).RehearseFence(ctx, &gulmv1.RehearseFenceRequest{Node: node})
		answers = reply.GetOutlets()
		return err
	}})
	return answers, err
}

func printRehearsal(env *tool.Env, answers []*gulmv1.FenceRehearsal) error {
	if env.JSON {
		return env.PrintJSON(rehearsalJSON{wireList(answers)})
	}
	if len(answers) == 0 {
		return nil
	}
	rows := [][]string{{"NODE", "METHOD", "OUTLET", "AGENT", "ANSWER", "NODE ALIVE", "TIME", "ALARM"}}
	for _, x := range answers {
		rows = append(rows, []string{
			tool.Line(x.GetNode()), tool.Line(x.GetMethod()), outletName(x.GetOutlet()), tool.Line(x.GetAgent()),
			tool.Line(x.GetOutlet().GetPower()), yesNo(x.GetLive()), tool.Ago(x.GetDurationMs()), tool.Line(x.GetAlarm()),
		})
	}
	if err := tool.Table(env.Stdout, "", rows); err != nil {
		return err
	}
	for _, x := range answers {
		if o := x.GetOutlet(); o.GetPower() == notTested {
			fmt.Fprintf(env.Stdout, "not tested: node %s: outlet %s: %s\n", tool.Line(x.GetNode()), outletName(o), tool.Line(o.GetReason()))
		}
		for _, s := range x.GetServers() {
			what := fmt.Sprintf("outlet %s of node %s: %s", outletName(x.GetOutlet()), tool.Line(x.GetNode()), tool.Line(s.GetReason()))
			switch s.GetPower() {
			case noAnswer:
				fmt.Fprintf(env.Stdout, "lock server %s cannot reach %s\n", tool.Line(s.GetServer()), what)
			case "unknown":
				fmt.Fprintf(env.Stdout, "lock server %s has not tested %s\n", tool.Line(s.GetServer()), what)
			}
		}
	}
	return nil
}

// noAnswer is the power of an outlet that has failed its test.
const noAnswer = "no answer"

// notTested is the power of an outlet that only a real fence can test.
const notTested = "not tested"

func gotNoAnswer(s *gulmv1.ServerRehearsal) bool { return s.GetPower() == noAnswer }
