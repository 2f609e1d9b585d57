package jobs

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
)

// record is a file in Dir. That of a job has its tree and its life, and its claim unless that is shared. Each shared claim has a file
// of its own, so that a lock costs the same however many its program has.
type record struct {
	Claim
	jobtree.Tree
	Life joblife.Job `json:"life,omitzero"`
	// Unclaimed: of Claim it has only the ID.
	Unclaimed bool `json:"released,omitempty"`
	// Killed is written only by release 0.6.0, which has no Life.
	Killed bool `json:"killed,omitempty"`
}

func (r *record) jobID() string {
	if r.isShared() {
		return sharedID(&r.Tree)
	}
	return r.ID
}

var errDamaged = errors.New("the file is damaged, or was being written")

func readRecord(runDir, name string) (r record, _ error) {
	data, err := host.ReadFile(filepath.Join(runDir, Dir, name), host.MaxText)
	if err != nil {
		return r, err
	}
	if json.Unmarshal(data, &r) != nil || r.ID != name || !r.Unclaimed && len(r.Logins) == 0 {
		return r, errDamaged
	}
	r.Term = cmp.Or(r.Term, r.Kill)
	return r, nil
}

func (t *Table) path(id string) string { return filepath.Join(t.RunDir, Dir, id) }

// restore reads the files of the process that ran before.
func (t *Table) restore() error {
	files, err := os.ReadDir(t.path(""))
	if err != nil {
		return err
	}
	for _, f := range files {
		r, err := record{}, errDamaged
		if f.Type().IsRegular() {
			r, err = readRecord(t.RunDir, f.Name())
		}
		switch {
		case jobtree.IsTransient(err):
			return err
		case errors.Is(err, errDamaged):
			_ = os.Remove(t.path(f.Name())) // the record of its session has the deadlines too
		case err != nil: // one file must not leave all other jobs unsupervised
			t.Log.Error("record of a job cannot be read", "file", t.path(f.Name()), "err", err)
		default:
			t.resume(r)
		}
	}
	return nil
}

// resume takes a job or a claim over.
func (t *Table) resume(r record) {
	isIncomplete := !r.Unclaimed && r.Session == 0
	hasSession := !r.Unclaimed && t.Recall(&r.Claim)
	if r.Unclaimed && r.OfParent { // release 0.6.0 has a file for each lock, and they share the cgroup
		_ = os.Remove(t.path(r.ID))
	}
	j, c := t.load(r)
	if r.ID == j.id {
		j.life = r.Life
	}
	if c == nil {
		return
	}
	c.hasEnded = !hasSession
	if isIncomplete {
		if r.Condemned {
			j.life = joblife.Job{Phase: joblife.Warned, Reason: joblife.Unsupervised, KillAt: t.Kernel.Uptime() + timing.EndGrace}
		}
		if r.Killed {
			j.life.Phase = joblife.Killed
		}
		_ = t.saveClaim(c) // else only the guard lacks its SIGTERM
	}
	if j.life.Reason == 0 && t.isWarnedByOther(c.Logins) { // the guard that is about to be replaced owes the SIGKILL
		j.life, _ = j.life.Step(joblife.Order{Reason: joblife.Unsupervised, Phase: joblife.Warned})
	}
}

// load adds what a file says about a tree and a claim. The claim is nil if it has none.
func (t *Table) load(r record) (*job, *claim) {
	t.mu.Lock()
	defer t.mu.Unlock()
	j := t.jobByID(r.jobID())
	if j.unmerged = &r; j.mu.TryLock() { // else its next survey does it
		j.merge()
		j.mu.Unlock()
	} else {
		j.isDone = false
	}
	if r.Unclaimed {
		return j, nil
	}
	c := t.claims[r.ID]
	if c != nil && c.job == j {
		c.Terms, c.Waiting, c.Left, c.Condemned = r.Terms, r.Waiting, r.Left, r.Condemned || c.Condemned // the rest is read without mu
		return j, c
	}
	if c != nil {
		t.detach(c)
	}
	return j, t.attach(j, r.Claim)
}

// merge takes the tree of the file that was read last, if that has not been done. The caller holds both locks.
func (j *job) merge() {
	r, known := j.unmerged, j.tree
	if r == nil {
		return
	}
	j.tree, j.unmerged = r.Tree, nil
	if r.isShared() { // the claim may be older than the cgroup of its job
		j.tree.Cgroup = cmp.Or(r.Cgroup, known.Cgroup)
	}
	j.tree.Root = cmp.Or(r.Root, known.Root)
	j.tree.Follow(known.Known...)
	j.isDone = j.isDone && j.tree.Root == known.Root
	j.noteTree()
}

// noteTree updates outline. The caller holds both locks.
func (j *job) noteTree() {
	j.outline = j.tree
	j.outline.Known = nil
}

// save writes the file of a job if it has changed. With a full directory the last one stays valid. The caller holds j.mu.
func (t *Table) save(j *job) error {
	t.mu.Lock()
	j.noteTree()
	r := record{Claim: Claim{ID: j.id}, Tree: j.tree, Life: j.life, Unclaimed: true}
	if c := j.claims[j.id]; c != nil {
		r.Claim, r.Unclaimed = c.Claim, false
	}
	t.mu.Unlock()
	if t.isGuard || j.isRemoved {
		return nil
	}
	data, err := json.Marshal(&r)
	if err != nil || string(data) == j.saved {
		return err
	}
	if err = host.ReplaceFile(t.path(j.id), data); err == nil {
		j.saved = string(data)
	}
	return err
}

// saveClaim writes the file that has a claim. The caller holds the lock of its job.
func (t *Table) saveClaim(c *claim) error {
	t.mu.Lock()
	r, isAttached := record{Claim: c.Claim, Tree: c.job.outline}, t.claims[c.ID] == c
	t.mu.Unlock()
	if !r.isShared() {
		return t.save(c.job)
	}
	data, err := json.Marshal(&r)
	if err != nil || t.isGuard || !isAttached {
		return err
	}
	return host.ReplaceFile(t.path(r.ID), data)
}

// KillAll kills the guard, the commands and the callers in the run directory of a node daemon that has exited, and waits for them. The directory may
// be missing.
func KillAll(runDir string) error {
	files, err := os.ReadDir(filepath.Join(runDir, Dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	err = errors.Join(err, (&jobtree.Tree{Root: recordedGuard(runDir)}).KillAndWait())
	var trees []jobtree.Tree
	defer func() {
		for range 2 { // a cgroup stays while another is below it
			for i := range trees {
				_ = trees[i].Unplace() // else a later node daemon removes it as stale
			}
		}
	}()
	claimed := map[string]bool{} // the file of a job comes after those of its shared claims
	for _, f := range files {
		r, unread := readRecord(runDir, f.Name())
		if jobtree.IsTransient(unread) {
			err = errors.Join(err, unread)
		}
		trees = append(trees, r.Tree)
		if unread != nil || r.OfProgram || r.Unclaimed && !claimed[r.ID] {
			continue
		}
		claimed[r.jobID()] = true
		holders := jobtree.Descriptor{UID: r.UID, Since: r.Owner.Started, Found: func(holder jobtree.Named) {
			if holder.Process != r.Owner {
				r.Follow(holder.Process)
			}
		}}
		if !r.Unclaimed && IsInherited(runDir, r.Logins[0]) {
			holders.Suffix = Descriptor(r.Logins[0])
			jobtree.FindHolders([]jobtree.Descriptor{holders})
		}
		err = errors.Join(err, r.Tree.KillAndWait())
	}
	return err
}
