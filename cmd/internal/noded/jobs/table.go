package jobs

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/timing"
)

// Dir in the run directory has the files of the jobs and their claims.
const Dir = "jobs"

// ErrUnknown rejects a call about a job that is over, or belongs to another process.
var ErrUnknown = errors.New("the caller has no such job")

// Kernel is what a Table asks the operating system.
type Kernel interface {
	proc.Kernel
	// StartGuard starts a process that calls Guard, and returns it with the other end of its line.
	StartGuard(runDir string) (jobtree.Process, net.Conn, error)
}

// Config is what a Table needs of the node daemon.
type Config struct {
	RunDir  string
	Kernel  Kernel
	Log     *slog.Logger
	Cgroups Cgroups
	// Recall completes a stored claim from the record of its session. It returns false if there is none.
	Recall func(*Claim) bool
	// Announce is called before the first signal of a kill, and report after it. Neither may call the Table.
	Announce func(Kill) (report func())
}

// Table has the jobs of a node. A job stays until its last process has exited, even if its sessions end before. It is safe for
// concurrent use.
type Table struct {
	Config
	// isGuard: it is the guard's copy, which has only leased claims and changes no file but the kill marks.
	isGuard bool
	guard   guardLine
	// stop ends the goroutines that loops counts.
	stop  context.CancelFunc
	loops sync.WaitGroup

	// moving is held while cgroups are made or removed, so that an application is not moved out of one that its next job needs. It is
	// taken after job.mu, and guards sweptAt and hasMounted.
	moving     sync.Mutex
	sweptAt    time.Time
	hasMounted bool
	// expectsMove: the newest job with a cgroup has moved its command there, and ExpectJob was not called since.
	expectsMove atomic.Bool

	// mu is taken last, and is never held during a look at a process.
	mu     sync.Mutex
	jobs   map[string]*job
	claims map[string]*claim
	// byLogin has the same claims, the oldest first, and no empty list.
	byLogin map[string][]*claim
	// reserved has the jobs of Reserve, by login.
	reserved map[string]*job
	// warned has the job for which a process has had SIGTERM, and told that for which a command has had its line. Jobs can be nested.
	warned, told map[jobtree.Process]*job
	// toSearch are the jobs that await the next search. isSearching: a goroutine will take them.
	toSearch    map[*job]bool
	isSearching bool
	// notices was made at noticesAt.
	notices   *proc.NoticeSender
	noticesAt time.Time
	// busy counts the goroutines of actions and searches.
	busy int
}

// claim is a Claim in a table. Table.mu guards it.
type claim struct {
	Claim
	job *job
	// isOrdered: an order for one of its sessions has reached the job. hasEnded: its session is gone.
	isOrdered, hasEnded bool
}

// job is a tree of processes with its life.
type job struct {
	// id names its file and its cgroup. It is that of its claim, unless its claims are shared.
	id string

	// mu guards the next fields. It is held during a survey, which can block while a process hangs in exec.
	mu   sync.Mutex
	tree jobtree.Tree
	// saved is the content of its file.
	saved string
	// isRemoved: it is no longer in the table.
	isRemoved bool

	// Table.mu guards the rest.
	claims map[string]*claim
	life   joblife.Job
	// outline is tree without Known, and last the newest survey. isDone: it has no process, and only a search could add one.
	outline jobtree.Tree
	last    jobtree.Survey
	isDone  bool
	// unmerged is a file that the guard has read during a survey.
	unmerged *record
	// changedAt is when it last got or lost a claim.
	changedAt time.Time
	// tendAt is when its next survey is due.
	tendAt time.Time
	action action
}

func newTable(cfg Config) *Table {
	return &Table{
		Config: cfg, jobs: map[string]*job{}, claims: map[string]*claim{}, byLogin: map[string][]*claim{}, reserved: map[string]*job{},
		warned: map[jobtree.Process]*job{}, told: map[jobtree.Process]*job{}, toSearch: map[*job]bool{}, guard: guardLine{turn: make(chan struct{}, 1)},
	}
}

// Open returns the table with the jobs of the process that ran before. It keeps their deadlines from now on.
func Open(cfg Config) (*Table, error) {
	t := newTable(cfg)
	if err := t.restore(); err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	t.stop = stop
	t.Enforce() // at once: this process may not live long
	t.repeat(ctx, period, t.Enforce)
	t.repeat(ctx, period, func() { t.tendAll(ctx) })
	t.repeat(ctx, guardPeriod, func() { t.keepGuard(ctx) })
	return t, nil
}

func (t *Table) repeat(ctx context.Context, pause time.Duration, do func()) {
	t.loops.Go(func() {
		for timing.Sleep(ctx, pause) {
			do()
		}
	})
}

// Close leaves the deadlines to the guard and the next process. The jobs continue, and orders are still carried out. It may be repeated.
func (t *Table) Close() {
	t.stop()
	t.loops.Wait()
	t.guard.hangUp()
}

// jobByID returns a job, which it adds if there is none. The caller holds mu.
func (t *Table) jobByID(id string) *job {
	if t.jobs[id] == nil {
		t.jobs[id] = &job{id: id, claims: map[string]*claim{}, changedAt: time.Now(), tendAt: time.Now().Add(period)}
	}
	return t.jobs[id]
}

// lockJob is jobByID with job.mu locked.
func (t *Table) lockJob(id string) *job {
	for {
		t.mu.Lock()
		j := t.jobByID(id)
		t.mu.Unlock()
		if j.mu.Lock(); !j.isRemoved {
			return j
		}
		j.mu.Unlock()
	}
}

// attach adds a claim to a job. The caller holds mu.
func (t *Table) attach(j *job, added Claim) *claim {
	c := &claim{Claim: added, job: j}
	j.claims[c.ID], t.claims[c.ID], j.changedAt = c, c, time.Now()
	for _, login := range c.Logins {
		t.byLogin[login] = append(t.byLogin[login], c)
	}
	return c
}

// detach undoes attach. A job that is no longer wanted for any claim begins a new life. The caller holds mu.
func (t *Table) detach(c *claim) {
	j := c.job
	delete(j.claims, c.ID)
	delete(t.claims, c.ID)
	for _, login := range c.Logins {
		if t.byLogin[login] = slices.DeleteFunc(t.byLogin[login], func(other *claim) bool { return other == c }); len(t.byLogin[login]) == 0 {
			delete(t.byLogin, login)
		}
	}
	j.changedAt = time.Now()
	for _, other := range j.claims {
		if other.Condemned || other.isOrdered {
			return
		}
	}
	for _, p := range j.action.warned {
		delete(t.warned, p)
	}
	if t.told[j.outline.Root] == j {
		delete(t.told, j.outline.Root)
	}
	j.life, j.action.warned, j.action.owed = joblife.Job{}, nil, nil
}

// all returns the jobs.
func (t *Table) all() []*job {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.jobs))
}

// of returns the claims of a session.
func (t *Table) of(login string) []*claim {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.byLogin[login])
}

// owned returns a claim of owner.
func (t *Table) owned(id string, owner jobtree.Process) (*claim, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.claims[id]; c != nil && c.Owner == owner {
		return c, nil
	}
	return nil, ErrUnknown
}

// Has reports whether a session has a job.
func (t *Table) Has(login string) bool { return len(t.of(login)) > 0 }

// Covers reports whether a job of a session includes the program that has logged in.
func (t *Table) Covers(login string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.byLogin[login], (*claim).coversOwner)
}

func (c *claim) coversOwner() bool { return c.isShared() || c.job.outline.Root == c.Owner }

// Usage counts the claims of a user, and those of them that have a lease.
type Usage struct{ Jobs, Leased int }

// Usage returns what each user with a job has.
func (t *Table) Usage() map[jobtree.User]Usage {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[jobtree.User]Usage{}
	for _, c := range t.claims {
		user := jobtree.User{UID: c.UID, Lockspace: c.ConfinedTo}
		has := all[user]
		has.Jobs++
		if c.IsLeased() {
			has.Leased++
		}
		all[user] = has
	}
	return all
}

// MayBeStopped returns the commands of a session's jobs, and their other processes that were last seen stopped. They may have exited.
func (t *Table) MayBeStopped(login string) (all []jobtree.Process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.byLogin[login] {
		if j := c.job; !j.isDone {
			all = append(append(all, j.outline.Root), j.last.Stopped...)
		}
	}
	return all
}

// Enclosing returns the sessions that cannot end before a process has exited. A script can release its lock while its children run, so
// its sessions count only with ofScripts.
func (t *Table) Enclosing(p jobtree.Process, ofScripts bool) (logins []string, _ error) {
	lineage := sync.OnceValues(func() (jobtree.Lineage, error) { return jobtree.LineageOf(p) }) // most often no command runs
	for _, j := range t.all() {
		var claimed []string
		t.mu.Lock()
		for _, c := range j.claims {
			if c.ID == j.id || ofScripts && c.OfParent {
				claimed = append(claimed, c.Logins...)
			}
		}
		tree := j.outline
		tree.Known = j.last.Processes()
		t.mu.Unlock()
		if claimed == nil {
			continue
		}
		if lineage, err := lineage(); err != nil {
			return nil, err
		} else if tree.Includes(lineage) {
			logins = append(logins, claimed...)
		}
	}
	return logins, nil
}
