package locks

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
)

const (
	// endPeriod is how often end-job looks whether the lock is released.
	endPeriod = 50 * time.Millisecond
	// orderPeriod is how often it repeats an order that the node daemon has not confirmed.
	orderPeriod = time.Second
	// quietWait is for how long it waits without saying so.
	quietWait = 3 * time.Second
)

// EndJobCommand builds "gulm_tool end-job".
func EndJobCommand(env *tool.Env) *cobra.Command {
	lockspace, to, token, now := "", "", uint64(0), false
	cmd := &cobra.Command{
		Use:     "end-job LOCK",
		Example: "  gulm_tool end-job --lockspace services db",
		Short:   "End the job that has a lock, on any node",
		Long: `Tells the node daemon of the lock's holder to end that job. Its command gets SIGTERM, and the
remaining processes get it when the command has exited. After 90 s all get SIGKILL, and the output
says so. With --now, or if the holder is stopped, all get SIGTERM at once and SIGKILL 10 s later.
--now also shortens an earlier order.

The lock moves when all processes have exited, without a minimum hold. No node is fenced. Needs an
admin certificate, and is recorded in the events and in the audit log.

It ends one holder, and never the next one. If the lock is shared or has slots, choose the holder
with --token; "gulm_tool locks LOCK" shows the tokens.

It waits until the lock is released, for at most --timeout plus those 90 s or 10 s.

Exits with status 4 if there is no such holder, with 5 if there are several or the holder cannot be
ended, and with 1 if the lock is still held at the end of the wait.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("token") && token == 0 { // as from a script that has found no holder
				return tool.Usage("--token 0 is not the token of any holder")
			}
			if cmd.Flags().Changed("to") && to == "" {
				return tool.Usage("--to needs the name of a node")
			}
			c, err := env.Cluster()
			if err != nil {
				return err
			}
			e := &jobEnd{env: env, cluster: c, lockspace: lockspace, name: args[0], to: to, now: now, holder: &gulmv1.EndJobReply{Token: token}}
			if err := e.run(cmd.Context()); err != nil {
				return fmt.Errorf("end job: %w", adviseEndJob(err))
			}
			return e.print()
		},
	}
	cmd.Flags().StringVar(&lockspace, "lockspace", client.DefaultLockspace, "lockspace `L` of the lock")
	cmd.Flags().Uint64Var(&token, "token", 0, "end only the holder with the fencing token `N`")
	cmd.Flags().StringVar(&to, "to", "", "move the lock to the job that waits on `NODE`; end nothing unless that node answers")
	cmd.Flags().BoolVar(&now, "now", false, "send SIGTERM to all processes at once, and SIGKILL after 10 s instead of 90 s")
	return cmd
}

// EndJobJSON is the object of "gulm_tool end-job --json".
type EndJobJSON struct {
	Node    string `json:"node"`
	Process string `json:"process"`
	Token   uint64 `json:"token"`
	// Finished says that only the minimum hold of the job was left.
	Finished bool `json:"finished"`
	// Killed says that the node daemon has reported that the job needed SIGKILL.
	Killed bool `json:"killed"`
}

// jobEnd is one run of the command.
type jobEnd struct {
	env             *tool.Env
	cluster         *tool.Cluster
	lockspace, name string
	to              string
	now             bool
	// holder is the first answer. All later calls name its token, so they can be repeated on any master.
	holder *gulmv1.EndJobReply
	// killed is EndJobJSON.Killed, which the last answer says.
	killed bool
}

func (e *jobEnd) call(ctx context.Context, dryRun bool) (reply *gulmv1.EndJobReply, err error) {
	req := &gulmv1.EndJobRequest{
		Lockspace: []byte(e.lockspace), Name: []byte(e.name), Token: e.holder.GetToken(), Session: e.holder.GetSession(),
		Operator: tool.Operator(), DryRun: dryRun, Now: e.now, To: e.to,
	}
	err = e.cluster.Master(ctx, tool.Call{Again: true, Do: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewAdminServiceClient(conn).EndJob(ctx, req)
		return err
	}})
	return reply, err
}

func (e *jobEnd) run(ctx context.Context) error {
	if _, ofKernel := names.InKernel(e.lockspace); ofKernel {
		return gulmerr.New(gulmerr.ErrWrongState, "the locks of lockspace %q belong to the kernel, not to jobs", e.lockspace)
	}
	finding, cancel := e.env.Limit(ctx)
	defer cancel()
	holder, err := e.call(finding, true)
	if errors.Is(err, gulmerr.ErrNotPending) {
		err = &tool.Advised{Err: err, Advice: "gulm_tool locks shows all locks, with their lockspaces and holders"}
		return e.cluster.AdviseLockspace(finding, err, e.lockspace, e.name)
	}
	if err != nil {
		return err
	}
	if holder.GetTo() != e.to {
		return gulmerr.New(gulmerr.ErrVersion, "--to needs lock servers of 0.7.0 or later")
	}
	e.holder = holder
	grace, allowed := timing.StopGrace, "90 s, or 10 s with --now"
	if e.now {
		grace, allowed = timing.EndGrace, "10 s"
	}
	deadline, _ := finding.Deadline()
	ctx, stop := context.WithDeadline(ctx, deadline.Add(grace))
	defer stop()
	return e.await(ctx, sync.OnceFunc(func() {
		fmt.Fprintf(e.env.Stderr, "waiting for %s on %s to exit; it has up to %s\n", tool.Line(holder.GetProcess()), tool.Line(holder.GetNode()), allowed)
	}))
}

// await gives the order until the node daemon has confirmed it, and returns when the holder has no lock any more. It calls
// explain while that takes long.
func (e *jobEnd) await(ctx context.Context, explain func()) error {
	var ordered time.Time
	for last, began := e.holder, time.Now(); ; {
		// With --now nothing counts as a confirmation, since that may be of an earlier order without it.
		isConfirmed := last.GetEnding() && !e.now
		// The first call is an order even if another operator's is being carried out, so that both are recorded.
		orders := ordered.IsZero() || !isConfirmed && time.Since(ordered) >= orderPeriod
		if orders {
			ordered = time.Now()
		}
		reply, err := e.call(ctx, !orders)
		switch {
		case errors.Is(err, gulmerr.ErrNotPending):
			e.killed = gulmerr.Meta(err, gulmerr.MetaKilled) != ""
			return nil
		case err == nil:
			last = reply
		case ctx.Err() == nil:
			return err
		}
		if time.Since(began) >= quietWait {
			explain()
		}
		if !timing.Sleep(ctx, endPeriod) {
			return e.stillHeld(last, err)
		}
	}
}

// stillHeld returns the error for the end of the wait. failed is that of the last call, which the deadline may have cut short.
func (e *jobEnd) stillHeld(last *gulmv1.EndJobReply, failed error) error {
	what := fmt.Sprintf("%s on node %s is not known to have released the lock", e.holder.GetProcess(), e.holder.GetNode())
	why, advice := "its node daemon has not confirmed the order", "gulm_tool status shows whether the node answers; then repeat: "+
		diagnosis.EndJobCommand(e.lockspace, e.name, e.holder.GetToken())
	if last.GetEnding() {
		why = "its node daemon keeps ending it, but a process may hang in the kernel, or a unit may not stop"
		advice = "gulm_tool locks --node " + text.ShellWord(e.holder.GetNode()) + " shows what keeps the lock"
	}
	if failed != nil {
		why += "; the last call failed: " + failed.Error()
	}
	return &tool.Advised{Err: gulmerr.New(gulmerr.ErrTimedOut, "%s: %s", what, why), Advice: advice}
}

func adviseEndJob(err error) error {
	switch {
	case errors.Is(err, gulmerr.ErrInUse):
		return &tool.Advised{Err: err, Advice: "choose one with --token"}
	case errors.Is(err, gulmerr.ErrWrongState):
		return &tool.Advised{Err: err, Advice: "gulm_tool locks shows the holder, and gulm_tool status what a retained lock waits for"}
	}
	return err
}

func (e *jobEnd) print() error {
	h := e.holder
	if e.env.JSON {
		return e.env.PrintJSON(EndJobJSON{Node: h.GetNode(), Process: h.GetProcess(), Token: h.GetToken(), Finished: h.GetFinished(), Killed: e.killed})
	}
	process, node := tool.Line(h.GetProcess()), tool.Line(h.GetNode())
	did := fmt.Sprintf("ended %s on %s", process, node)
	if e.killed {
		did = fmt.Sprintf("killed %s on %s with SIGKILL, because it did not exit in time", process, node)
	} else if h.GetFinished() {
		did = "ended the minimum hold of a finished job on " + node
	}
	_, err := fmt.Fprintf(e.env.Stdout, "%s; it has released lock %q with token %d\n", did, e.name, h.GetToken())
	return err
}
