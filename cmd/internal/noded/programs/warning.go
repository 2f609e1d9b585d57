package programs

import (
	"slices"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/proc"
)

// warning is the SIGTERM of a session. Record.killing guards it.
type warning struct {
	// sent is when the latest one was sent; zero if this process has sent none.
	sent proc.BirthMark
	// got are the processes that have got one.
	got map[jobtree.Process]bool
}

// warn sends SIGTERM to the known processes of an order.
func (p *Programs) warn(r *Record, order killOrder) {
	r.killing.Lock()
	defer r.killing.Unlock()
	known := slices.Concat(p.jobs.Signal(r.LoginID, 0), p.outsideJobs(r, order))
	r.warning.sent = proc.MarkBirths()
	r.warning.send(p.kernel, known)
}

// warnOlder sends SIGTERM to the processes that only the search has found. It spares those that the job has started since, in order
// to clean up. The caller holds r.killing.
func (p *Programs) warnOlder(r *Record, order killOrder) {
	known := slices.Concat(p.jobs.Signal(r.LoginID, 0), p.outsideJobs(r, order))
	r.warning.send(p.kernel, slices.DeleteFunc(known, func(other jobtree.Process) bool { return !r.warning.sent.IsAfter(other) }))
}

// send signals no process twice.
func (w *warning) send(kernel proc.Kernel, to []jobtree.Process) {
	if w.got == nil {
		w.got = map[jobtree.Process]bool{}
	}
	var warned []jobtree.Process
	for _, process := range to {
		if !w.got[process] {
			w.got[process], warned = true, append(warned, process)
			kernel.Signal(process, unix.SIGTERM)
		}
	}
	for _, stopped := range warned {
		kernel.Signal(stopped, unix.SIGCONT)
	}
}
