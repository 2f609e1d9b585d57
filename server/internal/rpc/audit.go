package rpc

import (
	"context"
	"fmt"
	"path"
	"time"

	"google.golang.org/grpc/codes"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
)

// auditWait is how long the reply to an operator waits for the call's record to be written.
const auditWait = 250 * time.Millisecond

// auditCall logs who made a call that only operators may make, and each login that was refused. Lines
// with the key audit belong to the audit log. req is nil for a stream.
func (e *Edge) auditCall(ctx context.Context, method string, req any, err error) {
	id := caller(ctx)
	log := e.log.With("audit", true, "server", e.cfg.Server, "caller", id.String(), "address", callerAddress(ctx))
	switch x, tries := req.(interface{ GetDryRun() bool }); {
	case permissions[method] == identity.Admin && (!tries || !x.GetDryRun()):
		text := ""
		if err != nil {
			text = err.Error()
		}
		d := detailsOf(req)
		log.Info("operator call", "call", path.Base(method), "operator", d.operator, "node", d.node, "peer", d.server, "reason", d.reason,
			"force", d.force, "err", text)
		for _, q := range e.cfg.LogQueues {
			q.Flush(auditWait)
		}
	case method == gulmv1.CoreService_Login_FullMethodName && e.isNewRefusal(id, err):
		log.Warn("login refused", "node", detailsOf(req).node, "err", err)
	}
}

// isNewRefusal reports whether a login was refused, and not for the same reason a moment ago: nodes try
// again and again.
func (e *Edge) isNewRefusal(id identity.ID, err error) bool {
	known, refused := gulmerr.Lookup(err)
	return refused && known.Code != codes.Unavailable && e.certificates.logsRefusal("login of "+id.String()+": "+known.Reason)
}

// details are the parts of a request that an audit needs. Others may be secrets, such as the passwords
// of a configuration.
type details struct {
	operator, node, server, reason string
	force                          bool
}

func detailsOf(req any) (d details) {
	if r, ok := req.(interface{ GetOperator() string }); ok {
		d.operator = r.GetOperator()
	}
	if r, ok := req.(interface{ GetNode() string }); ok {
		d.node = r.GetNode()
	}
	if r, ok := req.(interface{ GetServer() string }); ok {
		d.server = r.GetServer()
	}
	if r, ok := req.(interface{ GetReason() string }); ok {
		d.reason = r.GetReason()
	}
	if r, ok := req.(interface{ GetComment() string }); ok {
		d.reason = r.GetComment()
	}
	if r, ok := req.(*gulmv1.EndHoldRequest); ok {
		d.reason = heldLock(r)
	}
	if r, ok := req.(*gulmv1.EndJobRequest); ok {
		d.reason, d.force = fmt.Sprintf("%s, token %d", heldLock(r), r.GetToken()), r.GetNow()
	}
	if r, ok := req.(*gulmv1.DrainNodeRequest); ok && r.GetResume() {
		d.reason = "resume"
	}
	if r, ok := req.(*gulmv1.DropValuesRequest); ok {
		d.reason = fmt.Sprintf("lockspace %.64q", r.GetLockspace())
	}
	if r, ok := req.(interface{ GetForce() bool }); ok {
		d.force = r.GetForce()
	}
	return d
}
