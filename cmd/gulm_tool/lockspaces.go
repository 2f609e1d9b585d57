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
	"lock_gulmd/proto/names"
)

func lockspacesCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "lockspaces [LOCKSPACE]",
		Example: "  gulm_tool lockspaces gfs01",
		Short:   "List lockspaces and their members",
		Long: `Lists the lockspaces and the nodes that have joined them. For a lockspace with coordinated
membership, such as a cluster file system, it also shows the view: the number of the current member
list, the phase of the membership change, and which members have not stopped yet. With LOCKSPACE,
lists its members.

With --json, prints one object with the key lockspaces. Each entry has lockspace, policy, nodes,
used_for, kept_values, legs_unknown and view. A view has number, phase, age_ms, members, gone
(node, number, incarnation, joined, jid, state, confirmed) and waits_for.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return lockspaces(cmd.Context(), env, strings.Join(args, ""))
		},
	}
}

func lockspaces(ctx context.Context, env *tool.Env, name string) error {
	var reply *gulmv1.LockspacesReply
	err := read(ctx, env, func(ctx context.Context, admin gulmv1.AdminServiceClient) (err error) {
		reply, err = admin.Lockspaces(ctx, &gulmv1.LockspacesRequest{Lockspace: name})
		return err
	})
	if err != nil {
		return fmt.Errorf("list lockspaces: %w", err)
	}

	if env.JSON {
		return env.PrintJSON(wireJSON(reply))
	}
	return printLockspaces(env.Stdout, reply, name != "")
}

// printLockspaces prints a line for each lockspace, and with members one for each of them.
func printLockspaces(w io.Writer, reply *gulmv1.LockspacesReply, members bool) error {
	rows := [][]string{{"LOCKSPACE", "USED FOR", "POLICY", "NODES", "VIEW", "STATE", "SINCE", "WAITS FOR"}}
	for _, sp := range reply.GetLockspaces() {
		row := []string{tool.Line(sp.GetLockspace()), usedFor(sp), tool.Policy(sp.GetPolicy()), strconv.Itoa(len(sp.GetNodes())), "-", "-", "-", ""}
		if sp.KeptValues != nil {
			row[1] = tool.Count(sp.GetKeptValues(), "kept value")
		}
		if v := sp.GetView(); v != nil {
			row[4] = strconv.FormatUint(v.GetNumber(), 10)
			row[5], row[6] = viewPhase(v.GetPhase()), tool.Ago(v.GetAgeMs())
			row[7] = tool.Line(strings.Join(v.GetWaitsFor(), "; "))
		}
		rows = append(rows, row)
	}
	if err := tool.Table(w, "", rows); err != nil || !members {
		return err
	}

	for _, sp := range reply.GetLockspaces() {
		fmt.Fprintln(w)
		if sp.GetView() == nil {
			fmt.Fprintln(w, "nodes:", tool.Line(strings.Join(sp.GetNodes(), ", ")))
			continue
		}
		rows := [][]string{{"MEMBER", "NUMBER", "SINCE VIEW", "JOURNAL", "STATE"}}
		for _, m := range sp.GetView().GetMembers() {
			rows = append(rows, memberRow(sp, m, viewStanding(m.GetStanding())))
		}
		for _, m := range sp.GetView().GetGone() {
			rows = append(rows, memberRow(sp, m, "gone, is being recovered"))
		}
		if err := tool.Table(w, "", rows); err != nil {
			return err
		}
	}
	return nil
}

func memberRow(sp *gulmv1.LockspaceInfo, m *gulmv1.ViewMember, state string) []string {
	jid, joined := "-", "-"
	journal := m.JournalNumber()
	if _, ofKernel := names.InKernel(sp.GetLockspace()); ofKernel {
		journal, _ = names.UnmarkJournal(journal)
	}
	if journal >= 0 {
		jid = strconv.Itoa(journal)
	}
	if m.GetJoined() > 0 {
		joined = strconv.FormatUint(m.GetJoined(), 10)
	}
	return []string{incarnationOf(m.GetNode(), m.GetIncarnation()), strconv.Itoa(int(m.GetNumber())), joined, jid, state}
}

// viewPhase returns the word for a phase.
func viewPhase(p gulmv1.ViewPhase) string {
	return strings.ToLower(strings.TrimPrefix(p.String(), "VIEW_PHASE_"))
}

// viewStanding returns the word for what a member does.
func viewStanding(s gulmv1.ViewStanding) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "VIEW_STANDING_"))
}
