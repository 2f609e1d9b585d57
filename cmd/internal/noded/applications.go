package noded

import (
	"context"
	"encoding/hex"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// This file has the logins and logouts of programs, for the library's calls and for package lines.

// Login logs a program in. The daemon vouches for it and adds what the program need not know.
func (f *forwarder) Login(ctx context.Context, req *gulmv1.LoginRequest) (*gulmv1.LoginReply, error) {
	r, err := f.Admit(ctx, req, programs.Request{})
	if err != nil {
		return nil, err
	}
	reply, err := f.LogIn(ctx, r, &gulmv1.LoginRequest{First: req.GetFirst()})
	if err != nil {
		return nil, err
	}
	witness := f.programs.WitnessGrants(ctx, r, func(*gulmv1.SessionReply) error { return nil }) // the position came with the login
	if err := witness(&gulmv1.SessionReply{Replies: reply.GetFirst()}); err != nil {
		return nil, err
	}
	reply.Daemon, reply.Servers = f.node.Session(), nil
	return reply, nil
}

// Admit implements lines.Servers.
func (f *forwarder) Admit(ctx context.Context, req *gulmv1.LoginRequest, asked programs.Request) (*programs.Record, error) {
	c, err := programs.CallerOf(ctx)
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrPermission, "%v", err)
	}
	if len(req.GetLoginId()) != programs.LoginIDBytes {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "login_id has %d bytes, want 16", len(req.GetLoginId()))
	}
	if err := f.admitDuringDrain(c, req, asked); err != nil {
		return nil, err
	}
	if err := f.paceSession(ctx, 2); err != nil { // also for the logout, which must not wait
		return nil, err
	}
	// A record can be removed only with a master, so those of an outage would use up the user's share.
	if _, err := f.masterInTime(ctx); err != nil {
		return nil, err
	}
	return f.addProgram(c, req, asked)
}

// addProgram records a program, unless it is new and its user may have no more.
func (f *forwarder) addProgram(c programs.Caller, req *gulmv1.LoginRequest, asked programs.Request) (*programs.Record, error) {
	if f.programs.Find(req.GetLoginId()) == nil {
		if f.programs.Count(c.User()) >= f.share {
			f.quota.NoteRefusal(c.User(), proc.Sessions, 0)
			return nil, gulmerr.New(gulmerr.ErrLimit, "user %s has %d applications logged in on this node, no more are allowed (sessions_per_user)", userName(c.UID), f.share)
		}
		release, err := f.quota.Take(c.InQuota(), proc.Sessions)
		if err != nil {
			return nil, err
		}
		defer release() // from then on its watcher counts it
	}
	return f.programs.Add(c, req, asked, programs.DaemonSession{Number: f.node.Session(), Expiry: f.node.Expiry()})
}

// LogIn implements lines.Servers.
func (f *forwarder) LogIn(ctx context.Context, r *programs.Record, req *gulmv1.LoginRequest) (*gulmv1.LoginReply, error) {
	if r.Daemon != f.node.Session() { // its deadlines count from the proof of life of that one
		return nil, gulmerr.New(gulmerr.ErrNoSession, "the login has begun in an earlier session of the node daemon")
	}
	f.programs.AwaitPredecessors(ctx, r)
	for _, first := range req.GetFirst() {
		f.completeFirst(r, first)
	}
	reply, err := f.programs.LogIn(ctx, r, req, f.checkAdmission)
	if len(reply.GetFirst()) > 0 {
		f.countsApart.Store(true)
	}
	return reply, err
}

// completeFirst adds to a request of a login what its program cannot know before the reply.
func (f *forwarder) completeFirst(r *programs.Record, first *gulmv1.Request) {
	const noQueue = uint32(gulmv1.Flag_FLAG_NOQUEUE)
	switch lease := f.node.ClusterLease(); {
	case first.GetOp() == gulmv1.Op_OP_JOIN && lease > 0 && first.GetPolicy() == gulmv1.Policy_POLICY_FENCE && first.GetLeaseMs() == 0:
		first.Policy, first.LeaseMs = gulmv1.Policy_POLICY_LEASE, uint32(lease.Milliseconds())
	case first.GetOp() == gulmv1.Op_OP_LOCK && first.GetFlags()&noQueue == 0:
		if enclosing, err := f.programs.Enclosing(r); err != nil || len(enclosing) > 0 { // it might wait for its own job
			first.Flags |= noQueue
		}
	}
}

// AskLogin implements programs.Servers.
func (f *forwarder) AskLogin(ctx context.Context, r *programs.Record, more *gulmv1.LoginRequest) (reply *gulmv1.LoginReply, err error) {
	id, err := hex.DecodeString(r.LoginID)
	if err != nil {
		return nil, err
	}
	req := client.Internal().Machine(f.node).ProgramLogin(&gulmv1.LoginRequest{
		LoginId: id, Process: r.Name, Job: r.Job, First: more.GetFirst(), TakesOver: more.GetTakesOver(),
		Program: &gulmv1.Program{
			Pid: uint32(r.PID), User: userName(r.UID), OnEnd: gulmv1.ProgramEnd(r.OnEnd), Lockspaces: r.Lockspaces,
			LoginUnanswered: r.LoginUnanswered(),
		},
	})
	err = f.call(ctx, func(ctx context.Context, core gulmv1.CoreServiceClient) (err error) {
		reply, err = core.Login(ctx, req)
		return err
	})
	return reply, err
}

// AskLogout implements programs.Servers.
func (f *forwarder) AskLogout(ctx context.Context, r *programs.Record, session uint64, ended bool) error {
	id, err := hex.DecodeString(r.LoginID)
	if err != nil {
		return err
	}
	noteOrphans := client.Internal().Machine(f.node).WitnessLogout()
	return f.callSmall(ctx, func(ctx context.Context, core gulmv1.CoreServiceClient) error {
		reply, err := core.Logout(ctx, &gulmv1.LogoutRequest{
			Session: session, LoginId: id, Ended: ended, Node: f.node.Name(), HoldMs: f.programs.HoldForServers(r), LoginUnanswered: r.LoginUnanswered(),
			Finished: f.programs.FinishedRun(r),
		})
		if err != nil {
			return err
		}
		return noteOrphans(reply.GetNoOrphans())
	})
}

// Logout implements gulmv1.CoreServiceServer.
func (f *forwarder) Logout(ctx context.Context, req *gulmv1.LogoutRequest) (*gulmv1.LogoutReply, error) {
	return f.programs.Logout(ctx, req)
}
