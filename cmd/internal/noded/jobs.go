package noded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
)

const (
	// jobDir in the run directory has the jobs of the programs.
	jobDir = "jobs"
	// familyPeriod is the longest pause between two looks at the processes that keep the locks of a finished program.
	familyPeriod = 50 * time.Millisecond
	// logoutPatience is how long a logout waits for processes that are exiting, so that the lock is free when it returns.
	logoutPatience = 200 * time.Millisecond
	// maxKeepers is how many processes of one program the servers show.
	maxKeepers = 8
	// maxJobText bounds the texts of a request.
	maxJobText = 4096
)

func (p process) inJob() jobtree.Process { return jobtree.Process{PID: p.pid, Started: p.started} }

// descriptor returns how the path of the program's lock descriptor ends.
func (r *record) descriptor() string { return "/" + familyDir + "/" + r.LoginID }

// AddJob implements gulmv1.LocalServiceServer.
func (s localService) AddJob(ctx context.Context, req *gulmv1.AddJobRequest) (*gulmv1.AddJobReply, error) {
	p := s.forwarder.programs
	r, err := s.forwarder.own(ctx, req.GetLoginId())
	switch streams := req.GetStreams(); {
	case err != nil:
		return nil, err
	case p.hasLoggedOut(r):
		return nil, errLoggedOut
	case len(streams) > 3 || slices.ContainsFunc(streams, func(id string) bool { return id == "" || len(id) > maxJobText }):
		return nil, gulmerr.New(gulmerr.ErrInvalid, "streams: want up to 3, of 1 to %d bytes each", maxJobText)
	case req.GetLeaseMs() < 0 || req.GetLeaseMs() > 1<<32:
		return nil, gulmerr.New(gulmerr.ErrInvalid, "lease_ms is %d, which is negative or too large", req.GetLeaseMs())
	case !mayName(ctx, req.GetLockspace()):
		return nil, gulmerr.New(gulmerr.ErrPermission, "this socket is for another lockspace")
	case req.GetMaxTimeMs() < 0:
		return nil, gulmerr.New(gulmerr.ErrInvalid, "max_time_ms is %d, which is negative", req.GetMaxTimeMs())
	case max(len(req.GetLockspace()), len(req.GetLock())) > maxJobText:
		return nil, gulmerr.New(gulmerr.ErrInvalid, "lockspace and lock: want up to %d bytes each", maxJobText)
	}
	logins := []string{r.LoginID}
	for _, id := range req.GetOuterLoginIds() {
		// One that is over, or belongs to another node daemon, has no lock to keep here.
		if outer, err := s.forwarder.own(ctx, id); err == nil && !slices.Contains(logins, outer.LoginID) {
			logins = append(logins, outer.LoginID)
		}
	}
	j, err := newJob(r, req)
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}
	lease := newLeaseDeadlines(time.Duration(req.GetLeaseMs())*time.Millisecond, s.forwarder.node.Expiry())
	deadline := cmp.Or(lease.Kill, p.leaseOf(r).Kill) // the lease of an application ends all its jobs
	if deadline != 0 {
		done, err := p.admitLeased(s.forwarder.node.Expiry())
		if err != nil {
			return nil, err
		}
		defer done()
	}
	noCgroup, err := p.jobs.Add(j, logins, deadline, cmp.Or(p.noCgroup, text.Clip(req.GetNoCgroup(), maxJobText)))
	if err == nil {
		err = p.setTerms(r, j.ID, lease, req)
	}
	if err != nil {
		_ = p.dropJob(j.ID, j.Owner) // it may not have been added
		return nil, p.recordError("the job", err)
	}
	return &gulmv1.AddJobReply{Job: j.ID, NoCgroup: noCgroup, EnforcesTerms: true, TracksParent: j.OfParent}, nil
}

// newJob returns the job that a program asks for.
func newJob(r *record, req *gulmv1.AddJobRequest) (*jobtree.Job, error) {
	j := jobtree.New(r.process().inJob(), r.UID)
	j.Streams, j.Descriptor = req.GetStreams(), r.descriptor()
	if req.GetParent() {
		return j, j.AdoptParent()
	}
	j.Only = req.GetCommandOnly()
	if req.GetExec() {
		j.Become()
	}
	return j, nil
}

// mayName reports whether the caller's socket permits the lockspace that a report would name. Older libraries name none.
func mayName(ctx context.Context, lockspace []byte) bool {
	c, err := callerOf(ctx)
	if err != nil {
		return false
	}
	only := c.socket.confinedTo()
	return only == "" || len(lockspace) == 0 || only == string(lockspace)
}

// forOwner makes a call that concerns a job of the caller, who need not be logged in any more.
func forOwner(ctx context.Context, do func(owner jobtree.Process) error) error {
	c, err := callerOf(ctx)
	if err != nil {
		return gulmerr.New(gulmerr.ErrPermission, "%v", err)
	}
	if err := do(c.inJob()); err != nil {
		return gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}
	return nil
}

// JobStarted implements gulmv1.LocalServiceServer.
func (s localService) JobStarted(ctx context.Context, req *gulmv1.JobStartedRequest) (*gulmv1.JobStartedReply, error) {
	return &gulmv1.JobStartedReply{}, forOwner(ctx, func(owner jobtree.Process) error {
		return s.forwarder.programs.jobs.Started(req.GetJob(), owner, int(req.GetPid()))
	})
}

// DoomJob implements gulmv1.LocalServiceServer.
func (s localService) DoomJob(ctx context.Context, req *gulmv1.DoomJobRequest) (*gulmv1.DoomJobReply, error) {
	return &gulmv1.DoomJobReply{}, forOwner(ctx, func(owner jobtree.Process) error {
		if req.GetInDoubt() {
			s.forwarder.programs.announceDoubt(req.GetJob(), owner)
		}
		return s.forwarder.programs.jobs.Doom(req.GetJob(), owner)
	})
}

// KillJob implements gulmv1.LocalServiceServer.
func (s localService) KillJob(ctx context.Context, req *gulmv1.KillJobRequest) (*gulmv1.KillJobReply, error) {
	return &gulmv1.KillJobReply{}, forOwner(ctx, func(owner jobtree.Process) error {
		if job := req.GetUnreported(); job != nil {
			defer s.reportLate(ctx, req.GetJob(), owner, job)
		} else if req.GetInDoubt() {
			s.forwarder.programs.announceDoubt(req.GetJob(), owner)
		}
		return s.forwarder.programs.jobs.Kill(req.GetJob(), owner)
	})
}

// reportLate is for a job that its owner has killed and told by itself.
func (s localService) reportLate(ctx context.Context, id string, owner jobtree.Process, job *gulmv1.AddJobRequest) {
	p, process := s.forwarder.programs, fmt.Sprintf("application[%d]", owner.PID)
	if r, err := s.forwarder.own(ctx, job.GetLoginId()); err == nil {
		process = r.String()
	}
	if len(job.GetLockspace()) == 0 || !mayName(ctx, job.GetLockspace()) {
		return
	}
	if s.forwarder.pace(ctx, 1) != nil { // it becomes an entry in the servers' log
		return
	}
	lockspace, lock := text.Clip(string(job.GetLockspace()), maxKillText), text.Clip(string(job.GetLock()), maxKillText)
	p.report(killedJob{Key: id, Lockspace: lockspace, Lock: lock, Process: process, Reason: lockInDoubt})
}

// announceDoubt is for a job that its owner is about to end because its lock is in doubt.
func (p *programs) announceDoubt(job string, owner jobtree.Process) {
	for _, r := range p.list() {
		if r.process().inJob() == owner {
			k := &killing{programs: p, pass: p.newPass(), r: r}
			k.carryOut(func(k *killing) {
				k.announceJobs(lockInDoubt, func(id string, _ time.Duration) bool { return id == job })
			})
			p.inBackground(k.record)
		}
	}
}

// DropJob implements gulmv1.LocalServiceServer.
func (s localService) DropJob(ctx context.Context, req *gulmv1.DropJobRequest) (*gulmv1.DropJobReply, error) {
	return &gulmv1.DropJobReply{}, forOwner(ctx, func(owner jobtree.Process) error { return s.forwarder.programs.dropJob(req.GetJob(), owner) })
}

// isInherited reports whether a process has the lock descriptor of a program open.
func (p *programs) isInherited(r *record) bool {
	f, err := os.Open(filepath.Join(p.dir, familyDir, r.LoginID))
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	defer f.Close()
	return errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK)
}

// awaitFamily waits until no process keeps the locks of a finished program: none of its jobs, and none with its descriptor.
// It calls kept after each look that has found some, and returns false if kept does or the daemon ends.
func (p *programs) awaitFamily(r *record, kept func(keepers []jobtree.Named) bool) bool {
	for pause := time.Millisecond; ; pause = min(2*pause, familyPeriod) {
		inherited := p.isInherited(r)
		keepers, done := p.jobs.Keepers(r.LoginID)
		if done && !inherited {
			return p.ctx.Err() == nil
		}
		if !kept(keepers) || !p.pause(pause) {
			return false
		}
	}
}

// outwaitFamily is awaitFamily for any time. Meanwhile the servers show the processes.
func (p *programs) outwaitFamily(r *record) bool {
	defer p.setKeepers(r, nil)
	var holders []jobtree.Named
	scanned, scanPause, logged := time.Now(), logoutPatience, false
	return p.awaitFamily(r, func(keepers []jobtree.Named) bool {
		if len(keepers) == 0 { // only a scan of /proc names those that have nothing but the descriptor
			holders = slices.DeleteFunc(slices.Clone(holders), func(h jobtree.Named) bool { return !h.Alive() })
			if len(holders) == 0 && time.Since(scanned) > scanPause {
				holders, scanned, scanPause = jobtree.Holders(r.descriptor(), 0, 0), time.Now(), min(4*scanPause, time.Minute)
			}
			keepers = holders
		}
		if len(keepers) > 0 && !logged {
			logged = true
			p.log.Info("program has ended, its children keep its locks", "process", r, "session", p.session(r))
		}
		p.setKeepers(r, keepers)
		return true
	})
}

// deferLogout reports whether processes keep the locks of a program that logs out after its jobs. Its watcher then ends the session.
func (p *programs) deferLogout(r *record) bool {
	began := time.Now()
	if p.awaitFamily(r, func([]jobtree.Named) bool { return time.Since(began) < logoutPatience }) {
		return false
	}
	p.logOutAfterJobs(r)
	return true
}

// setKeepers tells the servers which processes keep the locks of a program.
func (p *programs) setKeepers(r *record, keepers []jobtree.Named) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Equal(r.keepers, keepers) {
		return
	}
	r.keepers = keepers
	p.showKeepers()
}

// showKeepers tells the servers what keeps the locks of all finished programs. The caller holds mu.
func (p *programs) showKeepers() {
	var all []*gulmv1.Keepers
	for _, r := range p.byID {
		if len(r.keepers) == 0 && r.holdUntil == 0 {
			continue
		}
		shown := &gulmv1.Keepers{Session: r.Session, Count: uint32(len(r.keepers)), HoldUntilMs: r.holdUntil}
		for _, k := range r.keepers[:min(len(r.keepers), maxKeepers)] {
			shown.Processes = append(shown.Processes, &gulmv1.Keeper{Pid: uint32(k.PID), Name: []byte(k.Name)})
		}
		all = append(all, shown)
	}
	p.servers.showKeepers(all)
}

// showKeepers implements servers.
func (f *forwarder) showKeepers(all []*gulmv1.Keepers) { f.node.ShowKeepers(all) }

// killLostJobs kills the jobs of a program whose session is over: others may have its locks, and nothing else tells a command.
func (k *killing) killLostJobs() {
	if k.afterSearch || k.jobs.Has(k.r.LoginID) { // the holders of the descriptor may outlast the jobs
		k.order(killOrder{reason: sessionOver, signal: unix.SIGKILL})
	}
}

// killAllJobs is for the end of the node's session.
func (p *programs) killAllJobs() { p.startKill(p.list(), (*killing).killLostJobs) }
