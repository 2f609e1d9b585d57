package jobtree

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// eachProcess calls examine for the living processes, the youngest first. It lists them again until none is new, since a process may
// fork and exit meanwhile. A process for which examine returns false comes again.
func eachProcess(examine func(stat) (done bool)) {
	seen := map[int]bool{}
	for round, again := 0, true; again && round < rounds; round++ {
		var found []stat
		all, err := listNumbers("/proc")
		again = err != nil
		for _, pid := range all {
			if seen[pid] {
				continue
			}
			s, err := readListed(pid)
			if err == nil && !s.exited {
				found = append(found, s)
			}
			seen[pid], again = unlessGone(err) == nil, true
		}
		slices.SortFunc(found, func(a, b stat) int { return cmp.Compare(b.Started, a.Started) })
		for _, s := range found {
			seen[s.PID] = examine(s)
		}
	}
}

// Descriptor is a query of FindHolders.
type Descriptor struct {
	// Suffix is how the path of the open file ends.
	Suffix string
	// Processes that the user UID may not kill are left out if they have started before Since: they cannot descend from a process
	// that started then, and any service that accepts descriptors can be made to hold this one.
	UID   int
	Since uint64
	// Found is called with each holder as soon as it is found. The search waits for it.
	Found func(Named)
}

// FindHolders finds the processes that have some files open, the youngest first. It examines every process of the machine once, so
// its cost has no bound. After a failed call it may have overlooked some.
func FindHolders(descriptors []Descriptor) {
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

	eachProcess(func(s stat) bool {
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
}

// openFiles returns the names of the open files of a process. It saves the kernel the lookup of their directory.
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
