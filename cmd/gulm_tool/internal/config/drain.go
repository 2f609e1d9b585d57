package config

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

const (
	// drainPeriod is how often a drain looks at the node, and so the shortest time between two of its steps.
	drainPeriod = 250 * time.Millisecond
	// quietDrain is for how long it waits without saying so.
	quietDrain = 3 * time.Second
)

// DrainedJSON is the object of "gulm_tool node drain --json" and "gulm_tool node resume --json".
type DrainedJSON struct {
	Node    string `json:"node"`
	Drained bool   `json:"drained"`
}

func nodeDrainCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "drain NODE",
		Example: "  gulm_tool node drain fs02",
		Short:   "Empty a node of jobs, for maintenance",
		Long: `Lets the node start no more jobs until "gulm_tool node resume", also after a reboot. Runs with
--wait 0 are skipped there, and others wait. Running commands finish. Services are ended as by
"gulm_tool end-job", and move to the standby whose node has logged in last. A service is a job with
--announce, in an election, or in the lockspace "services".

It waits until no job is left, for at most --timeout plus 90 s, and else exits with status 1. The
node stays drained then, and the command can be repeated. It exits with status 5 if no other node
would run one of the services, or any job.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return changeDrain(cmd.Context(), env, args[0], true) },
	}
}

func nodeResumeCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "resume NODE",
		Example: "  gulm_tool node resume fs02",
		Short:   "Let a drained node start jobs again",
		Long:    `Ends the drain of a node, whose node daemon must be logged in. No service moves back.`,
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return changeDrain(cmd.Context(), env, args[0], false) },
	}
}

func changeDrain(ctx context.Context, env *tool.Env, node string, drains bool) error {
	c, err := env.Cluster()
	if err != nil {
		return err
	}
	d := &drain{env: env, cluster: c, node: node, drains: drains, said: map[string]bool{}}
	verb, result := "resume", "starts jobs again"
	if drains {
		verb, result = "drain", "is drained, and has no jobs"
	}
	if err := d.run(ctx); err != nil {
		return fmt.Errorf("%s node: %w", verb, d.advise(err))
	}
	if env.JSON {
		return env.PrintJSON(DrainedJSON{Node: node, Drained: drains})
	}
	_, err = fmt.Fprintf(env.Stdout, "node %s %s\n", tool.Line(node), result)
	return err
}

// drain is one run of either command.
type drain struct {
	env     *tool.Env
	cluster *tool.Cluster
	node    string
	drains  bool
	// isConfirmed: the node daemon has done its part.
	isConfirmed bool
	said        map[string]bool
}

func (d *drain) call(ctx context.Context, dryRun bool) (reply *gulmv1.DrainNodeReply, err error) {
	ctx, cancel := d.env.Limit(ctx)
	defer cancel()
	req := &gulmv1.DrainNodeRequest{Node: d.node, Operator: tool.Operator(), Resume: !d.drains, DryRun: dryRun}
	err = d.cluster.Master(ctx, tool.Call{Again: true, Do: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewAdminServiceClient(conn).DrainNode(ctx, req)
		return err
	}})
	return reply, err
}

// run only looks while no step is due, since each other call gets a line in the audit log.
func (d *drain) run(ctx context.Context) error {
	for began := time.Now(); timing.Sleep(ctx, drainPeriod); {
		reply, err := d.call(ctx, true)
		if err != nil {
			return err
		}
		if d.isConfirmed && reply.GetDrained() != d.drains {
			return gulmerr.New(gulmerr.ErrWrongState, "node %s was resumed meanwhile", d.node)
		}
		d.isConfirmed = reply.GetDrained() == d.drains
		left := tool.Line(strings.Join(reply.GetJobs(), ", "))
		switch waited := time.Since(began); {
		case d.isConfirmed && len(reply.GetJobs()) == 0:
			return nil
		case !d.isConfirmed && waited > d.env.Timeout:
			return gulmerr.New(gulmerr.ErrTimedOut, "the node daemon of %s has not confirmed the order", d.node)
		case waited > d.env.Timeout+timing.StopGrace:
			return gulmerr.New(gulmerr.ErrTimedOut, "these jobs are left: %s", left)
		case reply.GetDue():
			if reply, err = d.call(ctx, false); err != nil {
				return err
			}
			for _, move := range reply.GetMoves() {
				d.say("moving " + tool.Line(move))
			}
		case waited > quietDrain:
			d.say("waiting for " + left)
		}
	}
	return context.Cause(ctx)
}

func (d *drain) say(progress string) {
	if !d.said[progress] {
		fmt.Fprintln(d.env.Stderr, progress)
	}
	d.said[progress] = true
}

func (d *drain) advise(err error) error {
	node := text.ShellWord(d.node)
	var advice string
	switch {
	case d.isConfirmed && errors.Is(err, gulmerr.ErrInUse):
		advice = "the node stays drained; start or resume another host, and repeat this command"
	case errors.Is(err, gulmerr.ErrInUse):
		advice = "start or resume another host first, or stop the jobs of this one yourself"
	case d.isConfirmed && errors.Is(err, gulmerr.ErrTimedOut):
		advice = "the node stays drained; repeat this command, or end the jobs that gulm_tool locks --node " + node + " shows"
	case errors.Is(err, gulmerr.ErrTimedOut), errors.Is(err, gulmerr.ErrWrongState):
		advice = "look at systemctl status gulm_noded on " + node + ", and repeat this command"
	default:
		return err
	}
	return &tool.Advised{Err: err, Advice: advice}
}
