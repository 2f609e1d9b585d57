package noded

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/smallfile"
	"lock_gulmd/proto/timing"
)

// Folders in the run folder.
const (
	recordDir = "programs"
	// familyDir has a file for each program that the program and its children keep locked.
	familyDir = "families"
)

// retryPeriod is the pause before another attempt to end a session.
const retryPeriod = 200 * time.Millisecond

// record is what the daemon knows of a program. It is in a file before the servers are asked to log the
// program in, so that a session is never left without a process that ends it.
type record struct {
	LoginID string `json:"login_id"`
	// Session is 0 while the servers have not answered.
	Session uint64            `json:"session"`
	PID     int               `json:"pid"`
	UID     int               `json:"uid"`
	Started uint64            `json:"started"`
	Name    string            `json:"name"`
	OnEnd   client.ProgramEnd `json:"on_end"`
	// Job is as in its login.
	Job gulmv1.JobWait `json:"job,omitempty"`
	// Lockspaces are the only ones that it may join; none for all.
	Lockspaces []string `json:"lockspaces,omitempty"`
	// Daemon is the session of the node daemon on which this one depends. Lease has the silences of it
	// after which the program is ended; see guardLeases.
	Daemon uint64         `json:"daemon"`
	Lease  leaseDeadlines `json:"lease"`
	// LoggedOut: the program has asked for its logout, so its session ends although it runs.
	LoggedOut bool `json:"logged_out,omitempty"`
	// AfterJobs: that logout waits for its jobs.
	AfterJobs bool `json:"after_jobs,omitempty"`
	// Hold delays the end of its session; see awaitHold.
	Hold minHold `json:"hold,omitzero"`
	// Terms say when its jobs are ended, and Ending whether that has begun.
	Terms  jobTerms `json:"terms,omitzero"`
	Ending ending   `json:"ending,omitzero"`

	// calling is full during calls to the servers, so that no late login follows the logout.
	calling chan struct{}
	// over: the servers have no session for it, and no call may start one. Only the owner of calling uses it.
	over bool
	// unconfirmed passes the error of an attempt to end the session to a logout that waits at that moment.
	unconfirmed chan error
	// forgotten ends the watcher, and unwatched is closed then.
	unwatched <-chan struct{}
	forgotten context.CancelFunc
	// saving is held while its file is written or removed. It is taken after programs.mu.
	saving sync.Mutex
	// killing is held while a kill is announced, so that no signal overtakes that. It is taken before programs.mu.
	killing sync.Mutex
	// judged counts the passes that hold killing or wait for it.
	judged  atomic.Int32
	warning warning
	remains remains
	// due: its watcher has decided to end its session. It is set before finished, and never cleared.
	due atomic.Bool
	// finished: its job has ended, and only Hold keeps the session.
	finished atomic.Bool
	// holdUntil is when that hold ends, unix milliseconds, for display; 0 outside awaitHold.
	holdUntil int64
	// keepers are the processes that keep its locks after it has finished.
	keepers []jobtree.Named
}

func newRecord() *record {
	return &record{calling: make(chan struct{}, 1), unconfirmed: make(chan error)}
}

// beginCall waits until no other call to the servers is under way for the program. endCall ends the call.
func (r *record) beginCall(ctx context.Context) error {
	select {
	case r.calling <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *record) endCall() { <-r.calling }

func (r *record) process() process { return process{r.PID, r.UID, r.Started} }

func (r *record) String() string { return fmt.Sprintf("%s[%d]", r.Name, r.PID) }

// daemonSession is the session of the node daemon, with its expiry time.
type daemonSession struct {
	number uint64
	expiry time.Duration
}

// servers is what the list of programs needs of the lock servers.
type servers interface {
	// endSession ends the session of a program that has ended. It returns nil if there is none.
	endSession(ctx context.Context, r *record) error
	// showKeepers says which processes keep the locks of finished programs.
	showKeepers(all []*gulmv1.Keepers)
}

// programs has the programs of this machine. It watches each until it has ended, and ends its session.
type programs struct {
	dir     string
	servers servers
	kernel  kernel
	log     *slog.Logger
	jobs    *jobtree.Registry
	killed  *killReports
	// noCgroup says why no job gets a cgroup, "" if they do.
	noCgroup string
	// serversHold: the lock servers keep the minimum holds of finished jobs, as in a leases-only cluster. It is set before restore.
	serversHold bool

	ctx      context.Context
	cancel   context.CancelFunc
	watchers sync.WaitGroup
	// leasedLimit is maxLeased, except in tests. admitting is held from the check of that limit until the newcomer counts.
	leasedLimit int
	admitting   sync.Mutex
	// background counts the goroutines of inBackground.
	background atomic.Int32

	mu   sync.Mutex
	byID map[string]*record
	// failed are programs that have ended although their end means the failure of the node.
	failed []string
	// abandoned are the newest login IDs of abandon, up to maxAbandoned. A late login cannot reach the daemon's next process.
	abandoned []string
}

func newPrograms(dir string, s servers, k kernel, log *slog.Logger) (*programs, error) {
	p := &programs{dir: dir, servers: s, kernel: k, log: log, leasedLimit: maxLeased, byID: map[string]*record{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	for _, folder := range []string{recordDir, familyDir} {
		if err := remakeDir(filepath.Join(dir, folder), 0o755); err != nil {
			return nil, err
		}
	}
	p.killed = openKillReports(dir, log)
	if err := p.load(); err != nil {
		return nil, err
	}
	if err := remakeDir(filepath.Join(dir, jobDir), 0o700); err != nil {
		return nil, err
	}
	var err error
	if p.jobs, err = jobtree.Open(filepath.Join(dir, jobDir), log); err != nil {
		return nil, err
	}
	p.guardAll() // at once: this process may not live long
	p.watchers.Go(p.guardLeases)
	p.killUnrecorded()
	return p, nil
}

// load reads the records of the process that ran before.
func (p *programs) load() error {
	files, err := os.ReadDir(filepath.Join(p.dir, recordDir))
	if err != nil {
		return err
	}
	for _, f := range files {
		if !f.Type().IsRegular() {
			continue
		}
		data, err := smallfile.Read(filepath.Join(p.dir, recordDir, f.Name()), smallfile.Text)
		r := newRecord()
		if err != nil || json.Unmarshal(data, r) != nil || r.LoginID != f.Name() {
			continue // a file that was being written: the servers were not asked yet. For a damaged one see killUnrecorded
		}
		p.byID[r.LoginID] = r
	}
	return nil
}

// restore takes over the programs of the process that ran before.
func (p *programs) restore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.byID {
		p.watch(r)
	}
}

// add records a program that is about to log in, and watches it. A repeated login finds its record.
func (p *programs) add(c caller, req *gulmv1.LoginRequest, daemon daemonSession) (*record, error) {
	if req.GetProgram().GetLeaseMs() != 0 && p.find(req.GetLoginId()) == nil {
		done, err := p.admitLeased(daemon.expiry)
		if err != nil {
			return nil, err
		}
		defer done()
	}
	id := hex.EncodeToString(req.GetLoginId())
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.byID[id]; r != nil {
		if r.process() != c.process {
			return nil, gulmerr.New(gulmerr.ErrPermission, "this session belongs to %v", r)
		}
		return r, nil
	}
	if slices.Contains(p.abandoned, id) {
		return nil, errLoggedOut
	}
	r := newRecord()
	r.LoginID, r.PID, r.UID, r.Started, r.Name = id, c.pid, c.uid, c.started, req.GetProcess()
	r.Job = req.GetJob()
	r.OnEnd, r.Lockspaces = client.ProgramEnd(req.GetProgram().GetOnEnd()), c.socket.lockspaces
	r.Daemon, r.Lease = daemon.number, newLeaseDeadlines(time.Duration(req.GetProgram().GetLeaseMs())*time.Millisecond, daemon.expiry)
	err := p.save(r)
	if err == nil {
		err = p.makeFamily(r)
	}
	if errors.Is(err, unix.ENOSPC) {
		_ = os.Remove(filepath.Join(p.dir, recordDir, id)) // it may not exist
		return nil, p.recordError("the application", err)
	}
	if err != nil {
		return nil, err
	}
	p.beginWaiting(r)
	p.byID[id] = r
	p.watch(r)
	return r, nil
}

// makeFamily creates the file that the program and its children keep locked.
func (p *programs) makeFamily(r *record) error {
	path := filepath.Join(p.dir, familyDir, r.LoginID)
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

// loggedIn records the session of a program.
func (p *programs) loggedIn(r *record, session uint64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.Session = session
	if err := p.save(r); err != nil {
		return p.recordError("the session", err)
	}
	return nil
}

// loggedOut records that a program has stopped using its locks, so that its end means nothing any more. A new watcher ends its session.
func (p *programs) loggedOut(r *record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.LoggedOut || p.byID[r.LoginID] != r {
		return
	}
	r.LoggedOut = true
	if err := p.save(r); err != nil {
		p.log.Warn("logout of a program is not recorded", "process", r, "err", err)
	}
	r.forgotten()
	p.watch(r)
}

// hasLoggedOut reports whether a program has asked for its logout.
func (p *programs) hasLoggedOut(r *record) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.LoggedOut
}

// save writes a record. The caller holds mu.
func (p *programs) save(r *record) error { return p.beginSave(r)() }

// beginSave takes the content of a record. The caller holds mu, and must call write, for which it need not.
func (p *programs) beginSave(r *record) (write func() error) {
	data, err := json.Marshal(r)
	r.saving.Lock()
	return func() error {
		defer r.saving.Unlock()
		if err != nil {
			return err
		}
		return smallfile.Replace(filepath.Join(p.dir, recordDir, r.LoginID), data)
	}
}

// forget removes a program whose session has ended.
func (p *programs) forget(r *record) {
	p.jobs.Clean(r.LoginID)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byID[r.LoginID] != r {
		return
	}
	delete(p.byID, r.LoginID)
	_ = p.endWaiting(r) // without the record its file means nothing
	r.forgotten()
	r.saving.Lock()
	defer r.saving.Unlock()
	for _, folder := range []string{familyDir, recordDir} { // in this order; see killUnrecorded
		if err := os.Remove(filepath.Join(p.dir, folder, r.LoginID)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			p.log.Warn("record of an ended program is not removed", "err", err)
		}
	}
}

// find returns the program that a login ID belongs to, nil if there is none.
func (p *programs) find(loginID []byte) *record {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byID[hex.EncodeToString(loginID)]
}

// list returns the programs, by pid.
func (p *programs) list() []*record {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make([]*record, 0, len(p.byID))
	for _, r := range p.byID {
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b *record) int { return a.PID - b.PID })
	return all
}

// sessions returns the sessions of all programs.
func (p *programs) sessions() []uint64 {
	var all []uint64
	for _, r := range p.list() {
		if session := p.session(r); session != 0 {
			all = append(all, session)
		}
	}
	return all
}

// session returns the session of a program, 0 while it is not logged in.
func (p *programs) session(r *record) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Session
}

// count returns how many programs a user has.
func (p *programs) count(uid int) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.byID {
		if r.UID == uid {
			n++
		}
	}
	return n
}

// watch waits for the end of a program, and ends its session.
func (p *programs) watch(r *record) {
	ctx, cancel := context.WithCancel(p.ctx)
	r.forgotten, r.unwatched = cancel, ctx.Done()
	if ctx.Err() != nil {
		return // the next process of the daemon watches it
	}
	loggedOut, afterJobs := r.LoggedOut, r.AfterJobs
	p.watchers.Go(func() {
		defer cancel()
		if loggedOut {
			if !afterJobs || p.outwaitFamily(r) {
				p.end(r)
			}
			return
		}
		err := p.kernel.awaitEnd(ctx, r.process())
		if ctx.Err() != nil {
			return // it has logged out, or this process ends
		}
		if err != nil {
			p.log.Error("cannot see when a program ends: its locks stay held", "process", r, "err", err)
			return
		}
		if p.obeyNote(r) {
			return
		}
		if r.OnEnd == client.FenceNode && p.session(r) != 0 { // without a session it has begun no work
			if p.kernel.stopKind() != stopForShutdown { // the logout of the node leaves its locks held until the next boot
				p.fail(r)
			}
			return
		}
		if !p.outwaitFamily(r) {
			return
		}
		p.end(r)
	})
}

// end ends the session of a program that has ended or logged out, however long the servers are away.
func (p *programs) end(r *record) {
	r.due.Store(true)
	if !p.awaitHold(r) {
		return
	}
	for {
		err := p.servers.endSession(p.ctx, r)
		if err == nil {
			if !p.hasLoggedOut(r) {
				p.log.Info("session of a program has ended", "process", r, "session", p.session(r))
			}
			p.forget(r)
			return
		}
		select {
		case r.unconfirmed <- err:
		default:
		}
		if !p.pause(retryPeriod) {
			return
		}
	}
}

// pause returns false if the daemon ends meanwhile.
func (p *programs) pause(d time.Duration) bool { return timing.Sleep(p.ctx, d) }

// fail records that a program has ended whose end means the failure of the node.
func (p *programs) fail(r *record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.log.Error("program has ended without a logout, and its work may go on: the node is to be fenced", "process", r, "session", r.Session)
	p.failed = append(p.failed, r.String())
}

// failure returns the error that stops the node's heartbeats, nil while they go on.
func (p *programs) failure() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.failed) == 0 {
		return nil
	}
	return fmt.Errorf("%s has ended without a logout, and its work may go on", p.failed[0])
}

// close stops watching. The programs go on.
func (p *programs) close() {
	p.mu.Lock()
	p.cancel() // no watcher is started from now on
	p.mu.Unlock()
	p.watchers.Wait()
	p.finishKills(exitPatience)
	p.jobs.Close()
}
