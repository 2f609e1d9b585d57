package jobs

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
)

// Cgroups says what happens to a job that can get no cgroup.
type Cgroups uint8

// The choices.
const (
	// CgroupsRequired rejects it.
	CgroupsRequired Cgroups = iota
	// CgroupsOptional is for a development cluster, whose jobs are then followed by descent and by the lock descriptor.
	CgroupsOptional
	// CgroupsOff does not even try. It is for a process that only keeps deadlines.
	CgroupsOff
)

// ErrNoCgroup rejects a job whose processes could not all be found.
var ErrNoCgroup = errors.New("the node daemon cannot create a cgroup for the job")

// Kind says which process is the command of a job.
type Kind uint8

// The kinds.
const (
	// Child: the owner is about to start it, in the job's cgroup.
	Child Kind = iota
	// MovedChild is Child for an owner that cannot use the cgroup. Started moves the command there.
	MovedChild
	// Exec: the owner is about to become it.
	Exec
	// Parent: it is the owner's parent, with all its descendants, since it may hand the work to older ones.
	Parent
	// Caller is Parent for the owner itself.
	Caller
	// Program: it is the owner, which works under the lock itself. It gets no cgroup, since a move can take 20 ms.
	Program
	// Holders: there is none, and the job has only the processes with the lock descriptor.
	Holders
)

// lends reports whether the job is a script, which runs before it has the lock and continues after a release.
func (k Kind) lends() bool { return k == Parent || k == Caller }

// Request asks for a claim, whose ID is ignored.
type Request struct {
	Claim
	Kind Kind
	// Only leaves the descendants of the command out.
	Only bool
	// IsRunning: the work has begun, so the claim is made even if it cannot be stored. A kill must not depend on free space.
	IsRunning bool
}

// Added is the result of Add.
type Added struct {
	ID string
	// NoCgroup says why a job in a development cluster has no cgroup, "" if it has one or needs none.
	NoCgroup string
}

func newID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

// Add records a claim before the work begins. If it has a lease, ConfirmGuard must follow.
func (t *Table) Add(req Request) (added Added, err error) {
	req.ID, req.OfParent, req.OfProgram = newID(), req.Kind.lends(), req.Kind == Program
	req.Moved, req.Left = req.Kind == MovedChild, req.Kind == Holders
	j, err := t.lockJobFor(&req)
	if err != nil {
		return added, err
	}
	defer j.mu.Unlock()
	if added.NoCgroup, err = t.provideCgroup(j, &req); err != nil {
		t.remove(j, 0)
		return added, err
	}
	t.mu.Lock()
	j.noteTree()
	c := t.attach(j, req.Claim)
	j.isDone = req.Kind == Holders
	t.mu.Unlock()
	if err = t.saveClaim(c); err != nil && !req.IsRunning {
		t.discard(c)
		return added, err
	}
	added.ID = c.ID
	return added, nil
}

// lockJobFor returns the job that a request means, with job.mu locked. It can change the request's ID.
func (t *Table) lockJobFor(req *Request) (_ *job, err error) {
	tree := jobtree.Tree{Only: req.Only && !req.Kind.lends()}
	switch req.Kind {
	case Exec:
		err = tree.Become(req.Owner)
		t.mu.Lock()
		if j := t.reserved[req.Logins[0]]; j != nil && j.outline.Root == req.Owner && len(j.claims) == 0 && !req.Only {
			req.ID = j.id // the cgroup is named after it
		}
		t.mu.Unlock()
	case Parent:
		tree.Root, err = jobtree.ParentOf(req.Owner, req.UID)
	case Caller, Program:
		tree.Root = req.Owner
	}
	if err != nil {
		return nil, Rejection{err}
	}
	id := req.ID
	if req.isShared() {
		id = sharedID(&tree)
	}
	j := t.lockJob(id)
	if j.tree.Root == (jobtree.Process{}) {
		j.tree = tree
	}
	return j, nil
}

// Rejection is an error that is about the caller's processes, and not about the run directory.
type Rejection struct{ error }

func (r Rejection) Unwrap() error { return r.error }

// provideCgroup gives a job the cgroup that it needs, and returns Added.NoCgroup. The caller holds j.mu.
func (t *Table) provideCgroup(j *job, req *Request) (noCgroup string, _ error) {
	needsNone := req.Kind == Program || req.Kind == Holders || req.Only && (req.Kind == Exec || req.Kind == MovedChild)
	switch {
	case needsNone, j.tree.Borrowed != 0, j.tree.IsRootInside():
		return "", nil
	case t.Cgroups == CgroupsOff:
		return "this process creates no cgroups", nil
	}
	var unsaved error
	owner := req.Owner
	if req.Kind == Caller { // it must not borrow the cgroup of its unit, whose later processes would count as its own
		owner = jobtree.Process{}
	}
	err := t.place(j, jobtree.Placement{
		ID: j.id, Owner: owner, UID: req.UID,
		StartsInside: req.Kind == Child, StartsOutside: req.Kind == MovedChild, Record: func() error {
			unsaved = t.save(j)
			return unsaved
		},
	})
	switch {
	case err == nil, unsaved != nil, jobtree.IsTransient(err):
		return "", err
	case t.Cgroups == CgroupsOptional:
		t.Log.Debug("job has no cgroup", "process", req.Owner.PID, "err", err)
		return err.Error(), nil
	}
	return "", Rejection{fmt.Errorf("%w: %v; run gulm_noded as root, where it can write to the cgroup2 file system or mount it", ErrNoCgroup, err)}
}

// place replaces the cgroup of a job. The caller holds j.mu.
func (t *Table) place(j *job, p jobtree.Placement) error {
	t.moving.Lock()
	defer t.moving.Unlock()
	if err := j.tree.Unplace(); err != nil {
		return err
	}
	err := j.tree.Place(p)
	if errors.Is(err, jobtree.ErrUnmounted) && t.Cgroups == CgroupsRequired && !t.hasMounted {
		// Not in the run directory, which containers mount.
		if err = jobtree.MountCgroups(filepath.Clean(t.RunDir) + ".cgroup"); err == nil {
			t.hasMounted, err = true, j.tree.Place(p)
		}
	}
	if err != nil {
		_ = j.tree.Unplace() // most often it was not made
		j.tree.Cgroup = ""
	}
	t.expectsMove.Store(err == nil && j.tree.Root != jobtree.Process{})
	return err
}

// Reserve moves the command of a later Exec, Parent or Caller into its cgroup now, since the kernel can take 20 ms for that. The session gets no
// claim, so nothing is killed or waited for. The reservation lasts until Forget, with which its calls must not overlap.
func (t *Table) Reserve(req Request) error {
	login := req.Logins[0]
	t.mu.Lock()
	isNeedless := t.reserved[login] != nil || t.Cgroups == CgroupsOff
	t.mu.Unlock()
	if isNeedless {
		return nil
	}
	req.ID, req.OfParent = newID(), req.Kind.lends()
	j, err := t.lockJobFor(&req)
	if err != nil {
		return err
	}
	defer j.mu.Unlock()
	_, err = t.provideCgroup(j, &req)
	t.mu.Lock()
	defer t.mu.Unlock()
	j.noteTree()
	t.reserved[login] = j
	return err
}

// ExpectJob is for a login that may be followed by Add. It overlaps the wait of jobtree.ExpectMove with the login.
func (t *Table) ExpectJob() {
	if t.expectsMove.Swap(false) {
		go jobtree.ExpectMove() // not awaited: it is one system call
	}
}

// Started records the command of a job, which has this PID in the namespace of its owner. A repeated call changes nothing.
func (t *Table) Started(id string, owner jobtree.Process, pid int) error {
	c, err := t.owned(id, owner)
	if err != nil {
		return err
	}
	j := c.job
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.tree.Root != (jobtree.Process{}) {
		return nil
	}
	if err := j.tree.Started(owner, pid); err != nil {
		return err
	}
	t.mu.Lock()
	j.isDone, j.last = false, jobtree.Survey{}
	isOutside := c.Moved && j.tree.Cgroup != ""
	t.mu.Unlock()
	if isOutside {
		t.moving.Lock()
		err = j.tree.Gather(owner)
		t.moving.Unlock()
	}
	if err != nil {
		t.Log.Error("command is killed, since it cannot be moved into its cgroup", "pid", j.tree.Root.PID, "err", err)
		t.mu.Lock()
		t.order(c, joblife.Order{Phase: joblife.Killed})
		t.mu.Unlock()
	}
	_ = t.save(j) // the next survey repeats it
	return nil
}

// Grant makes the terms of a Waiting claim apply. It returns its ID, "" if the session has none.
func (t *Table) Grant(login string) (id string, _ error) {
	for _, c := range t.of(login) {
		t.mu.Lock()
		isProgram := c.OfProgram && c.IsLeased()
		c.Waiting = false
		t.mu.Unlock()
		if isProgram {
			c.job.mu.Lock()
			defer c.job.mu.Unlock()
			return c.ID, t.saveClaim(c)
		}
	}
	return "", nil
}
