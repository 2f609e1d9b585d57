package programs

import (
	"context"
	"encoding/hex"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

// RecordDir, in the run directory, has the records.
const RecordDir = "programs"

// DaemonSession is the session of the node daemon, with its expiry time.
type DaemonSession struct {
	Number uint64
	Expiry time.Duration
}

// Servers is what programs need of the node daemon's session.
type Servers interface {
	// AskLogin asks the master for the session of a program. A repetition gets the same one. Of more, which may be nil, it passes
	// on First and TakesOver.
	AskLogin(ctx context.Context, r *Record, more *gulmv1.LoginRequest) (*gulmv1.LoginReply, error)
	// AskLogout asks the master to end that session. ended says that the program has not logged out.
	AskLogout(ctx context.Context, r *Record, session uint64, ended bool) error
	// ShowKeepers says which processes keep the locks of finished programs.
	ShowKeepers(all []*gulmv1.Keepers)
	// Expiry returns the node's expiry time.
	Expiry() time.Duration
	// Pace returns when the caller may cause so many calls to the servers.
	Pace(ctx context.Context, calls int) error
}

// Kernel is what this package asks the operating system.
type Kernel interface {
	jobs.Kernel
	// ShutsDown reports whether the machine is shutting down.
	ShutsDown() bool
}

// Programs has the programs of this machine. It watches each until it has ended, and ends its session.
type Programs struct {
	dir     string
	servers Servers
	kernel  Kernel
	Log     *slog.Logger
	jobs    *jobs.Table
	killed  *killReports
	// Quota counts the sessions, and learns of refusals. It may be replaced before Restore.
	Quota *proc.Ledger

	ctx      context.Context
	cancel   context.CancelFunc
	watchers sync.WaitGroup
	// stopped: StopWatching has been called.
	stopped atomic.Bool
	// jobLimit and leasedLimit are maxJobs and maxLeased, except in tests.
	jobLimit, leasedLimit int
	// admitting is held from the check of leasedLimit until the newcomer counts.
	admitting sync.Mutex
	// lingering counts the finished programs whose locks other processes keep.
	lingering atomic.Int32

	// ending has the sessions whose records have an Order. Heartbeats read it, and must not wait for mu.
	ending sync.Map
	// askedUnits has the time since boot of the newest request for each systemd.Unit.
	askedUnits sync.Map

	mu   sync.Mutex
	byID map[string]*Record
	// failed are programs that have ended although their end means the failure of the node.
	failed []string
	// abandoned are the newest login IDs of abandon, up to maxAbandoned. A late login cannot reach the daemon's next process.
	abandoned []string
}

// Open reads the records in a run directory, and guards their leases from now on. A caller that wants no more than that passes
// nil for s.
func Open(dir string, s Servers, k Kernel, cgroups jobs.Cgroups, log *slog.Logger) (*Programs, error) {
	p := &Programs{dir: dir, servers: s, kernel: k, Log: log, jobLimit: maxJobs, leasedLimit: maxLeased, byID: map[string]*Record{}}
	p.Quota = proc.NewQuota(0, proc.OpenFiles)
	p.ctx, p.cancel = context.WithCancel(context.Background())
	for _, folder := range []string{RecordDir, names.FamilyDir} {
		if err := remakeDir(filepath.Join(dir, folder), 0o755); err != nil {
			return nil, err
		}
	}
	p.killed = openKillReports(dir, k.Uptime, log)
	if err := p.load(); err != nil {
		return nil, err
	}
	if err := remakeDir(filepath.Join(dir, jobs.Dir), 0o700); err != nil {
		return nil, err
	}
	families, err := os.ReadDir(filepath.Join(dir, names.FamilyDir))
	if err != nil {
		return nil, err
	}
	// Announce runs in other goroutines from now on, and does not use p.jobs.
	p.jobs, err = jobs.Open(jobs.Config{RunDir: dir, Kernel: k, Log: log, Cgroups: cgroups, Recall: p.recall, Announce: p.noteKill})
	if err != nil {
		return nil, err
	}
	for _, r := range p.List() {
		p.repairClaims(r)
		p.obeyOrder(r)
	}
	p.jobs.Enforce()
	p.killUnrecorded(families)
	p.watchers.Go(p.stopInheritedUnits)
	return p, nil
}

// Add records a program that is about to log in, and watches it. A repeated login finds its record.
func (p *Programs) Add(c Caller, req *gulmv1.LoginRequest, asked Request, daemon DaemonSession) (*Record, error) {
	p.jobs.ExpectJob()
	if req.GetProgram().GetLeaseMs() != 0 && p.Find(req.GetLoginId()) == nil {
		done, err := p.admitLeased(c.User(), daemon.Expiry)
		if err != nil {
			return nil, err
		}
		defer done()
	}
	r, isNew, err := p.addRecord(c, req, asked, daemon)
	if isNew && r.Lease.Kill != 0 {
		err = p.beginWaiting(r)
	}
	return r, err
}

func (p *Programs) addRecord(c Caller, req *gulmv1.LoginRequest, asked Request, daemon DaemonSession) (_ *Record, isNew bool, _ error) {
	id := hex.EncodeToString(req.GetLoginId())
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.byID[id]; r != nil {
		if r.process() != c.Process {
			return nil, false, gulmerr.New(gulmerr.ErrPermission, "this session belongs to %v", r)
		}
		return r, false, nil
	}
	if slices.Contains(p.abandoned, id) {
		return nil, false, ErrLoggedOut
	}
	r := newRecord()
	r.LoginID, r.PID, r.UID, r.Started, r.Name = id, c.PID, c.UID, c.Started, req.GetProcess()
	r.Job, r.Request = req.GetJob(), asked
	r.OnEnd, r.Lockspaces = client.ProgramEnd(req.GetProgram().GetOnEnd()), c.Lockspaces
	p.noteRun(r, req.GetRun())
	r.Daemon, r.Lease = daemon.Number, newLeaseDeadlines(time.Duration(req.GetProgram().GetLeaseMs())*time.Millisecond, daemon.Expiry)
	err := p.save(r)
	if err == nil {
		err = p.makeFamily(r)
	}
	if err == nil {
		err = p.share(r, names.FamilyDir)
	}
	if err != nil {
		for _, folder := range []string{names.FamilyDir, RecordDir} {
			_ = os.Remove(filepath.Join(p.dir, folder, id)) // it may not exist
		}
		return nil, false, p.recordError("the application", err)
	}
	p.byID[id] = r
	p.watch(r)
	return r, true, nil
}

// makeFamily creates the file that the program and its children keep locked.
func (p *Programs) makeFamily(r *Record) error {
	path := filepath.Join(p.dir, names.FamilyDir, r.LoginID)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if os.Getuid() == r.UID {
		return nil
	}
	return f.Chown(r.UID, -1)
}

// forget removes a program whose session has ended.
func (p *Programs) forget(r *Record) {
	select {
	case <-r.gone: // a new login may have its ID
		return
	default:
	}
	r.ordering.Lock()
	r.isForgotten = true
	r.ordering.Unlock()
	p.jobs.Release(r.LoginID, false) // a login that was rejected has had no logout
	p.jobs.Forget(r.LoginID)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byID[r.LoginID] != r {
		return
	}
	delete(p.byID, r.LoginID)
	p.ending.Delete(r.Session)
	proc.RemoveMark(p.dir, r.LoginID)
	p.unshare(r)
	r.stderr.Close()
	r.stderr = nil
	close(r.gone)
	r.forgotten()
	r.saving.Lock()
	defer r.saving.Unlock()
	for _, folder := range []string{names.FamilyDir, RecordDir} { // in this order; see killUnrecorded
		if err := os.Remove(filepath.Join(p.dir, folder, r.LoginID)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			p.Log.Warn("record of an ended application is not removed", "err", err)
		}
	}
}

// Find returns the program that a login ID belongs to, nil if there is none.
func (p *Programs) Find(loginID []byte) *Record {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byID[hex.EncodeToString(loginID)]
}

// List returns the programs, by pid.
func (p *Programs) List() []*Record {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make([]*Record, 0, len(p.byID))
	for _, r := range p.byID {
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b *Record) int { return a.PID - b.PID })
	return all
}

// Sessions returns the sessions of all programs.
func (p *Programs) Sessions() []uint64 {
	var all []uint64
	for _, r := range p.List() {
		if session := p.Session(r); session != 0 {
			all = append(all, session)
		}
	}
	return all
}

// Session returns the session of a program, 0 while it is not logged in.
func (p *Programs) Session(r *Record) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Session
}

// Count returns how many programs a user has.
func (p *Programs) Count(user jobtree.User) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.byID {
		if r.user() == user {
			n++
		}
	}
	return n
}

// Pause returns false if the daemon ends meanwhile.
func (p *Programs) Pause(d time.Duration) bool { return timing.Sleep(p.ctx, d) }

// Context returns a context that ends with Cancel or StopWatching.
func (p *Programs) Context() context.Context { return p.ctx }

// Cancel tells the watchers to stop, and leaves the deadlines of jobs to the guard.
func (p *Programs) Cancel() {
	p.cancelWatchers()
	p.jobs.Close()
}

func (p *Programs) cancelWatchers() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cancel() // no watcher is started from now on
}

// StopWatching ends all work but that for the deadlines of jobs: a search can make its waits longer than the margin between SIGKILL
// and the end of a lease. The programs go on.
func (p *Programs) StopWatching() {
	if p.stopped.Swap(true) {
		return
	}
	p.cancelWatchers()
	p.watchers.Wait()
	p.FinishKills(ExitPatience)
}

// Close stops watching, and then leaves the deadlines to the guard. The last kills get a moment to be recorded.
func (p *Programs) Close() {
	p.StopWatching()
	p.jobs.Close()
	p.FinishKills(stopPeriod)
}
