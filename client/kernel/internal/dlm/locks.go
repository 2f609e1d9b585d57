package dlm

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

const (
	// locksPerMessage bounds a part of an answer, so that it does not delay a heartbeat.
	locksPerMessage = 256
	// locksPerResource is how many locks of a resource are listed.
	locksPerResource = 4096
)

// ListLocks answers a question of the lock servers for the locks of the kernel's DLM. It does not wait for that. A question that
// comes before the DLM is controlled has no answer.
func (c *Controller) ListLocks(q *gulmv1.KernelLocksQuery) {
	if !c.ready.Load() || c.ctx.Err() != nil {
		return
	}
	if !c.listing.CompareAndSwap(false, true) {
		c.servers.SendKernelLocks(&gulmv1.KernelLocks{Id: q.GetId(), Missing: []string{"it is still reading locks for another query"}, Last: true})
		return
	}
	c.tasks.Go(func() {
		defer c.listing.Store(false)
		l := &lister{query: q, kernel: c.Kernel, own: c.Number(), send: c.servers.SendKernelLocks, until: time.Now().Add(time.Duration(q.GetTimeMs()) * time.Millisecond)}
		for _, name := range c.Lockspaces() {
			if wanted := q.GetRequest().GetLockspace(); wanted == "" || wanted == names.KernelLockspace(name) {
				if c.dlm() != machine.DLMOfServers {
					l.list(name)
				} else if !q.GetRequest().GetContended() { // the lock servers have all others
					l.addLocal(name, c.Master)
				}
				l.addFiles(c.servers.ServedRanges(names.KernelLockspace(name), l.wantsFile))
			}
		}
		l.flush(true)
	})
}

// lister sends the answer to a question, in parts of bounded size.
type lister struct {
	query  *gulmv1.KernelLocksQuery
	kernel Kernel
	own    int // number of this node
	send   func(*gulmv1.KernelLocks)
	until  time.Time

	listed int // resources
	part   gulmv1.KernelLocks
	locks  int // in part
}

// errLate ends the reading of a lockspace.
var errLate = errors.New("time has passed")

// list adds the locks of a lockspace of the kernel.
func (l *lister) list(name string) {
	file, err := l.kernel.Open(debugFolder + "/" + name + "_all")
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			err = errors.New("debugfs is not mounted at /sys/kernel/debug, or the kernel was built without CONFIG_DLM_DEBUG")
		}
		l.part.Missing = append(l.part.Missing, fmt.Sprintf("locks of %s: %v", names.KernelLockspace(name), err))
		return
	}
	defer file.Close()

	resources := 0
	err = readLocks(file, func(r *kernelResource) (bool, error) {
		if resources++; resources%256 == 0 && time.Now().After(l.until) {
			return false, errLate
		}
		return l.wants(r), nil
	}, func(r *kernelResource) error { return l.add(name, r) })
	switch {
	case errors.Is(err, errLate):
		l.part.Missing = append(l.part.Missing, fmt.Sprintf("locks of %s: only the first %d resources were read within %v: raise --timeout",
			names.KernelLockspace(name), resources, time.Duration(l.query.GetTimeMs())*time.Millisecond))
	case err != nil:
		l.part.Missing = append(l.part.Missing, fmt.Sprintf("locks of %s: %s_all: %v", names.KernelLockspace(name), name, err))
	}
}

// addLocal lists the locks that this node has granted under delegations.
func (l *lister) addLocal(lockspace string, master *central.Master) {
	for _, x := range master.LocalLocks(ID(lockspace), func(name string) bool { return l.wants(&kernelResource{name: []byte(name)}) }) {
		lock := kernelLock{id: x.Number, pid: x.PID, status: statusGranted, granted: int(x.Mode), since: l.kernel.Monotonic()}
		if l.add(lockspace, &kernelResource{name: []byte(x.Name), locks: []kernelLock{lock}}) != nil {
			return
		}
	}
}

// wants reports whether this node is to list a resource, as far as its name says.
func (l *lister) wants(r *kernelResource) bool {
	if r.manager != 0 && !l.isAbsent(r.manager) {
		return false
	}
	if wanted := l.query.GetRequest().GetInode(); wanted != 0 {
		if _, inode := names.StandsFor(r.name); inode != wanted {
			return false
		}
	}
	return bytes.HasPrefix(r.name, l.query.GetRequest().GetPrefix())
}

// isAbsent reports whether the node that manages a resource cannot be asked.
func (l *lister) isAbsent(manager int) bool {
	absent := l.query.GetAbsent()
	return manager == unknownManager && len(absent) > 0 || slices.Contains(absent, uint32(manager))
}

// add lists a resource, unless its locks are not asked for. It returns errStop if there is no room for it.
func (l *lister) add(lockspace string, r *kernelResource) error {
	text, _ := names.StandsFor(r.name)
	out := &gulmv1.Resource{Lockspace: names.KernelLockspace(lockspace), Name: r.name, StandsFor: text}
	used, contended, concerned := false, false, l.query.GetRequest().GetNode() == ""
	for i := range r.locks {
		lock := l.lock(r, &r.locks[i])
		used = used || max(lock.GetGranted(), lock.GetRequested()) > gulmv1.Mode_MODE_NL
		contended = contended || lock.GetQueue() != gulmv1.Queue_QUEUE_GRANTED
		concerned = concerned || lock.GetNode() == l.query.GetRequest().GetNode()
		if len(out.GetLocks()) < locksPerResource {
			out.Locks = append(out.Locks, lock)
		}
	}
	if !used || !concerned || l.query.GetRequest().GetContended() && !contended {
		return nil
	}
	if l.listed == int(l.query.GetRequest().GetLimit()) {
		l.part.Truncated = true
		return errStop
	}
	l.listed++
	l.part.Resources = append(l.part.Resources, out)
	l.part.Truncated = l.part.GetTruncated() || len(r.locks) > locksPerResource
	if l.locks += len(out.GetLocks()); l.locks >= locksPerMessage {
		l.flush(false)
	}
	return nil
}

// wantsFile reports whether the byte ranges of a file are asked for. In cluster file systems its name is the number of its inode.
// No request waits in a file that this node serves by itself.
func (l *lister) wantsFile(name string) bool {
	r := l.query.GetRequest()
	return (r.GetInode() == 0 || name == strconv.FormatUint(r.GetInode(), 10)) && strings.HasPrefix(name, string(r.GetPrefix())) &&
		(r.GetNode() == "" || r.GetNode() == l.query.GetNodes()[uint32(l.own)]) && !r.GetContended()
}

// addFiles lists files with byte ranges that this node serves by itself.
func (l *lister) addFiles(files []*gulmv1.RangeFile) {
	for _, f := range files {
		if l.listed == int(l.query.GetRequest().GetLimit()) {
			l.part.Truncated = true
			return
		}
		l.listed++
		l.part.RangeFiles = append(l.part.RangeFiles, f)
		if l.locks += len(f.GetRanges()); l.locks >= locksPerMessage {
			l.flush(false)
		}
	}
}

// lock returns a lock as the node that has it knows it.
func (l *lister) lock(r *kernelResource, x *kernelLock) *gulmv1.Lock {
	node, id := l.own, x.id
	if r.manager == 0 && x.node != 0 {
		node, id = x.node, x.remoteID
	}
	out := &gulmv1.Lock{
		Node: l.query.GetNodes()[uint32(node)], Lock: uint64(id), Pid: x.pid, AgeMs: max(0, l.kernel.Monotonic()-x.since).Milliseconds(),
		Granted: gulmv1.Mode(max(0, x.granted)), Requested: gulmv1.Mode(max(0, x.wanted)),
	}
	switch x.status {
	case statusGranted:
		out.Requested = out.GetGranted()
	case statusConvert:
		out.Queue = gulmv1.Queue_QUEUE_CONVERTING
	default:
		out.Queue = gulmv1.Queue_QUEUE_WAITING
	}
	if out.GetNode() == "" {
		out.Node = fmt.Sprintf("node number %d", node)
	}
	return out
}

// flush sends what has been added.
func (l *lister) flush(last bool) {
	l.send(&gulmv1.KernelLocks{
		Id: l.query.GetId(), Resources: l.part.GetResources(), RangeFiles: l.part.GetRangeFiles(), Truncated: l.part.GetTruncated(),
		Missing: l.part.GetMissing(), Last: last,
	})
	l.part.Resources, l.part.RangeFiles, l.part.Missing, l.locks = nil, nil, nil, 0
}
