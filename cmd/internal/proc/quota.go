package proc

import (
	"sync"
	"syscall"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/gulmerr"
)

// Kind is something that a process can have.
type Kind int

// The kinds. Watches are the streams that only observe. They are apart so that a leak of them cannot delay a request for a lock.
const (
	Sessions Kind = iota
	Connections
	Calls
	Watches
	// Package programs counts the last two, and only notes their refusals here.
	Jobs
	Leases
	kinds
)

// String returns a plural.
func (k Kind) String() string {
	return [kinds]string{"sessions", "connections", "unfinished calls", "watches", "jobs", "jobs and applications with a lease"}[k]
}

// included is how many of each kind come with a session.
var included = [kinds]int{Connections: 1, Calls: 4, Watches: 1}

const (
	// minShare is the least that a user may have of each kind beyond its sessions, unless descriptors are short.
	minShare = 2048
	// sessionFiles are the descriptors of a session: its connection, and the one with which the daemon waits for its end.
	sessionFiles = 2
	// spareConnections are for the calls about jobs. A process with a session gets them even if its user has no share left.
	spareConnections = 2
	// The reserve is a quarter of the descriptors, up to maxReserve. Of the rest, a sixteenth is only for root.
	reservePart, maxReserve, rootPart = 4, 4096, 16
	// userParts: a user can take so many descriptors for each one that it leaves to the others.
	userParts = 3
)

// OpenFiles returns how many files this process may have open. That can change while it runs.
func OpenFiles() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 1024
	}
	return int(min(limit.Cur, 1<<20))
}

func reserve(files int) int { return min(files/reservePart, maxReserve) }

// QuotaProcess is a process as the ledger knows it. Lockspace is as in jobtree.User.
type QuotaProcess struct {
	PID, UID  int
	Lockspace string
}

func (p QuotaProcess) user() jobtree.User { return jobtree.User{UID: p.UID, Lockspace: p.Lockspace} }

// counts has a number for each kind.
type counts [kinds]int

// extra returns how many of a kind the sessions of a process do not include.
func (c counts) extra(k Kind) int { return max(c[k]-included[k]*c[Sessions], 0) }

// user is what the processes of one user have.
type user struct {
	// processes has no zero counts. extra is the sum of their counts.extra.
	processes map[int]counts
	extra     counts
}

func (u *user) files() int { return sessionFiles*u.extra[Sessions] + u.extra[Connections] }

// Ledger counts what each user has. It is safe for concurrent use.
type Ledger struct {
	share     int
	openFiles func() int
	// Refused has a value after each refusal, unless it had one already.
	Refused chan struct{}

	mu sync.Mutex
	// users has only those that have something. files is the sum of their descriptors.
	users map[jobtree.User]*user
	files int
	// refusals has the latest one of each user; see Complaints.
	refusals map[jobtree.User]*refusal
	// turnedAway are the connections that stay open only to be told of their refusal, the oldest first.
	turnedAway []*conn
}

// NewQuota returns an empty Ledger for a daemon whose users may each have so many sessions. openFiles is OpenFiles, except in tests.
func NewQuota(sessionsPerUser int, openFiles func() int) *Ledger {
	return &Ledger{
		share: max(2*min(sessionsPerUser, 1<<20), minShare), openFiles: openFiles, Refused: make(chan struct{}, 1),
		users: map[jobtree.User]*user{}, refusals: map[jobtree.User]*refusal{},
	}
}

// Take counts one more of a kind until release is called, which may be repeated. A process that has a session is refused with
// gulmerr.ErrUnavailable, so that it tries again, and any other with gulmerr.ErrLimit.
func (l *Ledger) Take(p QuotaProcess, k Kind) (release func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.admits(p, k) {
		return l.count(p, k), nil
	}
	l.noteRefusal(p.user(), k, 0)
	reason := gulmerr.ErrLimit
	if k != Sessions && l.userOf(p).processes[p.PID][Sessions] > 0 {
		reason = gulmerr.ErrUnavailable
	}
	return nil, gulmerr.New(reason, "the node daemon accepts no more %v from this process or its user: see gulm_tool status", k)
}

// CountSession is Take for a session that exists already, and so cannot be refused.
func (l *Ledger) CountSession(p QuotaProcess) (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count(p, Sessions)
}

func (l *Ledger) userOf(p QuotaProcess) *user {
	if u := l.users[p.user()]; u != nil {
		return u
	}
	return &user{}
}

// admits reports whether a process may have one more of a kind.
func (l *Ledger) admits(p QuotaProcess, k Kind) bool {
	u := l.userOf(p)
	has := u.processes[p.PID]
	if has[k] < included[k]*has[Sessions] {
		return true
	}
	room := l.share - u.extra[k]
	switch k {
	case Sessions: // their number has a setting of its own
		return l.filesFor(p) > 0
	case Connections:
		if has[Sessions] > 0 && has.extra(k) < spareConnections {
			return l.freeFiles(p) > 0
		}
		room = min(room, l.filesFor(p))
	}
	return has.extra(k) < room
}

// freeFiles returns how many descriptors are left for root, or for all other users together.
func (l *Ledger) freeFiles(p QuotaProcess) int {
	files := l.openFiles()
	files -= reserve(files)
	if !p.user().IsRoot() {
		files -= files / rootPart
	}
	return files - l.files
}

// filesFor returns how many more descriptors the user of a process may take.
func (l *Ledger) filesFor(p QuotaProcess) int {
	free := l.freeFiles(p)
	if p.user().IsRoot() {
		return free
	}
	return (userParts*free - l.userOf(p).files()) / (userParts + 1)
}

func (l *Ledger) count(p QuotaProcess, k Kind) (release func()) {
	l.add(p, k, 1)
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.add(p, k, -1)
	})
}

func (l *Ledger) add(p QuotaProcess, k Kind, n int) {
	u := l.users[p.user()]
	if u == nil {
		u = &user{processes: map[int]counts{}}
		l.users[p.user()] = u
	}
	before, after := u.processes[p.PID], u.processes[p.PID]
	after[k] += n

	l.files -= u.files()
	for k := range kinds { // a session changes what is extra of the others
		u.extra[k] += after.extra(k) - before.extra(k)
	}
	l.files += u.files()

	u.processes[p.PID] = after
	if after == (counts{}) {
		delete(u.processes, p.PID)
	}
	if len(u.processes) == 0 {
		delete(l.users, p.user())
	}
}
