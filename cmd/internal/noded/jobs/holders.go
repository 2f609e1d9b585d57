package jobs

import (
	"maps"
	"slices"

	"lock_gulmd/client/jobtree"
)

// A process that has left the cgroup and has lost its parent before the next survey is known only by the lock descriptor. A search for
// that examines all processes of the machine. So it is made only for jobs that are being ended, once for all of them, and no signal
// waits for it.

// search asks for the holders of a job's lock descriptors. Each one that is found starts an action.
func (t *Table) search(j *job) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.toSearch[j] = true; t.isSearching {
		return
	}
	t.isSearching = true
	t.busy++
	go func() { // AwaitActions waits for it
		t.mu.Lock()
		defer t.mu.Unlock()
		for len(t.toSearch) > 0 {
			jobs := slices.Collect(maps.Keys(t.toSearch))
			clear(t.toSearch)
			t.mu.Unlock()
			t.searchFor(jobs)
			t.mu.Lock()
		}
		t.isSearching = false
		t.busy--
	}()
}

func (t *Table) searchFor(jobs []*job) {
	var descriptors []jobtree.Descriptor
	for _, j := range jobs {
		for _, c := range t.claimsOf(j) {
			if t.mayHaveHolders(c) {
				found := func(holder jobtree.Named) { t.addHolder(c, holder.Process) }
				descriptors = append(descriptors, jobtree.Descriptor{Suffix: Descriptor(c.Logins[0]), UID: c.UID, Since: c.Owner.Started, Found: found})
			}
		}
	}
	if len(descriptors) > 0 {
		t.Kernel.FindHolders(descriptors)
	}
}

// mayHaveHolders reports whether the lock descriptor of a claim is open, and belongs to its job. While an application goes on after its
// commands it does not: any child of it has the descriptor until its exec. A coprocess passes it to no one.
func (t *Table) mayHaveHolders(c *claim) bool {
	t.mu.Lock()
	isOfParent, isOwnerDone := c.OfParent, c.Left || c.coversOwner()
	t.mu.Unlock()
	return !isOfParent && (isOwnerDone || !t.Kernel.IsAlive(c.Owner)) && IsInherited(t.RunDir, c.Logins[0])
}

func (t *Table) addHolder(c *claim, holder jobtree.Process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if j := c.job; holder != c.Owner && t.claims[c.ID] == c && !j.last.Has(holder) {
		j.action.found = append(j.action.found, holder)
		t.startAction(j)
	}
}
