package jobtree

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// A search examines every process of the machine, so its cost has no bound. No lock of a job is held during one, and concurrent
// callers share it.
var (
	markSearch   = sharedSearch[*marked]{run: func(queries []*marked) { searchMarks(queries, stat.marks) }}
	holderSearch = sharedSearch[Descriptor]{run: searchHolders}
	searches     atomic.Uint64
)

// Searches returns how often this process has searched /proc.
func Searches() uint64 { return searches.Load() }

// sharedSearch runs one search at a time, for all queries that have come since the previous one began.
type sharedSearch[Query any] struct {
	run func([]Query)

	// running is held during a search. It is taken before mu.
	running sync.Mutex
	mu      sync.Mutex
	// next has not begun. It is nil while no query waits.
	next *batch[Query]
}

type batch[Query any] struct {
	queries []Query
	once    sync.Once
}

// answer returns when a search that began after the call has answered the queries.
func (s *sharedSearch[Query]) answer(queries ...Query) {
	if len(queries) == 0 {
		return
	}
	s.mu.Lock()
	if s.next == nil {
		s.next = &batch[Query]{}
	}
	b := s.next
	b.queries = append(b.queries, queries...)
	s.mu.Unlock()

	b.once.Do(func() {
		s.running.Lock()
		defer s.running.Unlock()
		s.mu.Lock()
		s.next = nil
		s.mu.Unlock()
		searches.Add(1)
		s.run(b.queries)
	})
}

// eachProcess calls examine for the living processes, the youngest first. It lists them again until none is new, since a process may
// fork and exit meanwhile. A process for which examine returns false comes again, and is returned if it never succeeds. After an
// error any process may have been left out.
func eachProcess(examine func(stat) (done bool)) (undone []stat, failed error) {
	seen := map[int]bool{}
	for round, again := 0, true; again && round < rounds; round++ {
		var found []stat
		var all []int
		all, failed = listNumbers("/proc")
		again, undone = failed != nil, nil
		for _, pid := range all {
			if seen[pid] {
				continue
			}
			s, err := readListed(pid)
			if err == nil && !s.exited {
				found = append(found, s)
			}
			err = unlessGone(err)
			seen[pid], again, failed = err == nil, true, cmp.Or(failed, err)
		}
		slices.SortFunc(found, func(a, b stat) int { return cmp.Compare(b.Started, a.Started) })
		for _, s := range found {
			if !examine(s) {
				seen[s.PID], undone = false, append(undone, s)
			}
		}
	}
	return undone, failed
}

// marked is a query for the processes that have the ID of a job in their environment.
type marked struct {
	id string
	// pipe, unless "", is the name of an open file that makes a process count too.
	pipe string
	// Only processes that the user uid may kill count, and that have not started before since.
	uid   int
	since uint64

	found []Process
	// unsure: such a process may have been overlooked.
	unsure bool
	// failed: another search may do better. It implies unsure.
	failed bool
}

// covers reports whether the query is for a process. If that is not known, the answer becomes unsure.
func (q *marked) covers(s stat) bool {
	if s.Started < q.since {
		return false
	}
	may, err := mayKill(q.uid, s.PID)
	q.unsure = q.unsure || err != nil
	return may
}

// note adds a process with these marks, if the query is for it.
func (q *marked) note(s stat, ids []string) {
	if slices.Contains(ids, q.id) && q.covers(s) {
		q.found = append(q.found, s.Process)
	}
}

// searchMarks answers queries with the job IDs that marks reads.
func searchMarks(queries []*marked, marks func(stat) (ids []string, known bool)) {
	byID, byPipe, since := map[string][]*marked{}, map[string][]*marked{}, uint64(math.MaxUint64)
	for _, q := range queries {
		byID[q.id], since = append(byID[q.id], q), min(since, q.since)
		if q.pipe != "" {
			byPipe[q.pipe] = append(byPipe[q.pipe], q)
		}
	}
	unreadable, err := eachProcess(func(s stat) bool {
		if s.Started < since {
			return true
		}
		ids, known := marks(s)
		for _, id := range ids {
			for _, q := range byID[id] {
				q.note(s, ids)
			}
		}
		return notePipes(s, byPipe) && known
	})
	for _, q := range queries {
		q.unsure, q.failed = q.unsure || err != nil, IsTransient(err)
	}
	for _, s := range unreadable {
		for _, q := range queries {
			if q.covers(s) || !s.Alive() { // one that has exited no longer shows its user, and may have forked
				q.unsure = true
			}
		}
	}
}

// notePipes adds a process to the queries whose pipe it has open. It returns false after a failed call.
func notePipes(s stat, byPipe map[string][]*marked) (known bool) {
	if len(byPipe) == 0 {
		return true
	}
	paths, err := openFiles(s.PID)
	for _, path := range paths {
		for _, q := range byPipe[path] {
			if q.covers(s) {
				q.found = append(q.found, s.Process)
			}
		}
	}
	return err == nil || errors.Is(err, fs.ErrPermission)
}

// Descriptor is a query of FindHolders.
type Descriptor struct {
	// Suffix, UID and Since are the arguments of Holders.
	Suffix string
	UID    int
	Since  uint64
	// Found is called with each holder as soon as it is found, perhaps by another goroutine. The search waits for it.
	Found func(Named)
	// Failed, unless nil, is called at the end of a search that may have overlooked a holder because a call has failed.
	Failed func()
}

// FindHolders is Holders for any number of descriptors, in one search. The youngest holders are found first.
func FindHolders(descriptors []Descriptor) { holderSearch.answer(descriptors...) }

// Holders returns the processes that have a file open whose path ends with suffix. It searches /proc. It leaves out those that
// the user uid may not kill if they have started before since: they cannot descend from a process that started then, and any
// service that accepts descriptors can be made to hold this one.
func Holders(suffix string, uid int, since uint64) []Named {
	var found []Named
	FindHolders([]Descriptor{{Suffix: suffix, UID: uid, Since: since, Found: func(holder Named) { found = append(found, holder) }}})
	slices.SortFunc(found, func(a, b Named) int { return a.PID - b.PID })
	return found
}

func searchHolders(descriptors []Descriptor) {
	// The index by the last bytes keeps the cost of an open file from growing with the number of queries.
	keySize := math.MaxInt
	for _, d := range descriptors {
		keySize = min(keySize, len(d.Suffix))
	}
	key := func(path string) string { return path[max(len(path)-keySize, 0):] }
	byKey := map[string][]*Descriptor{}
	for i, d := range descriptors {
		byKey[key(d.Suffix)] = append(byKey[key(d.Suffix)], &descriptors[i])
	}

	undone, err := eachProcess(func(s stat) bool {
		if s.PID == os.Getpid() {
			return true
		}
		paths, failed := openFiles(s.PID)
		held := map[*Descriptor]bool{}
		for _, path := range paths {
			for _, d := range byKey[key(path)] {
				held[d] = held[d] || strings.HasSuffix(path, d.Suffix)
			}
		}
		for d, has := range held {
			if has && s.Started < d.Since {
				var err error
				held[d], err = mayKill(d.UID, s.PID)
				failed = cmp.Or(failed, err)
			}
		}
		if failed != nil && !errors.Is(failed, fs.ErrPermission) {
			return false
		}
		for d, has := range held {
			if has {
				d.Found(s.Named)
			}
		}
		return true
	})
	for _, d := range descriptors {
		if d.Failed != nil && (err != nil || len(undone) > 0) {
			d.Failed()
		}
	}
}

// openFiles returns linkOf for all descriptors of a process. It saves the kernel the lookup of their directory.
func openFiles(pid int) (paths []string, failed error) {
	dir, err := os.Open(procPath(pid, "fd"))
	if err != nil {
		return nil, unlessGone(orGone(err))
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	failed = unlessGone(orGone(err))
	fd, link := int(dir.Fd()), make([]byte, unix.PathMax)
	for _, name := range names {
		size, err := unix.Readlinkat(fd, name, link)
		if err == nil {
			paths = append(paths, strings.TrimSuffix(string(link[:size]), deletedSuffix))
		}
		failed = cmp.Or(failed, unlessNameless(err))
	}
	return paths, failed
}
