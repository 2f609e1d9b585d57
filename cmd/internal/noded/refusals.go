package noded

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/tap"

	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

const (
	// refusalPeriod is how often the status is updated while users are refused.
	refusalPeriod = time.Second
	// maxComplaints leaves room in the status for the node's other problems.
	maxComplaints = 4
)

// admitCall is a tap.ServerInHandle.
func (f *forwarder) admitCall(ctx context.Context, call *tap.Info) (context.Context, error) {
	c, err := programs.CallerOf(ctx)
	if err != nil {
		return ctx, gulmerr.ToStatus(gulmerr.New(gulmerr.ErrPermission, "%v", err))
	}
	return f.quota.Admit(ctx, c.InQuota(), call)
}

// watchRefusals names the users who are refused in the status and the log, until the daemon ends.
func (d *nodeDaemon) watchRefusals() {
	ctx, ledger := d.programs.Context(), d.forwarder.quota
	var shown []proc.Complaint
	for more := true; more; more = timing.Sleep(ctx, refusalPeriod) {
		if len(shown) == 0 {
			select {
			case <-ledger.Refused:
			case <-ctx.Done():
				return
			}
		}
		all := ledger.Complaints()
		var waits []nodelogin.NodeWait
		for _, c := range all {
			text := describeComplaint(c)
			if !slices.ContainsFunc(shown, func(old proc.Complaint) bool { return describeUser(old.Largest) == describeUser(c.Largest) }) {
				d.log.Warn("connections or calls refused", "reason", text)
			}
			waits = append(waits, nodelogin.NodeWait{Kind: nodelogin.WaitUserLimit, Text: text, Since: c.Since})
		}
		shown = all
		d.replace(&d.faults.refusals, waits[:min(len(waits), maxComplaints)])
	}
}

func describeUser(p proc.QuotaProcess) string {
	if p.Lockspace == "" {
		return userName(p.UID)
	}
	return fmt.Sprintf("%s on the socket of lockspace %q", userName(p.UID), p.Lockspace)
}

func describeComplaint(c proc.Complaint) string {
	user := describeUser(c.Largest)
	if c.Count == 0 {
		return fmt.Sprintf("user %s was refused more %v", user, c.Kind)
	}
	if c.LargestCount == 0 {
		return fmt.Sprintf("user %s has %d %v", user, c.Count, c.Kind)
	}
	return fmt.Sprintf("user %s has %d %v, %d of them in process %d", user, c.Count, c.Kind, c.LargestCount, c.Largest.PID)
}
