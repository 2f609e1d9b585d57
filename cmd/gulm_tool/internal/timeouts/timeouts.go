// Package timeouts implements "gulm_tool timeouts", which computes how long a node failure blocks a lock.
package timeouts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server"
)

// Command builds "gulm_tool timeouts".
func Command(env *tool.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "timeouts",
		Example: "  gulm_tool timeouts explain",
		Short:   "Explain failover timing",
		Long:    `Explains how long a failed node's locks stay unavailable to other nodes.`,
	}
	return tool.Group(cmd, env, []func(*tool.Env) *cobra.Command{explainCommand})
}

func explainCommand(env *tool.Env) *cobra.Command {
	offline := false
	cmd := &cobra.Command{
		Use:     "explain [NODE]",
		Example: "  gulm_tool timeouts explain fs01 --offline",
		Short:   "Break down the time from a node failure to the release of its locks",
		Long: `Breaks down the time from a node failure (crash, power loss or network partition) until its locks
are granted to other nodes. Each phase shows the best and worst case under the master's settings,
the typical case from recent measurements, and the settings that affect it. Nodes with identical
times share a table.

The second line states the longest stall of a machine, and the longest outage of its network, that
never cancel an application or get the machine fenced.

The first total assumes that only the node fails. The others add failing fence methods, or a master
that fails with the node or at any time before the grant.

With --offline, the times are computed from the configuration files alone. With --json, prints one
object with the keys cluster, server, settings, survived_stall_ms, survived_outage_ms and nodes.
Times are in milliseconds; -1 means unbounded.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			settings, nodes, err := timeoutsOf(cmd.Context(), env, offline)
			if err != nil {
				return err
			}
			list, err := explainAll(settings, nodes, args)
			switch {
			case err != nil:
				return err
			case env.JSON:
				return env.PrintJSON(timeoutsToJSON(settings, list))
			}
			return printTimeouts(env.Stdout, settings, list)
		},
	}
	cmd.Flags().BoolVar(&offline, "offline", false, "use the configuration files and contact no server")
	return cmd
}

// configuredTimeouts returns the settings of the configuration files.
func configuredTimeouts(env *tool.Env) (*gulmv1.TimeoutsReply, error) {
	dir, err := env.ConfigDir()
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrBadConfig, "%v", err)
	}
	c, err := ccs.LoadWithoutSecrets(dir)
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrBadConfig, "%v", err)
	}
	return server.DefaultTimeouts(c), nil
}

// timeoutsOf returns the settings of the master and its nodes; offline those of the
// configuration files, without nodes.
func timeoutsOf(ctx context.Context, env *tool.Env, offline bool) (*gulmv1.TimeoutsReply, []*gulmv1.Node, error) {
	if offline {
		settings, err := configuredTimeouts(env)
		return settings, nil, err
	}
	c, err := env.Cluster()
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()

	var settings *gulmv1.TimeoutsReply
	var nodes *gulmv1.NodesReply
	err = c.Master(ctx, tool.Call{Again: true, Standby: true, Do: func(ctx context.Context, conn *grpc.ClientConn) error {
		var err error
		if settings, err = gulmv1.NewAdminServiceClient(conn).Timeouts(ctx, &gulmv1.TimeoutsRequest{}); err == nil {
			nodes, err = gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{})
		}
		return err
	}})
	return settings, nodes.GetNodes(), err
}

// explainAll returns the explanations of the named nodes, or of all. Nodes with equal
// terms share one.
func explainAll(s *gulmv1.TimeoutsReply, known []*gulmv1.Node, names []string) ([]*explanation, error) {
	seen := measuredRuns(known)
	var all []string
	for _, n := range s.GetNodes() {
		all = append(all, n.GetNode())
	}
	for _, name := range names {
		if !slices.Contains(all, name) {
			return nil, gulmerr.New(gulmerr.ErrUnknownNode, "cluster %s has no node %q in nodes.ccs%s", s.GetCluster(), name, ccs.DidYouMean(name, all))
		}
	}
	var list []*explanation
	for _, n := range s.GetNodes() {
		if len(names) > 0 && !slices.Contains(names, n.GetNode()) {
			continue
		}
		var now *gulmv1.Node
		if i := slices.IndexFunc(known, func(k *gulmv1.Node) bool { return k.GetName() == n.GetNode() }); i >= 0 {
			now = known[i]
		}
		e, err := explain(s, n, now, seen)
		if err != nil {
			return nil, err
		}

		if same := slices.IndexFunc(list, e.equal); same >= 0 {
			list[same].nodes = append(list[same].nodes, n.GetNode())
			continue
		}
		list = append(list, e)
	}
	return list, nil
}

// toleranceOf returns what all these nodes survive, now and after their next login.
func toleranceOf(s *gulmv1.TimeoutsReply, list []*explanation) timing.Tolerance {
	expiry := tool.Millis(s.GetExpiryMs())
	for _, e := range list {
		expiry = min(expiry, e.inForce)
	}
	return timing.ToleranceOf(min(tool.Millis(s.GetHeartbeatRateMs()), expiry), expiry)
}

func printTimeouts(w io.Writer, s *gulmv1.TimeoutsReply, list []*explanation) error {
	source := "according to its configuration"
	if s.GetServer() != "" {
		source = "according to master " + tool.Line(s.GetServer())
	}
	fmt.Fprintf(w, "cluster %s, %s: a heartbeat every %v, and a node is expired after %v without one\n",
		tool.Line(s.GetCluster()), source, tool.Millis(s.GetHeartbeatRateMs()), tool.Millis(s.GetExpiryMs()))
	survived := toleranceOf(s, list)
	fmt.Fprintf(w, "longest stall that a node always survives: %v, or %v if its network is down\n", survived.Stall, survived.Outage)
	for _, e := range list {
		if e.inForce != tool.Millis(s.GetExpiryMs()) {
			fmt.Fprintf(w, "an expiry time of %v stays in force until the next login of %s\n", e.inForce, tool.Line(strings.Join(e.nodes, ", ")))
		}
	}
	for _, e := range list {
		if err := printExplanation(w, e); err != nil {
			return err
		}
	}
	return nil
}

func printExplanation(w io.Writer, e *explanation) error {
	section := func(title string, terms []term, sums ...[]string) error {
		if len(terms) == 0 {
			return nil
		}
		fmt.Fprintf(w, "\n  %s\n", title)
		return printPhases(w, append(termRows(terms), sums...))
	}
	sumRow := func(name string, s total, text string) []string {
		return []string{name, span(s.best), span(s.usual), span(s.worst), "", text}
	}

	fmt.Fprintf(w, "\n%s: from its failure to the grant of its locks\n", tool.Line(strings.Join(e.nodes, ", ")))
	return errors.Join(
		section("nothing else fails", e.grant, sumRow("= sum", e.sum, sumWords(e))),
		section("in addition, if the first fence method fails", e.methods, sumRow("= sum", e.sumMethods, "total if all methods but the last time out")),
		section("if the master fails at the same time, in place of the phase silence", e.takeover,
			sumRow("= sum", e.sumTakeover, "total with the failover"),
			sumRow("any moment", e.sumMoment, "total if the master fails at any moment between the failure and the grant")),
		section("total in lockspaces with leases", e.leases),
		section("possible further delays", e.extra),
		section("on the node, counted from its last acknowledged heartbeat", e.own),
	)
}

// printPhases writes the times of rows of termRows as a table, and their explanations below it.
func printPhases(w io.Writer, rows [][]string) error {
	times, legend := [][]string{{"PHASE", "BEST", "TYPICAL", "WORST"}}, [][]string{{}}
	for _, row := range rows {
		name, settings, text := row[0], row[4], row[5]
		if settings != "" && settings != "-" {
			text += " [" + settings + "]"
		}
		times, legend = append(times, row[:4]), append(legend, []string{strings.TrimPrefix(name, "= ") + ":", text})
	}
	return errors.Join(tool.Table(w, "    ", times), tool.Fields(w, "    ", legend))
}

func sumWords(e *explanation) string {
	if e.sum.usual < 0 {
		return "typical is the slowest recent measurement; this fence was not measured yet"
	}
	return "typical is the slowest recent measurement"
}

func termRows(terms []term) [][]string {
	var rows [][]string
	for _, t := range terms {
		rows = append(rows, []string{t.Key, span(t.best), span(t.usual), span(t.worst), t.Settings, tool.Line(t.Text)})
	}
	return rows
}
