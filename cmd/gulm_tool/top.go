package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/cmd/gulm_tool/internal/locks"
	"lock_gulmd/cmd/internal/duration"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

const (
	// topResources, topNodes and topEvents are how many lines each part has at most.
	topResources = 8
	topNodes     = 12
	topEvents    = 5
	// leastInterval keeps the view from being a load.
	leastInterval = 500 * time.Millisecond
)

func topCommand(env *tool.Env) *cobra.Command {
	interval := 2 * time.Second
	cmd := &cobra.Command{
		Use:     "top",
		Example: "  gulm_tool top --interval 5s",
		Short:   "Show a live view of the cluster",
		Long: `Refreshes until Ctrl-C: problems and their remedies, the most contended locks, the nodes with the
most locks (failed nodes first) and recent events. One reachable lock server is enough.

If the output is not a terminal, prints the view once. With --json, the output is that of "gulm_tool
status --json".`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if interval < leastInterval {
				return tool.Usage("--interval %v is too short: at least %v", interval, leastInterval)
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			if env.JSON {
				v, err := askServers(ctx, env, nil)
				if err != nil {
					return err
				}
				return env.PrintJSON(v.json())
			}
			return tool.Live(ctx, env.Stdout, interval, func(w io.Writer) error { return drawTop(ctx, env, w) })
		},
	}
	duration.Var(cmd.Flags(), &interval, "interval", interval, "refresh interval `D`")
	return cmd
}

// drawTop writes the present state.
func drawTop(ctx context.Context, env *tool.Env, w io.Writer) error {
	v, err := askServers(ctx, env, nil)
	if err != nil {
		return err
	}
	fmt.Fprintln(w, v.headline())
	v.printProblems(w)
	var servers []string
	for i := range v.Answers {
		servers = append(servers, tool.Line(v.Answers[i].Name)+" "+state(&v.Answers[i]))
	}
	fmt.Fprintf(w, "\nlock servers: %s\n", strings.Join(servers, ", "))
	if v.Best == nil {
		return nil
	}
	fmt.Fprintf(w, "%s, %s waiting\n\n", tool.Count(v.Best.GetLocks(), "lock"), tool.Count(v.Best.GetWaiters()+v.Best.GetRangeWaiters(), "request"))

	c, err := env.Cluster()
	if err != nil {
		return err
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	_ = c.Ask(ctx, v.bestServer(), func(ctx context.Context, conn *grpc.ClientConn) error { // a node's certificate may not see locks
		list, err := locks.Receive(ctx, conn, &gulmv1.LocksRequest{Contended: true, Limit: locks.DefaultLimit})
		if rows := waitRows(list); err == nil && len(rows) > 1 {
			err = tool.Table(w, "", rows)
			fmt.Fprintln(w)
		}
		return err
	})
	if err := tool.Table(w, "", busyNodes(v.Best.GetNodes())); err != nil {
		return err
	}

	fmt.Fprintln(w)
	var events []*gulmv1.ClusterEvent
	_ = c.Ask(ctx, v.bestServer(), func(ctx context.Context, conn *grpc.ClientConn) error {
		return receiveEvents(ctx, conn, &gulmv1.EventsRequest{}, func(more []*gulmv1.ClusterEvent) error {
			events = append(events, more...)
			return nil
		})
	})
	for _, e := range slices.Backward(events[max(0, len(events)-topEvents):]) {
		printEvent(w, e)
	}
	return nil
}

// waitRows has the resources for which most requests wait.
func waitRows(list *locks.List) [][]string {
	rows := [][]string{{"WAITING", "LONGEST", "LOCK", "HELD BY"}}
	if list == nil {
		return rows
	}
	count := func(r *gulmv1.Resource) (waiting int, longest int64) {
		for _, l := range r.GetLocks() {
			if l.GetQueue() != gulmv1.Queue_QUEUE_GRANTED {
				waiting, longest = waiting+1, max(longest, l.GetAgeMs())
			}
		}
		return waiting, longest
	}
	slices.SortStableFunc(list.Resources, func(a, b *gulmv1.Resource) int {
		first, _ := count(a)
		second, _ := count(b)
		return cmp.Compare(second, first)
	})
	for _, r := range list.Resources[:min(len(list.Resources), topResources)] {
		var holders []string
		for _, l := range r.GetLocks() {
			if l.GetQueue() == gulmv1.Queue_QUEUE_GRANTED && len(holders) < 3 {
				holders = append(holders, tool.Line(l.GetNode())+" ("+tool.Mode(l.GetGranted())+")")
			}
		}
		waiting, longest := count(r)
		rows = append(rows, []string{strconv.Itoa(waiting), tool.Ago(longest), locks.ResourceName(r), strings.Join(holders, ", ")})
	}
	return rows
}

// busyNodes has the nodes that failed, then those with the most locks.
func busyNodes(nodes []*gulmv1.Node) [][]string {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n *gulmv1.Node) bool { return n.GetServer() && n.GetLocks() == 0 && !failed(n) })
	slices.SortStableFunc(nodes, func(a, b *gulmv1.Node) int {
		switch {
		case failed(a) && !failed(b):
			return -1
		case failed(b) && !failed(a):
			return 1
		}
		return cmp.Or(cmp.Compare(b.GetLocks(), a.GetLocks()), cmp.Compare(a.GetName(), b.GetName()))
	})
	rows := [][]string{{"NODE", "STATE", "LOCKS", "LAST BEAT", "SINCE"}}
	for _, n := range nodes[:min(len(nodes), topNodes)] {
		rows = append(rows, []string{
			tool.Line(n.GetName()), tool.StateOf(n.GetState(), n.GetFence()), strconv.FormatUint(n.GetLocks(), 10),
			tool.Ago(n.GetLastBeatMs()), tool.Stamp(n.GetSinceMs()),
		})
	}
	return rows
}

func failed(n *gulmv1.Node) bool { return n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED }

// bestServer returns the lock server whose answer is the newest.
func (v *view) bestServer() tool.Server {
	i := slices.IndexFunc(v.Answers, func(a diagnosis.Answer) bool { return a.Status == v.Best })
	return tool.Server{Name: v.Answers[i].Name, Address: v.Answers[i].Address}
}
