package programs

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

const (
	// maxJobs is how many unfinished jobs a user may have. A session that has none can still start one.
	maxJobs = 4096
	// maxLeased is how many claims with a lease a node may have, besides the reserve of admitLeased, and marginPerJob how much of the
	// margin between SIGKILL and the end of a lease each of them needs.
	maxLeased    = 1000
	marginPerJob = time.Millisecond
	// Beyond the limit of leases there is a reserve of a tenth of it, whose second half is only for root. Other users get one of
	// these leases if they have less than a hundredth of the limit, and root if it has less than the reserve.
	reservePart, fewPart = 10, 100
)

// admitJob returns an error if the user of a program may have no more jobs.
func (p *Programs) admitJob(r *Record) error {
	if !p.jobs.Has(r.LoginID) {
		return nil
	}
	count := p.jobs.Usage()[r.user()].Jobs
	if count < p.jobLimit {
		return nil
	}
	p.Quota.NoteRefusal(r.user(), proc.Jobs, count)
	return gulmerr.New(gulmerr.ErrLimit, "this user has %d unfinished jobs on this node, no more are allowed", count)
}

// admitLeased returns an error if the node cannot take one more job or application with a lease from a user. Otherwise the caller
// records it, and then calls done.
func (p *Programs) admitLeased(user jobtree.User, expiry time.Duration) (done func(), err error) {
	// Its guard would take an unknown silence for an endless one. Once it is known, no failed call makes it unknown again.
	if !p.readSilence().known {
		return nil, gulmerr.New(gulmerr.ErrUnavailable, "the node daemon cannot read its proof of life in %s", p.dir)
	}
	p.admitting.Lock()
	byUser, count := p.countLeased()
	if count < leasesFor(user, byUser[user], min(p.leasedLimit, int((expiry-timing.LostSilence(expiry))/marginPerJob))) {
		return p.admitting.Unlock, nil
	}
	p.admitting.Unlock()
	// The one to blame need not be the one who is refused.
	largest := slices.MaxFunc(slices.AppendSeq([]jobtree.User{user}, maps.Keys(byUser)), func(a, b jobtree.User) int {
		return cmp.Compare(byUser[a], byUser[b])
	})
	p.Quota.NoteRefusal(largest, proc.Leases, byUser[largest])
	return nil, gulmerr.New(gulmerr.ErrLimit,
		"this node has %d jobs and applications with a lease, and could not end more in time: run it later or on another node", count)
}

func (p *Programs) countLeased() (byUser map[jobtree.User]int, count int) {
	byUser = map[jobtree.User]int{}
	for user, has := range p.jobs.Usage() {
		byUser[user], count = has.Leased, count+has.Leased
	}
	return byUser, count
}

// leasesFor returns up to how many leases on the node a user who has own of them gets another one.
func leasesFor(user jobtree.User, own, limit int) int {
	switch reserve := limit / reservePart; {
	case user.IsRoot() && own < reserve:
		return limit + reserve
	case own < limit/fewPart:
		return limit + reserve/2
	}
	return limit
}
