package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

func jobsCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "jobs [NAME]",
		Example: "  gulm_tool jobs backup",
		Short:   "List jobs and services with their last results",
		Long: `Lists each job with the nodes on which it runs or waits, and its last run that has ended. That run
is kept for a job with --min-hold, --max-time or --announce. A skipped run does not count. FAILURES
is the number of failed runs since the last success.

With --json, prints one object with the key jobs. Each job has lockspace, name, running, retained,
waiting, min_hold and last_run (node, started_ms, duration_ms, outcome, detail, last_success_ms,
failures).`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var reply *gulmv1.JobsReply
			err := read(cmd.Context(), env, func(ctx context.Context, admin gulmv1.AdminServiceClient) (err error) {
				reply, err = admin.Jobs(ctx, &gulmv1.JobsRequest{Name: strings.ToValidUTF8(strings.Join(args, ""), "\uFFFD")})
				return err
			})
			if err != nil {
				return fmt.Errorf("list jobs: %w", err)
			}
			if env.JSON {
				return env.PrintJSON(wireJSON(reply))
			}
			return printJobs(env.Stdout, reply.GetJobs())
		},
	}
}

func printJobs(w io.Writer, jobs []*gulmv1.JobInfo) error {
	if len(jobs) == 0 {
		_, err := fmt.Fprintln(w, "0 jobs; the last run is kept only with --min-hold, --max-time or --announce")
		return err
	}
	rows := [][]string{{"LOCKSPACE", "JOB", "NOW", "LAST RUN", "NODE", "TOOK", "LAST SUCCESS", "FAILURES", "RESULT"}}
	for _, j := range jobs {
		row := []string{tool.Line(j.GetLockspace()), tool.Bytes([]byte(j.GetName())), presentOfJob(j), "-", "-", "-", "-", "-", "-"}
		if r := j.GetLastRun(); r != nil {
			row[3], row[4], row[6] = tool.Stamp(r.GetStartedMs()), r.GetNode(), "none"
			row[7], row[8] = strconv.FormatUint(r.GetFailures(), 10), diagnosis.ResultOf(r)
			if r.GetDurationMs() != 0 {
				row[5] = tool.Ago(r.GetDurationMs())
			}
			if r.GetLastSuccessMs() != 0 {
				row[6] = tool.Stamp(r.GetLastSuccessMs())
			}
		}
		rows = append(rows, row)
	}
	return tool.Table(w, "", rows)
}

// presentOfJob says where a job runs and waits.
func presentOfJob(j *gulmv1.JobInfo) string {
	var parts []string
	add := func(verb string, nodes []string) {
		if len(nodes) > 0 {
			parts = append(parts, verb+" on "+strings.Join(nodes, ","))
		}
	}
	add("runs", j.GetRunning())
	add("may run", j.GetRetained())
	if j.GetMinHold() {
		parts = append(parts, "minimum hold")
	}
	add("waits", j.GetWaiting())
	if len(parts) == 0 {
		return "idle"
	}
	return strings.Join(parts, "; ")
}
