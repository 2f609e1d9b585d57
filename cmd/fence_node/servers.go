package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// askLimit bounds each call to the lock servers, before and after the fence, since a
// node must be fenced also when none of them answers.
const askLimit = 3 * time.Second

// servers is the way to the lock servers, and what they know of the node.
type servers struct {
	cluster *tool.Cluster       // nil if they cannot be asked
	node    *gulmv1.Node        // nil if they did not answer
	ledger  *gulmv1.FencesReply // nil if they did not answer
	name    string
	stderr  io.Writer
}

// askServers asks the lock servers for the state of the node. If none answers, it prints
// a warning, and the result has neither cluster nor node.
func askServers(ctx context.Context, o options, stdout, stderr io.Writer) *servers {
	s := &servers{name: o.node, stderr: stderr}
	env := &tool.Env{
		Stdin: strings.NewReader(""), Stdout: stdout, Stderr: io.Discard, Config: o.config, Timeout: askLimit,
		Cert: os.Getenv(tool.EnvCert), Key: os.Getenv(tool.EnvKey), CA: os.Getenv(tool.EnvCA),
	}

	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	var nodes []*gulmv1.Node
	cluster, err := env.Cluster()
	if err == nil {
		nodes, err = cluster.Nodes(ctx)
	}
	if err != nil {
		fmt.Fprintf(stderr, "fence_node: the lock servers cannot be asked about %s, and this run will not be recorded: %v\n", o.node, err)
		return s
	}

	s.cluster = cluster
	for _, n := range nodes {
		if n.GetName() == o.node {
			s.node = n
		}
	}

	// Without an answer outlets count as known, as if no server could be asked at all.
	_ = cluster.Master(ctx, tool.Call{Again: true, Do: func(ctx context.Context, conn *grpc.ClientConn) error {
		s.ledger, err = gulmv1.NewAdminServiceClient(conn).Fences(ctx, &gulmv1.FencesRequest{Node: o.node})
		return err
	}})
	return s
}

// trust returns what the servers know of an outlet of the node.
func (s *servers) trust(o fence.Outlet) fence.Trust {
	if s.ledger == nil {
		return fence.TrustSeen
	}
	trust := fence.TrustUnknown
	for _, n := range s.ledger.GetNodes() {
		for _, known := range n.GetOutlets() {
			switch {
			case n.GetNode() != s.name || known.GetDevice() != o.Device || known.GetPlug() != o.Plug:
			case known.GetWrong():
				trust = fence.TrustWrong
			case known.GetTrusted():
				trust = fence.TrustSeen
			}
		}
	}
	return trust
}

// attempts returns those of the recorded runs for the node's incarnation, oldest first.
func (s *servers) attempts() (attempts []fence.Attempt) {
	for _, n := range s.ledger.GetNodes() {
		for _, run := range n.GetManual() {
			if n.GetNode() != s.name || run.GetIncarnation() != s.node.GetIncarnation() {
				continue
			}
			for _, a := range run.GetAttempts() {
				action := fence.ActionOf(a.GetAgent())
				attempts = append(attempts, fence.Attempt{Device: a.GetDevice(), Action: action, Outcome: fence.Outcome(a.GetOutcome())})
			}
		}
	}
	return attempts
}

// mayPing refuses to ping the sbd of an expired node: that could erase the master's reset message.
func (s *servers) mayPing(context.Context) (fence.Permit, error) {
	if s.node.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED {
		return fence.Permit{}, errors.New("the node is expired, and the lock servers may have sent it a reset message")
	}
	return fence.Permit{}, nil
}

// confirm makes the operator type the name of a node that is logged in, or of which the
// servers say nothing. The error says that it was not typed.
func (s *servers) confirm(o options, stdin io.Reader, stdout io.Writer) error {
	if o.sure {
		return nil
	}
	return tool.ConfirmCutOff(stdin, stdout, s.name, s.node)
}

// watchdog returns the watchdog timeout that the node reported at login, and the longest
// expiry time that it was given. Both are 0 unless the servers have expired the node:
// as long as they acknowledge its heartbeats it feeds its watchdog, and waiting for
// that proves nothing.
func (s *servers) watchdog() (timeout, expiry time.Duration) {
	if s.node.GetState() != gulmv1.NodeState_NODE_STATE_EXPIRED {
		return 0, 0
	}
	for _, x := range s.node.GetSessions() {
		timeout = max(timeout, time.Duration(x.GetWatchdogMs())*time.Millisecond)
		expiry = max(expiry, time.Duration(x.GetExpiryMs())*time.Millisecond)
	}
	return timeout, expiry
}

// record sends the run to the servers for their ledger, and prints a warning if that
// fails.
func (s *servers) record(report fence.Report) {
	if s.cluster == nil {
		return
	}

	f := &gulmv1.ManualFence{Fenced: report.Fenced}
	for _, a := range report.Attempts {
		if a.Outcome.OK() && report.Fenced {
			f.By = a.Method + "/" + a.Device
		}
		f.Attempts = append(f.Attempts, &gulmv1.FenceAttempt{
			Method: a.Method, Device: a.Device, Agent: fence.AgentText(a.Agent, a.Action), Outcome: string(a.Outcome),
			StartMs: a.Start.UnixMilli(), DurationMs: a.Duration.Milliseconds(), Output: strings.TrimSpace(a.Reason + "\n" + a.Tail), Late: a.Late,
		})
	}

	// Not with the command's own context: an interrupted run is recorded as well.
	ctx, cancel := context.WithTimeout(context.Background(), askLimit)
	defer cancel()
	err := s.cluster.Master(ctx, tool.Call{Do: func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := gulmv1.NewAdminServiceClient(conn).RecordFence(ctx, &gulmv1.RecordFenceRequest{Node: s.name, Operator: tool.Operator(), Fence: f})
		return err
	}})

	switch {
	case errors.Is(err, gulmerr.ErrUnknownNode):
		fmt.Fprintf(s.stderr, "fence_node: this run is not recorded by the lock servers, since %s has never logged in\n", s.name)
	case err != nil:
		fmt.Fprintf(s.stderr, "fence_node: this run is not recorded by the lock servers, write it down elsewhere: %v\n", err)
	}
}
