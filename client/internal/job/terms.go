package job

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Terms are what the node daemon needs to end the commands of one call of RunLocked, and to report that.
type Terms struct {
	Lockspace, Lock string
	// Only is client.WithCommandOnly.
	Only bool
	// Lease is that of the lockspace, and MaxTime is client.WithMaxTime. Each is 0 for none.
	Lease, MaxTime time.Duration
	// LoginHasLease: client.Config.Lease is set.
	LoginHasLease bool
	// OnRegistered is nil for none. Its error keeps the job from starting.
	OnRegistered func(Registered) error
}

// timeLeftMs returns the shortest rest of the maximum run times of these and the enclosing jobs: at least 1, or 0 if none has one.
func (j *Jobs) timeLeftMs() (shortest int64) {
	for ; j != nil; j = j.outer {
		if j.MaxTime == 0 {
			continue
		}
		left := max((j.MaxTime - time.Since(j.firstStart())).Milliseconds(), 1)
		if shortest == 0 || left < shortest {
			shortest = left
		}
	}
	return shortest
}

// checkMaxTime returns an error if nothing would enforce the maximum run time of a job, which it then drops. reply may be nil.
func (j *Jobs) checkMaxTime(ctx context.Context, reply *gulmv1.AddJobReply) error {
	if j.timeLeftMs() == 0 || reply.GetEnforcesTerms() {
		return nil
	}
	if !j.session.Local {
		return gulmerr.New(gulmerr.ErrInvalid, "a maximum run time needs a node daemon")
	}
	j.drop(ctx, reply.GetJob())
	return gulmerr.New(gulmerr.ErrVersion, "the running node daemon is too old for a maximum run time")
}

// addSelf is add for a process that becomes the command. undo is for when that fails.
func (j *Jobs) addSelf(ctx context.Context) (reply *gulmv1.AddJobReply, undo func(), err error) {
	req := &gulmv1.AddJobRequest{Exec: true}
	if reply, err = j.add(ctx, req); err != nil {
		return nil, nil, err
	}
	dropJob := func() { j.drop(ctx, reply.GetJob()) }
	if req.GetLeaseMs() == 0 || reply.GetEnforcesTerms() || j.LoginHasLease {
		return reply, dropJob, nil
	}

	// Up to release 0.3.0 only the lease of a login brings SIGTERM and reaches all holders of a lock descriptor. So the job gets a
	// second session, which has that lease and no lock.
	dropJob()
	id, logout, err := j.loginWithLease(ctx, req.GetLeaseMs())
	if err == nil {
		reply, err = j.add(ctx, &gulmv1.AddJobRequest{Exec: true}, id)
	}
	if err != nil {
		logout()
		return nil, nil, err
	}
	return reply, func() {
		dropJob()
		logout()
	}, nil
}

// loginWithLease opens another session of this process. logout is needed after an error too.
func (j *Jobs) loginWithLease(ctx context.Context, leaseMs int64) (id []byte, logout func(), err error) {
	n := j.session
	id = make([]byte, len(n.LoginID))
	_, _ = rand.Read(id) // never fails
	heirs := NewFamily(id, n.Log)
	hasRecord := func() bool {
		_, err := os.Stat(filepath.Join(filepath.Dir(n.Socket), FamilyDir, hex.EncodeToString(id)))
		return err == nil
	}
	logout = func() {
		_ = heirs.File().Close() // it may be nil
		Logout{Daemon: n.Servers, Request: &gulmv1.LogoutRequest{LoginId: id}, HasDaemon: hasRecord, OnDelay: func() {}}.SendWithin(briefTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	_, err = n.Servers.WithMaster(ctx, "register the lease", func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := gulmv1.NewCoreServiceClient(conn).Login(ctx, &gulmv1.LoginRequest{LoginId: id, Process: "lease", Program: &gulmv1.Program{LeaseMs: leaseMs}})
		return err
	})
	if err != nil || j.Only {
		return id, logout, err
	}
	if err := heirs.Open(n.Socket); err != nil {
		return id, logout, err
	}
	return id, logout, heirs.KeepOverExec()
}
