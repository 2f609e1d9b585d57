package tool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/text"
)

// AckCommand returns the command that acknowledges the fence of a node. use is its
// usage line without flags.
func (e *Env) AckCommand(use string) *cobra.Command {
	yes := false
	cmd := &cobra.Command{
		Use:   use,
		Short: "Confirm manually that a node is fenced",
		Long: `Acknowledges the pending fence of NODE. You confirm that the host is powered off or disconnected
from the shared storage, and its locks are released. If it can still write, data may be corrupted.
For an absent node without a pending fence, it releases the orphans and withdrawn locks. Minimum holds stay.

Your user name is recorded. The lock servers do not power the host on afterwards.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.acknowledge(cmd.Context(), args[0], yes)
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation: you have verified that the host cannot write")
	return cmd
}

// Acknowledgement is the result of AckCommand, as it is printed for programs.
type Acknowledgement struct {
	Node        string `json:"node"`
	Incarnation uint64 `json:"incarnation"`
	// Operator is the name that was sent. The servers record the name in the
	// certificate instead, if there is one.
	Operator     string `json:"operator"`
	Acknowledged bool   `json:"acknowledged"` // always true
}

// acknowledge shows the pending fence of a node, given by name or address, lets the operator confirm by typing the
// node's name unless sure, and acknowledges the fence on the master. Errors:
// gulmerr.ErrUnknownNode; gulmerr.ErrNotPending if no fence is pending or not the one
// that was shown; gulmerr.ErrCanceled if the operator did not confirm; those of Cluster,
// CheckAdmin and Master.
func (e *Env) acknowledge(ctx context.Context, node string, sure bool) error {
	c, err := e.Cluster()
	if err != nil {
		return err
	}
	shown, err := c.pending(ctx, node)
	if err != nil {
		return err
	}
	node = shown.GetName()

	out := e.Stdout
	if e.JSON {
		out = e.Stderr
	}
	printPending(out, shown)
	if !sure {
		if err := c.CheckAdmin("AcknowledgeFence"); err != nil {
			return fmt.Errorf("acknowledge the fence of %s: %w", node, err)
		}
		if err := e.confirm(out, shown); err != nil {
			return err
		}
		if err := c.checkStillPending(ctx, shown); err != nil {
			return err
		}
	}

	ctx, cancel := e.Limit(ctx)
	defer cancel()
	request := &gulmv1.AcknowledgeFenceRequest{Node: node, Operator: Operator(), Incarnation: shown.GetFence().GetIncarnation()}
	if hasLeftLocks(shown) {
		request.Incarnation = shown.GetIncarnation()
	}
	err = c.Master(ctx, Call{Do: func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := gulmv1.NewAdminServiceClient(conn).AcknowledgeFence(ctx, request)
		return err
	}})
	if err != nil {
		return fmt.Errorf("acknowledge the fence of %s: %w", node, Doubtful(err, node))
	}

	if e.JSON {
		return e.PrintJSON(Acknowledgement{node, request.Incarnation, request.Operator, true})
	}
	fmt.Fprintf(out, "%s: fence acknowledged by %s\n", node, Line(request.Operator))
	return nil
}

// Doubtful adds a remedy to the error of a call about a node if the master may have
// carried out the call without an answer.
func Doubtful(err error, node string) error {
	return AdviseIfDoubtful(err, "it is unknown whether it took effect: see gulm_tool nodeinfo "+text.Operands(node))
}

// AdviseIfDoubtful adds the advice to the error of any call, if the master may have carried it out.
func AdviseIfDoubtful(err error, advice string) error {
	var lost *Unreachable
	notReached := errors.Is(err, errSilent) || errors.As(err, &lost) && !lost.Doubtful
	if !errors.Is(err, gulmerr.ErrUnavailable) || notReached {
		return err
	}
	return &Advised{err, advice}
}

// Nodes asks the master for all nodes.
func (c *Cluster) Nodes(ctx context.Context) ([]*gulmv1.Node, error) { return c.nodesOrOnly(ctx, "") }

// nodesOrOnly is Nodes, but may leave out the others if one has this name.
func (c *Cluster) nodesOrOnly(ctx context.Context, name string) ([]*gulmv1.Node, error) {
	var nodes []*gulmv1.Node
	err := c.Master(ctx, Call{Again: true, Do: func(ctx context.Context, conn *grpc.ClientConn) error {
		reply, err := gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{Node: strings.ToValidUTF8(name, "?")})
		nodes = reply.GetNodes()
		return err
	}})
	return nodes, err
}

// pending returns the node of a name or an address if its fence is pending, or if the fence has succeeded but
// retained locks wait for the operator's acknowledgement, or the machine is to be switched on.
func (c *Cluster) pending(ctx context.Context, name string) (*gulmv1.Node, error) {
	ctx, cancel := c.env.Limit(ctx)
	defer cancel()
	nodes, err := c.nodesOrOnly(ctx, name)
	if err != nil {
		return nil, err
	}
	byAddress := slices.DeleteFunc(slices.Clone(nodes), func(n *gulmv1.Node) bool { return !slices.Contains(host.SplitEndpoint(n.GetAddress()), name) })
	if len(byAddress) == 1 { // servers on one machine share theirs
		name = byAddress[0].GetName()
	}
	for _, n := range nodes {
		if n.GetName() != name {
			continue
		}
		pending := n.GetFence().GetState() == gulmv1.FenceState_FENCE_STATE_WANTED || n.GetAwaitsOperator()
		if !pending && !hasLeftLocks(n) && !mayHoldLost(n) && !n.GetPowerOnOwed() {
			return nil, gulmerr.New(gulmerr.ErrNotPending, "no fence of node %s is pending: it is %s%s",
				name, StateOf(n.GetState(), n.GetFence()), latestFence(n.GetFence()))
		}
		return n, nil
	}
	return nil, UnknownNode(nodes, name)
}

// UnknownNode returns gulmerr.ErrUnknownNode with the name of a node that was probably meant.
func UnknownNode(nodes []*gulmv1.Node, name string) error {
	var names []string
	meant := ""
	for _, n := range nodes {
		names = append(names, n.GetName())
		if slices.Contains(host.SplitEndpoint(n.GetAddress()), name) {
			meant = fmt.Sprintf("; did you mean %q?", n.GetName())
		}
	}
	return gulmerr.New(gulmerr.ErrUnknownNode, "the cluster has no node %q%s", name, cmp.Or(meant, ccs.DidYouMean(name, names)))
}

// hasLeftLocks reports whether a node without sessions has locks that wait for no fence of it.
func hasLeftLocks(n *gulmv1.Node) bool {
	absent := n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_OUT || n.GetState() == gulmv1.NodeState_NODE_STATE_FENCED
	return absent && !n.GetAwaitsOperator() && max(n.GetLocks(), n.GetAwaitsBoot()) > 0
}

// mayHoldLost reports whether a node that is not logged in may hold locks that the servers have lost.
func mayHoldLost(n *gulmv1.Node) bool {
	return n.GetUnaccounted() && n.GetState() != gulmv1.NodeState_NODE_STATE_LOGGED_IN
}

// latestFence describes how the latest fence of a node ended, "" if there was none.
func latestFence(f *gulmv1.Fence) string {
	switch f.GetState() {
	case gulmv1.FenceState_FENCE_STATE_SUCCEEDED, gulmv1.FenceState_FENCE_STATE_ACKNOWLEDGED, gulmv1.FenceState_FENCE_STATE_LEASE_ENDED:
		return fmt.Sprintf(" (latest fence: %s by %s at %s)", FenceState(f.GetState()), Line(f.GetBy()), Stamp(f.GetSettledMs()))
	}
	return ""
}

// checkStillPending returns gulmerr.ErrNotPending if the pending fence is not the one
// that the operator was shown: the node may have logged in and expired again while the
// operator was on the way to the machine.
func (c *Cluster) checkStillPending(ctx context.Context, shown *gulmv1.Node) error {
	now, err := c.pending(ctx, shown.GetName())
	if err != nil {
		return err
	}

	if hasLeftLocks(now) != hasLeftLocks(shown) {
		return gulmerr.New(gulmerr.ErrNotPending, "no fence of node %s is pending as it was shown: it is %s now%s",
			shown.GetName(), StateOf(now.GetState(), now.GetFence()), latestFence(now.GetFence()))
	}

	before := shown.GetFence()
	after := now.GetFence()
	if after.GetIncarnation() != before.GetIncarnation() || after.GetWantedMs() != before.GetWantedMs() {
		return &Advised{
			gulmerr.New(gulmerr.ErrNotPending, "that fence is over: meanwhile node %s logged in and expired again (incarnation %d)",
				shown.GetName(), now.GetIncarnation()),
			"check the machine again, then repeat the command",
		}
	}
	return nil
}

// printPending prints the pending fence of a node.
func printPending(w io.Writer, n *gulmv1.Node) {
	f := n.GetFence()
	// Orphans may be those of an incarnation after the fenced one, about which the fence proves nothing.
	mayBeLater := n.GetAwaiting() > 0 && n.GetIncarnation() > f.GetIncarnation()+1
	switch {
	case f.GetState() == gulmv1.FenceState_FENCE_STATE_WANTED && n.GetNoAgents():
		fmt.Fprintf(w, "node %s is expired (incarnation %d) and %s\n", Line(n.GetName()), n.GetIncarnation(), WithoutAgents(n))
	case f.GetState() == gulmv1.FenceState_FENCE_STATE_WANTED:
		fmt.Fprintf(w, "node %s is expired (incarnation %d) and its fence is pending\n", Line(n.GetName()), n.GetIncarnation())
	case !n.GetAwaitsOperator():
		printAbsent(w, n)
		return
	case n.GetUnaccounted() || mayBeLater || f.GetState() == gulmv1.FenceState_FENCE_STATE_NONE:
		fmt.Fprintf(w, "node %s is %s; what it may have held under the policy manual before its fence or reboot waits for your acknowledgement\n",
			Line(n.GetName()), StateOf(n.GetState(), f))
		return
	default:
		what := "its locks under the policy manual wait for your acknowledgement"
		if n.GetAwaiting() == 0 {
			what = "it gets its access to the storage back when it has rebooted, or when you acknowledge that nothing of that incarnation can still write"
		}
		fmt.Fprintf(w, "node %s is %s; the fence of its incarnation %d succeeded by %s, and %s\n",
			Line(n.GetName()), StateOf(n.GetState(), n.GetFence()), f.GetIncarnation(), Line(f.GetBy()), what)
	}

	_ = Table(w, "  ", [][]string{
		{"reason:", Line(f.GetReason())},
		{"since:", Stamp(f.GetWantedMs())},
		{"rounds:", strconv.FormatUint(uint64(f.GetRounds()), 10)},
		{"locks:", describeLocks(n)},
		{"attempts:", describeAttempts(f)},
	})
	ShowAttempts(w, "    ", f)
	if f.GetState() == gulmv1.FenceState_FENCE_STATE_WANTED {
		fmt.Fprintln(w, "The machine may still be writing, also under locks that are not counted here.")
	}
}

// LockCount returns how many locks the servers have for a node, or that they may have lost some.
func LockCount(n *gulmv1.Node) string {
	if n.GetUnaccounted() {
		return "unknown"
	}
	return strconv.FormatUint(n.GetLocks(), 10)
}

// printAbsent prints each effect that an acknowledgement has on a node without a pending failure.
func printAbsent(w io.Writer, n *gulmv1.Node) {
	node := fmt.Sprintf("node %s is %s", Line(n.GetName()), StateOf(n.GetState(), n.GetFence()))
	left := Count(max(n.GetLocks(), n.GetAwaitsBoot()), "lock")
	if hasLeftLocks(n) && mayHoldLost(n) {
		fmt.Fprintf(w, "%s and has left %s; orphans and withdrawn locks need a second acknowledgement\n", node, left)
	} else if hasLeftLocks(n) {
		fmt.Fprintf(w, "%s and has left %s; your acknowledgement releases what waits for no journal\n", node, left)
	}
	if mayHoldLost(n) {
		fmt.Fprintf(w, "%s; the lock servers may have lost entries of their log, and it may hold locks that were in them\n", node)
	}
	if n.GetPowerOnOwed() {
		fmt.Fprintf(w, "%s and is to be switched on after its fence; your acknowledgement cancels that\n", node)
	}
}

// WithoutAgents says what an expired node waits for that no agent fences.
func WithoutAgents(n *gulmv1.Node) string {
	if n.GetAwaitsOperator() {
		return "waits for the operator"
	}
	return "waits for its lease to end"
}

// describeLocks returns the number of retained locks and the conditions for their
// release.
func describeLocks(n *gulmv1.Node) string {
	switch {
	case !n.GetAwaitsOperator() && n.GetNoAgents():
		return LockCount(n) + ", retained until its lease ends or you acknowledge"
	case !n.GetAwaitsOperator():
		return LockCount(n) + ", retained until the fence succeeds or is acknowledged"
	case n.GetFence().GetState() == gulmv1.FenceState_FENCE_STATE_WANTED && n.GetNoAgents():
		return LockCount(n) + ", retained until you acknowledge: no agent fences this node"
	case n.GetFence().GetState() == gulmv1.FenceState_FENCE_STATE_WANTED:
		return LockCount(n) + ", retained until the fence succeeds or is acknowledged, and under the policy manual until it is acknowledged"
	}
	return fmt.Sprintf("%d, retained until you acknowledge", n.GetAwaiting())
}

// AwaitsOperator returns the command that an operator has to run for a node whose locks wait
// for an acknowledgement.
func AwaitsOperator(n *gulmv1.Node) string {
	text := "waits for the operator: gulm_tool ack " + text.Operands(n.GetName())
	if n.GetAwaiting() > 0 {
		text += ", for " + Count(n.GetAwaiting(), "lock")
	}
	return text
}

// describeAttempts introduces the list of attempts.
func describeAttempts(f *gulmv1.Fence) string {
	if len(f.GetAttempts()) == 0 {
		return "none yet"
	}
	return fmt.Sprintf("the newest %d, oldest first", len(f.GetAttempts()))
}

// ShowAttempts lists the newest attempts of a fence with the output of the agents, each
// line after indent.
func ShowAttempts(w io.Writer, indent string, f *gulmv1.Fence) {
	for _, a := range f.GetAttempts() {
		fmt.Fprintf(w, "%s%s  %s (%s)\n", indent, Stamp(a.GetStartMs()), Attempt(a), Ago(a.GetDurationMs()))
		for line := range strings.Lines(Clean(strings.TrimSpace(a.GetOutput()))) {
			fmt.Fprintf(w, "%s    | %s\n", indent, strings.TrimRight(line, " \n"))
		}
	}
}

// Attempt describes an attempt in one line.
func Attempt(a *gulmv1.FenceAttempt) string {
	return fmt.Sprintf("%s/%s %s: %s", Line(a.GetMethod()), Line(a.GetDevice()), Line(a.GetAgent()), Line(a.GetOutcome()))
}

// confirm warns the operator and asks for the node's name. The error is
// gulmerr.ErrCanceled unless the name was typed.
func (e *Env) confirm(w io.Writer, n *gulmv1.Node) error {
	node := n.GetName()
	if n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN {
		fmt.Fprint(w, Paragraphs(fmt.Sprintf(`
By acknowledging you confirm that you have verified that no earlier
incarnation of %[1]s can still write to the shared disk: the machine has
booted since, or it was another one that is off. Their locks then
go to others. If one still runs, data will be destroyed.

`, node)))
	} else {
		fmt.Fprint(w, Paragraphs(fmt.Sprintf(`
By acknowledging you confirm that you have verified that %[1]s can no longer
write to the shared disk: it is switched off, or cut off from the disk. Its locks
then go to others. If it still runs, data will be destroyed.

`, node)))
	}

	answer, err := AskNodeName(e.Stdin, w)
	switch {
	case err != nil:
		return err
	case answer == "":
		return gulmerr.New(gulmerr.ErrCanceled, "not confirmed: nothing was acknowledged")
	case answer != node:
		return gulmerr.New(gulmerr.ErrCanceled, "not confirmed: you typed %q, the node is %q; nothing was acknowledged", answer, node)
	}
	return nil
}

// ConfirmCutOff makes the operator type the name of a node that may be in use before it is cut
// off. n is what the servers know of it, nil for nothing: then it counts as in use. The error is
// gulmerr.ErrCanceled unless the name was typed.
func ConfirmCutOff(stdin io.Reader, w io.Writer, name string, n *gulmv1.Node) error {
	switch {
	case n == nil:
		fmt.Fprintf(w, "It is unknown whether %s is in use: if it is, it will be cut off in the middle of its work.\n", name)
	case n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN:
		fmt.Fprintf(w, "%s is logged in and holds %s: it will be cut off in the middle of its work.\n", name, Count(n.GetLocks(), "lock"))
	default:
		return nil
	}

	answer, err := AskNodeName(stdin, w)
	if err == nil && answer != name {
		err = gulmerr.New(gulmerr.ErrCanceled, "not confirmed: nothing was done; --yes does not ask")
	}
	return err
}

// AskNodeName asks the operator on w to type the name of a node and returns the answer;
// "" if stdin is at its end.
func AskNodeName(stdin io.Reader, w io.Writer) (string, error) { return AskName(stdin, w, "node") }

// AskName is AskNodeName for other things that have names.
func AskName(stdin io.Reader, w io.Writer, what string) (string, error) {
	return AskLine(stdin, w, "Type the "+what+"'s name to confirm: ")
}

// Confirm asks the operator on w to type "yes" to do something that can be undone. It returns an error
// for any other answer.
func Confirm(stdin io.Reader, w io.Writer, what string) error {
	answer, err := AskLine(stdin, w, "Type yes to "+what+": ")
	if err == nil && !strings.EqualFold(answer, "yes") && !strings.EqualFold(answer, "y") {
		err = gulmerr.New(gulmerr.ErrCanceled, "not confirmed: nothing was done; --yes does not ask")
	}
	return err
}

// Operator returns the operator's name for the ledger: user@host, with the user who ran
// sudo if there was one.
func Operator() string {
	name := os.Getenv("SUDO_USER")
	if name == "" {
		name = os.Getenv("USER")
	}
	if name == "" {
		name = "uid " + strconv.Itoa(os.Getuid())
		if user, err := proc.Users.Find("/", strconv.Itoa(os.Getuid())); err == nil {
			name = user.Name
		}
	}
	host, err := os.Hostname()
	if err != nil {
		host = "unknown host"
	}
	return name + "@" + host
}
