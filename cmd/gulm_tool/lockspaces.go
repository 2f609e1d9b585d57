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
used_for and view. A view has number, phase, age_ms, members, gone (node, number, incarnation,
joined, jid, state, confirmed) and waits_for.`,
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
		return env.PrintJSON(lockspacesToJSON(reply.GetLockspaces()))
	}
	return printLockspaces(env.Stdout, reply, name != "")
}

// printLockspaces prints a line for each lockspace, and with members one for each of them.
func printLockspaces(w io.Writer, reply *gulmv1.LockspacesReply, members bool) error {
	rows := [][]string{{"LOCKSPACE", "USED FOR", "POLICY", "NODES", "VIEW", "STATE", "SINCE", "WAITS FOR"}}
	for _, sp := range reply.GetLockspaces() {
		row := []string{tool.Line(sp.GetLockspace()), usedFor(sp), tool.Policy(sp.GetPolicy()), strconv.Itoa(len(sp.GetNodes())), "-", "-", "-", ""}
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
			rows = append(rows, memberRow(m, viewStanding(m.GetStanding())))
		}
		for _, m := range sp.GetView().GetGone() {
			rows = append(rows, memberRow(m, "gone, is being recovered"))
		}
		if err := tool.Table(w, "", rows); err != nil {
			return err
		}
	}
	return nil
}

func memberRow(m *gulmv1.ViewMember, state string) []string {
	jid, joined := "-", "-"
	if journal := m.JournalNumber(); journal >= 0 {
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

// lockspacesJSON is the object of "gulm_tool lockspaces --json".
type lockspacesJSON struct {
	Lockspaces []lockspaceJSON `json:"lockspaces"`
}

type lockspaceJSON struct {
	Lockspace string   `json:"lockspace"`
	Policy    string   `json:"policy"`
	Nodes     []string `json:"nodes"`
	// UsedFor is what a lockspace of the kernel's DLM is used for, such as "GFS2 /data"; empty if it is not known.
	UsedFor string    `json:"used_for"`
	View    *viewJSON `json:"view"`
}

type viewJSON struct {
	Number   uint64       `json:"number"`
	Phase    string       `json:"phase"`
	AgeMs    int64        `json:"age_ms"`
	Members  []memberJSON `json:"members"`
	Gone     []memberJSON `json:"gone"`
	WaitsFor []string     `json:"waits_for"`
}

type memberJSON struct {
	Node        string `json:"node"`
	Number      uint32 `json:"number"`
	Incarnation uint64 `json:"incarnation"`
	Joined      uint64 `json:"joined"`
	// JID is the member's journal, -1 for none.
	JID       int    `json:"jid"`
	State     string `json:"state"`
	Confirmed bool   `json:"confirmed"`
}

func lockspacesToJSON(list []*gulmv1.LockspaceInfo) lockspacesJSON {
	members := func(in []*gulmv1.ViewMember) []memberJSON {
		out := []memberJSON{}
		for _, m := range in {
			out = append(out, memberJSON{
				m.GetNode(), m.GetNumber(), m.GetIncarnation(), m.GetJoined(), m.JournalNumber(), viewStanding(m.GetStanding()), m.GetConfirmed(),
			})
		}
		return out
	}
	out := lockspacesJSON{Lockspaces: []lockspaceJSON{}}
	for _, sp := range list {
		s := lockspaceJSON{Lockspace: sp.GetLockspace(), Policy: tool.Policy(sp.GetPolicy()), Nodes: append([]string{}, sp.GetNodes()...), UsedFor: sp.GetUsedFor()}
		if v := sp.GetView(); v != nil {
			s.View = &viewJSON{
				v.GetNumber(), viewPhase(v.GetPhase()), v.GetAgeMs(), members(v.GetMembers()), members(v.GetGone()), append([]string{}, v.GetWaitsFor()...),
			}
		}
		out.Lockspaces = append(out.Lockspaces, s)
	}
	return out
}
