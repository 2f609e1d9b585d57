package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// watchdogPoll is how often the node list is read while nodes withdraw or renew their watchdogs.
const watchdogPoll = 100 * time.Millisecond

// pausedJSON is the result of "fence pause" and "fence resume". The lists name nodes.
type pausedJSON struct {
	Paused bool `json:"paused"`
	// WillReset are reset by their watchdogs if they are cut off.
	WillReset []string `json:"will_reset"`
	// Withdrawn cannot be fenced by their watchdogs.
	Withdrawn []string `json:"withdrawn"`
	// SBD are reset by sbd if they lose its disks.
	SBD []string `json:"sbd"`
	// Unchanged: "fence resume" found no pause.
	Unchanged bool `json:"unchanged,omitempty"`
}

// willReset reports whether a node's watchdog may reset it in an outage.
func willReset(n *gulmv1.Node) bool {
	state := n.GetWatchdog()
	return state != gulmv1.WatchdogState_WATCHDOG_STATE_NONE && state != gulmv1.WatchdogState_WATCHDOG_STATE_WITHDRAWN
}

// hasWithdrawn reports whether a node has withdrawn its watchdog for a pause, and has not renewed it.
func hasWithdrawn(n *gulmv1.Node) bool {
	return n.GetWatchdog() == gulmv1.WatchdogState_WATCHDOG_STATE_WITHDRAWING || n.GetWatchdog() == gulmv1.WatchdogState_WATCHDOG_STATE_WITHDRAWN
}

func summarizePause(paused bool, nodes []*gulmv1.Node) pausedJSON {
	names := func(which func(*gulmv1.Node) bool) (all []string) {
		for _, n := range nodes {
			if which(n) {
				all = append(all, n.GetName())
			}
		}
		return all
	}
	return pausedJSON{Paused: paused, WillReset: names(willReset), Withdrawn: names(hasWithdrawn), SBD: names((*gulmv1.Node).GetUsesSbd)}
}

// awaitWatchdogs reads the master's node list until no logged-in node is pending or ctx ends, and returns the first and the last one.
func awaitWatchdogs(ctx context.Context, env *tool.Env, pending func(*gulmv1.Node) bool) (first, last []*gulmv1.Node, err error) {
	c, err := env.Cluster()
	if err != nil {
		return nil, nil, err
	}
	awaited := func(n *gulmv1.Node) bool { return n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN && pending(n) }
	var newest *gulmv1.NodesReply
	for {
		err := c.Master(ctx, tool.Call{Again: true, Do: func(ctx context.Context, conn *grpc.ClientConn) error {
			reply, err := gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{})
			if err == nil {
				newest = reply
			}
			return err
		}})
		if newest == nil {
			return nil, nil, err
		}
		if first == nil {
			first = newest.GetNodes()
		}
		if !slices.ContainsFunc(newest.GetNodes(), awaited) || !timing.Sleep(ctx, watchdogPoll) {
			return first, newest.GetNodes(), nil
		}
	}
}

// keepVanished restores the earlier entry of each node whose session has ended in silence since. The servers have forgotten its
// watchdog, which still runs.
func keepVanished(earlier, nodes []*gulmv1.Node) {
	for i, n := range nodes {
		vanished := n.GetWatchdog() == gulmv1.WatchdogState_WATCHDOG_STATE_NONE && n.GetDeparture() == gulmv1.Departure_DEPARTURE_FAILED
		j := slices.IndexFunc(earlier, func(e *gulmv1.Node) bool { return e.GetName() == n.GetName() && willReset(e) })
		if vanished && j >= 0 {
			nodes[i] = earlier[j]
		}
	}
}

// reportPause waits until the nodes have withdrawn their watchdogs, and names those that have not.
func reportPause(ctx context.Context, env *tool.Env) error {
	first, nodes, err := awaitWatchdogs(ctx, env, willReset)
	if err != nil {
		return fmt.Errorf("fencing is paused, but watchdogs may still reset their nodes; repeat the command: %w", err)
	}
	keepVanished(first, nodes)
	result := summarizePause(true, nodes)
	return cmp.Or(printPause(env, result), failFor(result.WillReset))
}

// failFor returns the exit status for nodes whose watchdogs have not followed, nil for none. The output has named them.
func failFor(nodes []string) error {
	if len(nodes) == 0 {
		return nil
	}
	return &tool.StatusError{Status: gulmerr.ExitCode(gulmerr.ErrWrongState), Err: errors.New("watchdogs have not followed"), Silent: true}
}

func printPause(env *tool.Env, result pausedJSON) error {
	if env.JSON {
		return env.PrintJSON(result)
	}
	spared := slices.DeleteFunc(result.Withdrawn, func(node string) bool { return slices.Contains(result.WillReset, node) })
	_, err := fmt.Fprint(env.Stdout, "automatic fencing is paused until gulm_tool fence resume\n",
		aboutNodes("these nodes have suspended their watchdogs and keep feeding them: %s\n", spared),
		aboutNodes("WARNING: these nodes will still reset if they are cut off: %s\n"+
			"To suspend its watchdog, a node must reach the master, and all lock servers must be running. "+
			"Repeat this command, or stop gulm_noded on these nodes before the work.\n", result.WillReset),
		aboutNodes("WARNING: sbd will still reset these nodes if they lose its disks: %s\n", result.SBD))
	return err
}

// reportResume waits until the nodes have renewed their watchdogs, and names those that have not.
func reportResume(ctx context.Context, env *tool.Env, unchanged bool) error {
	_, nodes, err := awaitWatchdogs(ctx, env, hasWithdrawn)
	if err != nil {
		return fmt.Errorf("fencing is resumed, but watchdogs may still be suspended; see gulm_tool status: %w", err)
	}
	result := summarizePause(false, nodes)
	result.Unchanged = unchanged
	return cmp.Or(printResume(env, result), failFor(result.Withdrawn))
}

func printResume(env *tool.Env, result pausedJSON) error {
	if env.JSON {
		return env.PrintJSON(result)
	}
	outcome := "automatic fencing is resumed\n"
	if result.Unchanged {
		outcome = "automatic fencing is not paused; nothing was changed\n"
	}
	_, err := fmt.Fprint(env.Stdout, outcome,
		aboutNodes("WARNING: these nodes have not resumed their watchdogs: %s\n"+
			"fence_watchdog cannot fence them; see gulm_tool status.\n", result.Withdrawn))
	return err
}

// aboutNodes formats a list of nodes, and returns "" for an empty one.
func aboutNodes(format string, nodes []string) string {
	if len(nodes) == 0 {
		return ""
	}
	return fmt.Sprintf(format, tool.Line(strings.Join(nodes, ", ")))
}
