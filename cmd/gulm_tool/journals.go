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
)

func journalsCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "journals [LOCKSPACE]",
		Example: "  gulm_tool journals farm7:data",
		Short:   "List journals, mounts and recoveries",
		Long: `Lists the journals and mounts of LOCKSPACE, or of all lockspaces that have any, and what each is
waiting for. It queries the master.

With --json, prints one object with the key lockspaces. Each entry has lockspace, policy, journals
(jid, state, node, incarnation, recoverer, age_ms, begun, error, waits_for) and mounts (node,
incarnation, session, spectator, state, jid, age_ms, waits_for).`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return journals(cmd.Context(), env, strings.Join(args, ""))
		},
	}
}

func journals(ctx context.Context, env *tool.Env, lockspace string) error {
	var reply *gulmv1.JournalsReply
	err := read(ctx, env, func(ctx context.Context, admin gulmv1.AdminServiceClient) (err error) {
		reply, err = admin.Journals(ctx, &gulmv1.JournalsRequest{Lockspace: lockspace})
		return err
	})
	if err != nil {
		return fmt.Errorf("list journals: %w", err)
	}

	if env.JSON {
		return env.PrintJSON(wireJSON(reply))
	}
	return printJournals(env.Stdout, reply)
}

func printJournals(w io.Writer, reply *gulmv1.JournalsReply) error {
	for _, sp := range reply.GetLockspaces() {
		fmt.Fprintf(w, "%s (policy %s)\n", tool.Line(sp.GetLockspace()), tool.Policy(sp.GetPolicy()))

		rows := [][]string{{"JOURNAL", "STATE", "NODE", "SINCE", "WAITS FOR"}}
		for _, j := range sp.GetJournals() {
			rows = append(rows, []string{
				strconv.Itoa(int(j.GetJid())), tool.JournalState(j.GetState()), incarnationOf(j.GetNode(), j.GetIncarnation()), tool.Ago(j.GetAgeMs()),
				tool.Line(j.GetWaitsFor()),
			})
		}
		if err := tool.Table(w, "  ", rows); err != nil {
			return err
		}

		rows = [][]string{{"MOUNT", "STATE", "JOURNAL", "SINCE", "WAITS FOR"}}
		for _, m := range sp.GetMounts() {
			jid := "-"
			if m.GetJid() >= 0 {
				jid = strconv.Itoa(int(m.GetJid()))
			}
			rows = append(rows, []string{
				incarnationOf(m.GetNode(), m.GetIncarnation()), mountState(m), jid, tool.Ago(m.GetAgeMs()), tool.Line(m.GetWaitsFor()),
			})
		}
		if err := tool.Table(w, "  ", rows); err != nil {
			return err
		}
		fmt.Fprintln(w)
	}
	_, err := fmt.Fprintln(w, tool.Count(uint64(len(reply.GetLockspaces())), "lockspace")+" with journals")
	return err
}

// incarnationOf names an incarnation of a node, "-" without a node.
func incarnationOf(node string, incarnation uint64) string {
	if node == "" {
		return "-"
	}
	return fmt.Sprintf("%s/%d", tool.Line(node), incarnation)
}

// mountState returns the state of a mount, and what is special about it.
func mountState(m *gulmv1.MountInfo) string {
	word := tool.MountState(m.GetState())
	if m.GetSpectator() {
		word += ", spectator"
	}
	return word
}
