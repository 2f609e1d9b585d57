package jobtree

import (
	"path/filepath"
	"slices"
	"strings"
)

// Reserve moves the command of a later job of a session into its cgroup now, since the kernel can take 20 ms for that. j is like that
// job, and has a Root. The session gets no job, so nothing is killed or waited for. The cgroup stays until Clean, unless Add passes it
// on to a job. The next process with this directory removes it.
//
// The calls of Reserve and Clean for one session must not overlap.
func (r *Registry) Reserve(j *Job, login string) error {
	if r.HasReserved(login) {
		return nil
	}
	e := &entry{record: record{Job: *j, Released: true}}
	if err := r.place(e); err != nil {
		r.discard(e)
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reserved[login] = e
	return nil
}

// HasReserved reports whether a session has the cgroup of Reserve.
func (r *Registry) HasReserved(login string) bool { return r.reservation(login) != nil }

func (r *Registry) reservation(login string) *entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reserved[login]
}

// takeReservation ends the reservation of a session, and returns it. Only one caller gets it, the others get nil.
func (r *Registry) takeReservation(login string) *entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.reserved[login]
	delete(r.reserved, login)
	return e
}

// useReserved gives a new job the cgroup of Reserve, if its command is still there.
func (r *Registry) useReserved(e *entry) bool {
	login := e.Logins[0]
	reserved := r.reservation(login)
	if reserved == nil || reserved.Root != e.Root || reserved.OfParent != e.OfParent {
		return false
	}
	if e.OfParent {
		return r.shareReserved(e, cgroup(reserved.Cgroup))
	}
	if !cgroup(reserved.Cgroup).has(e.Root) || r.takeReservation(login) != reserved {
		return false
	}
	e.ID, e.Cgroup = reserved.ID, reserved.Cgroup // the cgroup and the file are named after the ID
	return true
}

// shareReserved leaves the reservation to the session, so that the parent is not moved between its locks.
func (r *Registry) shareReserved(e *entry, c cgroup) bool {
	r.moving.Lock()
	defer r.moving.Unlock()
	if !c.has(e.Root) {
		return false
	}
	e.Cgroup = string(c)
	r.noteSharer(e)
	return true
}

// has reports whether a process is known to be in a cgroup of this package, whose name is unique.
func (c cgroup) has(p Process) bool {
	text, err := readProc(p.PID, "cgroup")
	for line := range strings.Lines(text) {
		if path, isV2 := strings.CutPrefix(strings.TrimSpace(line), "0::"); isV2 {
			return err == nil && filepath.Base(path) == filepath.Base(string(c))
		}
	}
	return false
}

func (r *Registry) unreserve(login string) {
	if e := r.takeReservation(login); e != nil {
		r.discard(e)
	}
}

// discard removes a reservation like a job that is over, so that a failure is repeated.
func (r *Registry) discard(e *entry) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.over = true
	r.insert(e)
	r.remove(e)
}

// HasParentInCgroup reports whether a session has a job of AdoptParent with a cgroup, which Reserve would keep.
func (r *Registry) HasParentInCgroup(login string) bool {
	r.moving.Lock()
	defer r.moving.Unlock()
	return slices.ContainsFunc(r.of(login), func(e *entry) bool { return r.sharers[e.ID] != "" })
}
