package jobtree

import (
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lock_gulmd/proto/host"
)

const (
	// tendPeriod is how often the registry looks at a job without a cgroup. One with a cgroup needs that only for its removal,
	// and for processes that were moved out of it, and gets it every cgroupTends times.
	tendPeriod  = 100 * time.Millisecond
	cgroupTends = 10
	// restFactor bounds the CPU time that a large job costs: the next look at it comes that many times as long after the last
	// one as that took, or after maxRest.
	restFactor = 20
	maxRest    = 2 * time.Second
	// startTimeout is how long a job is kept for a command that does not start.
	startTimeout = time.Minute
)

// Errors of a Registry.
var (
	ErrUnknown  = errors.New("the caller has no such job")
	ErrNotChild = errors.New("the process is not a child of the caller")
)

// record is a job as its file has it.
type record struct {
	Job
	// Logins name the sessions whose locks the job keeps, at least one.
	Logins []string `json:"logins"`
	// Deadline is the silence of the node after which the job must be killed, 0 for none.
	Deadline time.Duration `json:"deadline,omitempty"`
	// Killed: the children that it still forks are killed too.
	Killed bool `json:"killed,omitempty"`
	// Condemned: Condemn has returned it.
	Condemned bool `json:"condemned,omitempty"`
	// Released: ReleaseParent has ended it, or it is that of Reserve. Only its cgroup remains to be removed.
	Released bool `json:"released,omitempty"`
}

// decodeRecord returns false for a file that was being written: it has no ID, or not the one of its name.
func decodeRecord(name string, data []byte) (r record, ok bool) {
	err := json.Unmarshal(data, &r)
	return r, err == nil && r.ID == name
}

// entry is a job in a registry. ID, Owner, UID, ConfinedTo, OfParent, Logins and Deadline never change; mu guards the rest.
type entry struct {
	// tended: a goroutine of tendAll is at work on it.
	tended atomic.Bool
	// mu is never held during a search, since a signal needs it.
	mu sync.Mutex
	record
	// saved is the content of its file.
	saved string
	added time.Time
	// over: it has no keepers and will have none. Only its cgroup remains to be removed.
	over bool
	// keepers are those of the last look, and restUntil is when the next one is due.
	keepers   []Named
	restUntil time.Time
}

// Registry has the jobs of a node daemon, each in a file for the daemon's next process. A job stays until its last keeper
// has exited, even if its session ends before. It is safe for concurrent use.
type Registry struct {
	dir string
	log *slog.Logger

	// moving is held while cgroups are made or dissolved, so that an application is not moved out of one that its next job needs.
	moving sync.Mutex
	// swept is when stale cgroups were last removed. moving guards it.
	swept time.Time
	// sharers has the cgroup of each job of AdoptParent that still needs it, by ID. moving guards it.
	sharers map[string]cgroup
	// expectsMove: the newest job with a cgroup moved its owner there, and ExpectJob was not called since.
	expectsMove atomic.Bool
	// warned is when the last warning about a job without a cgroup was logged.
	warned atomic.Pointer[time.Time]

	tending sync.WaitGroup
	closed  chan struct{}

	mu   sync.Mutex
	jobs map[string]*entry
	// byLogin has the same jobs, and no empty list.
	byLogin map[string][]*entry
	// reserved has what Reserve has made, by session. These are in neither of the other maps.
	reserved map[string]*entry
	// tends: a goroutine tends the jobs. It runs while there are any.
	tends bool
}

// Open returns the registry in a directory that does not outlive the boot, with the jobs of the process that ran before.
// Files whose names begin with a dot are left to the caller.
func Open(dir string, log *slog.Logger) (*Registry, error) {
	r := &Registry{dir: dir, log: log, closed: make(chan struct{}), jobs: map[string]*entry{}, byLogin: map[string][]*entry{}, sharers: map[string]cgroup{}}
	r.reserved = map[string]*entry{}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var loaded []*entry
	for _, f := range files {
		if strings.HasPrefix(f.Name(), ".") {
			continue
		}
		data, err := []byte(nil), errors.New("not a regular file")
		if f.Type().IsRegular() {
			data, err = host.ReadFile(filepath.Join(dir, f.Name()), host.MaxText)
		}
		if IsTransient(err) {
			return nil, err
		}
		if err != nil { // one file must not leave all other jobs unsupervised
			log.Error("record of a job cannot be read", "file", filepath.Join(dir, f.Name()), "err", err)
			continue
		}
		job, ok := decodeRecord(f.Name(), data)
		if !ok {
			_ = os.Remove(filepath.Join(dir, f.Name())) // it was being written
			continue
		}
		e := &entry{record: job, saved: string(data), added: time.Now(), over: job.Released}
		r.noteSharer(e)
		loaded = append(loaded, e)
	}
	for _, e := range loaded {
		r.insert(e)
	}
	return r, nil
}

// Close stops tending the jobs. They continue.
func (r *Registry) Close() {
	r.mu.Lock()
	if !r.isClosed() {
		close(r.closed)
	}
	r.mu.Unlock()
	r.tending.Wait()
	for _, e := range r.all() {
		r.with(e, func() {}) // see signal
	}
}

func (r *Registry) all() []*entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.jobs))
}

func (r *Registry) isClosed() bool {
	select {
	case <-r.closed:
		return true
	default:
		return false
	}
}

func (r *Registry) insert(e *entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.jobs[e.ID] = e
	for _, login := range e.Logins {
		r.byLogin[login] = append(r.byLogin[login], e)
	}
	if !r.tends && !r.isClosed() {
		r.tends = true
		r.tending.Go(r.tendAll)
	}
}

// of returns the jobs of a session.
func (r *Registry) of(login string) []*entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.byLogin[login])
}

// save writes the file of a job if it has changed. The caller holds e.mu.
func (r *Registry) save(e *entry) error {
	data, err := json.Marshal(&e.record)
	if err != nil || string(data) == e.saved {
		return err
	}
	if err := host.ReplaceFile(filepath.Join(r.dir, e.ID), data); err != nil {
		return err
	}
	e.saved = string(data)
	return nil
}

// with calls do for a job that is not over, and saves what has changed. With a full directory the last file stays valid.
func (r *Registry) with(e *entry, do func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.over {
		do()
	}
	if !e.over { // else its file may have been removed during a search
		_ = r.save(e)
	}
}

// search is the function search for a caller that holds mu. It releases mu meanwhile.
func (e *entry) search(q *marked) *marked {
	if q == nil {
		return nil
	}
	e.mu.Unlock()
	defer e.mu.Lock()
	return search(q)
}

// Add records a job of some sessions before its command starts. deadline is for KillOverdue. Unless noCgroup says why not, it makes
// a cgroup for the job, or gives it that of Reserve, which can change j.ID. It returns why the job has none, "" if it has one or needs none.
func (r *Registry) Add(j *Job, logins []string, deadline time.Duration, noCgroup string) (string, error) {
	e := &entry{record: record{Job: *j, Logins: logins, Deadline: deadline}, added: time.Now()}
	var err error
	if noCgroup == "" && !j.isAlone() && !r.useReserved(e) {
		if err = r.place(e); err != nil && !IsTransient(err) {
			noCgroup, err = err.Error(), nil
		}
	}
	if err == nil {
		err = r.save(e)
	}
	j.ID, e.over = e.ID, err != nil
	r.insert(e)
	if last, now := r.warned.Load(), time.Now(); err == nil && noCgroup != "" && (last == nil || now.Sub(*last) > time.Hour) {
		r.warned.Store(&now)
		r.log.Warn("job has no cgroup, some of its processes may go unnoticed", "process", j.Owner.PID, "reason", noCgroup)
	}
	return noCgroup, err
}

func (r *Registry) place(e *entry) error {
	r.moving.Lock()
	defer r.moving.Unlock()
	err := e.place(func() error { return r.save(e) })
	if err != nil && e.Cgroup != "" {
		_ = r.leaveCgroup(e) // most often it was not made
		e.Cgroup = ""
	}
	r.noteSharer(e)
	r.expectsMove.Store(err == nil && e.Root != Process{})
	return err
}

// ExpectJob is for a login that may be followed by Add. The kernel lets a move between cgroups wait for an RCU grace period, often
// over 10 ms, unless another one has just done so. Moving this process to where it is overlaps that wait with the login.
func (r *Registry) ExpectJob() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed() || !r.expectsMove.Swap(false) {
		return
	}
	r.tending.Go(func() {
		self, _ := readStat(os.Getpid())
		if home, err := cgroupOf(self.Process); err == nil {
			_ = home.take(self.Process) // only speed depends on it
		}
	})
}

// owned returns a job of owner.
func (r *Registry) owned(id string, owner Process) (*entry, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.jobs[id]; e != nil && e.Owner == owner {
		return e, nil
	}
	return nil, ErrUnknown
}

// Started records the command of a job; see Job.Started. A repeated call changes nothing.
func (r *Registry) Started(id string, owner Process, pid int) error {
	e, err := r.owned(id, owner)
	if err != nil {
		return err
	}
	r.with(e, func() {
		if e.Root == (Process{}) {
			err = e.Started(pid)
		}
	})
	return err
}

// Drop forgets a job whose command was not started.
func (r *Registry) Drop(id string, owner Process) error {
	e, err := r.owned(id, owner)
	if err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.over = true
	r.remove(e)
	return nil
}

// Doom is Job.Doom for a job of owner.
func (r *Registry) Doom(id string, owner Process) error {
	e, err := r.owned(id, owner)
	if err == nil && r.signalAll(e, 0) != nil {
		r.with(e, func() { e.AllDoomed = true })
	}
	return err
}

// Kill kills the keepers of a job, and continues until none is left. It does not wait for that.
func (r *Registry) Kill(id string, owner Process) error {
	e, err := r.owned(id, owner)
	if err == nil {
		_ = r.signalAll(e, syscall.SIGKILL) // tend repeats it
	}
	return err
}

// signalAll signals the known keepers of a job, and then those that a search finds.
func (r *Registry) signalAll(e *entry, s syscall.Signal) error {
	_, err := r.signal(e, s)
	if searched, _ := r.search([]*entry{e}); searched { // tend makes up for one that has failed
		_, err = r.signal(e, s)
	}
	return err
}

// Search makes the processes known that only their environment connects with the jobs of some sessions. It searches /proc once,
// and only if one of the jobs has no cgroup. It reports whether it has, and whether calls have failed so that the search is to be repeated.
func (r *Registry) Search(logins []string) (searched, failed bool) {
	var jobs []*entry
	for _, login := range logins {
		jobs = append(jobs, r.of(login)...)
	}
	return r.search(jobs)
}

func (r *Registry) search(jobs []*entry) (searched, failed bool) {
	queries := map[*entry]*marked{}
	for _, e := range jobs {
		e.mu.Lock()
		if q := e.query(); q != nil && !e.over {
			queries[e] = q
		}
		e.mu.Unlock()
	}
	markSearch.answer(slices.Collect(maps.Values(queries))...)
	for e, q := range queries {
		failed = failed || q.failed
		if len(q.found) > 0 {
			r.with(e, func() { e.survey(q) })
		}
	}
	return len(queries) > 0, failed
}

func (r *Registry) signal(e *entry, s syscall.Signal) ([]Process, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.over {
		return nil, nil
	}
	e.Killed = e.Killed || s == syscall.SIGKILL
	err := e.signal(s, nil)
	if !e.Killed { // else the next job need not wait for the file: tend saves it, if the job lives that long
		_ = r.save(e) // as in with
	}
	return slices.Clone(e.Doomed), err
}

// Signal sends a signal to the known keepers of all jobs of a session, and returns them. It does not search; see Search. SIGKILL
// continues until no keeper is left.
func (r *Registry) Signal(login string, s syscall.Signal) (got []Process) {
	for _, e := range r.of(login) {
		keepers, _ := r.signal(e, s) // tend repeats SIGKILL
		got = append(got, keepers...)
	}
	return got
}

// DoomAll is Signal with 0, for a caller that sends a signal by itself. After an error it must not, but try again.
func (r *Registry) DoomAll(login string) (doomed []Process, failed error) {
	for _, e := range r.of(login) {
		keepers, err := r.signal(e, 0)
		doomed, failed = append(doomed, keepers...), errors.Join(failed, err)
	}
	return doomed, failed
}

// KillOverdue is Signal with SIGKILL for the jobs of a session whose deadline a silence has reached. It reports whether there are any.
func (r *Registry) KillOverdue(login string, silence time.Duration) (some bool) {
	for _, e := range r.of(login) {
		if e.isOverdue(silence) {
			_, _ = r.signal(e, syscall.SIGKILL) // tend repeats it
			some = true
		}
	}
	return some
}

// HasOverdue reports whether KillOverdue would find a job of any session.
func (r *Registry) HasOverdue(silence time.Duration) bool {
	return slices.ContainsFunc(r.all(), func(e *entry) bool { return e.isOverdue(silence) })
}

func (e *entry) isOverdue(silence time.Duration) bool {
	return e.Deadline != 0 && silence >= e.Deadline
}

// Leased returns how many jobs have a deadline.
func (r *Registry) Leased() (count int) {
	for _, e := range r.all() {
		if e.Deadline != 0 {
			count++
		}
	}
	return count
}

// Has reports whether a session has a job.
func (r *Registry) Has(login string) bool { return len(r.of(login)) > 0 }

// Runs reports whether a job of a session has a process that keeps the lock, or is about to start one. With leased, only jobs
// with a deadline count.
func (r *Registry) Runs(login string, leased bool) (some bool) {
	for _, e := range r.of(login) {
		if leased && e.Deadline == 0 {
			continue
		}
		r.with(e, func() {
			if starting := e.Root == (Process{}) && e.Owner.Alive(); !starting {
				e.look()
			}
			some = some || !e.over
		})
	}
	return some
}

// Keepers is Job.Keepers for all jobs of a session. The caller knows that its application starts no more commands.
func (r *Registry) Keepers(login string) (keepers []Named, done bool) {
	done = true
	for _, e := range r.of(login) {
		r.with(e, func() {
			keepers = append(keepers, e.look()...)
			done = done && e.over
		})
	}
	return keepers, done
}

// look returns the keepers, and sets over. The caller holds mu, which is released during a search.
func (e *entry) look() []Named {
	if len(e.keepers) > 0 && time.Now().Before(e.restUntil) && e.keepers[0].Alive() {
		return e.keepers
	}
	defer e.rest(time.Now())
	keepers, done := e.findKeepers(e.search)
	e.keepers, e.over = keepers, e.over || done
	if e.Killed && !e.over {
		_ = e.signal(syscall.SIGKILL, nil) // the next look repeats it
	}
	return e.keepers
}

func (e *entry) rest(lookBegan time.Time) {
	e.restUntil = time.Now().Add(min(restFactor*time.Since(lookBegan), maxRest))
}

// Clean removes what is left of the finished jobs of a session, and of Reserve.
func (r *Registry) Clean(login string) {
	r.unreserve(login)
	for _, e := range r.of(login) {
		e.mu.Lock()
		r.remove(e)
		e.mu.Unlock()
	}
}

// remove removes a job if it is over, unless its cgroup must stay for now. It reports whether it has. The caller holds e.mu.
func (r *Registry) remove(e *entry) bool {
	if !e.over || e.Cgroup != "" && !r.removeCgroup(e) {
		return false
	}
	_ = os.Remove(filepath.Join(r.dir, e.ID)) // else the next process finds the job over
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.jobs, e.ID)
	for _, login := range e.Logins {
		if r.byLogin[login] = slices.DeleteFunc(r.byLogin[login], func(other *entry) bool { return other == e }); len(r.byLogin[login]) == 0 {
			delete(r.byLogin, login)
		}
	}
	return true
}

func (r *Registry) removeCgroup(e *entry) bool {
	r.moving.Lock()
	defer r.moving.Unlock()
	if time.Since(r.swept) > time.Hour {
		r.swept = time.Now()
		cgroup(e.Cgroup).parent().removeStale()
	}
	return r.leaveCgroup(e) == nil
}

// tendAll tends the jobs until there are none.
func (r *Registry) tendAll() {
	tick := time.NewTicker(tendPeriod)
	defer tick.Stop()
	for round := 1; ; round++ {
		select {
		case <-r.closed:
			return
		case <-tick.C:
		}
		r.mu.Lock()
		all := slices.Collect(maps.Values(r.jobs))
		r.tends = len(all) > 0
		r.mu.Unlock()
		if len(all) == 0 {
			return
		}
		for _, e := range all {
			r.tendInBackground(e, round%cgroupTends == 0)
		}
	}
}

// tendInBackground lets the jobs that need a search share it.
func (r *Registry) tendInBackground(e *entry, withCgroups bool) {
	if !e.tended.CompareAndSwap(false, true) {
		return
	}
	r.tending.Go(func() {
		defer e.tended.Store(false)
		r.tend(e, withCgroups)
	})
}

// tend follows a job, and removes it when it is over.
func (r *Registry) tend(e *entry, withCgroups bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.Cgroup != "" && !e.Killed && !withCgroups {
		return
	}
	starting := e.Root == Process{} && e.Owner.Alive() && time.Since(e.added) < startTimeout
	switch {
	case e.over:
	case starting && e.Killed:
		_ = e.signal(syscall.SIGKILL, e.search(e.query())) // the next call repeats it
	case e.Killed || !starting && !e.Root.Alive():
		e.look()
	case time.Now().After(e.restUntil):
		began := time.Now()
		e.Follow()
		e.rest(began)
	}
	if !e.over {
		_ = r.save(e) // as in with
	}
	r.remove(e)
}
