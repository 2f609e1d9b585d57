package diagnosis_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
)

// jobSlot returns a slot of a job with its holder, 0 for none, and the sessions that wait for it.
func jobSlot(lockspace string, number int, holder uint64, waiters ...uint64) *gulmv1.Resource {
	r := &gulmv1.Resource{Lockspace: lockspace, Name: []byte(names.Slots("up", number)[number-1])}
	var blockers []*gulmv1.LockBlocker
	if holder != 0 {
		r.Locks = []*gulmv1.Lock{{Session: holder, Lock: uint64(number), Queue: gulmv1.Queue_QUEUE_GRANTED}}
		blockers = []*gulmv1.LockBlocker{{Session: holder, Lock: uint64(number)}}
	}
	for i, s := range waiters {
		l := &gulmv1.Lock{Session: s, Lock: uint64(100*i + number), Queue: gulmv1.Queue_QUEUE_WAITING, Blockers: blockers}
		r.Locks = append(r.Locks, l)
		blockers = append(blockers[:1:1], &gulmv1.LockBlocker{Session: s, Lock: l.GetLock(), Behind: true})
	}
	return r
}

// foldedWords has each job as its session, with its slots or the holders that a wait graph finds for it.
func foldedWords(f diagnosis.Folded) string {
	blockers := map[*gulmv1.Lock][]uint64{}
	for _, x := range diagnosis.NewWaitGraph(f.Resources, nil).Requests {
		for _, b := range x.Blockers {
			blockers[x.Lock] = append(blockers[x.Lock], b.Lock.GetSession())
		}
	}
	var words []string
	for _, r := range f.Resources {
		words = append(words, fmt.Sprintf("%s/%s:", r.GetLockspace(), r.GetName()))
		for _, l := range r.GetLocks() {
			if diagnosis.StateOfJob(l, nil) == diagnosis.JobWaiting {
				words = append(words, fmt.Sprintf("%d<%v", l.GetSession(), blockers[l]))
			} else {
				words = append(words, fmt.Sprintf("%d@%v", l.GetSession(), f.Slots(l)))
			}
		}
	}
	return strings.Join(words, " ")
}

func TestFoldJobs(t *testing.T) {
	for name, c := range map[string]struct {
		list []*gulmv1.Resource
		want string
	}{
		"one slot":   {[]*gulmv1.Resource{jobSlot("a", 1, 1, 2)}, "a/up: 1@[] 2<[1]"},
		"any order":  {[]*gulmv1.Resource{jobSlot("a", 10, 3, 5, 4), jobSlot("a", 2, 2, 4, 5), jobSlot("a", 1, 1, 4, 5)}, "a/up: 1@[1] 2@[2] 3@[10] 4<[1 2 3] 5<[1 2 3]"},
		"first free": {[]*gulmv1.Resource{jobSlot("a", 2, 2)}, "a/up: 2@[2]"},
		"lockspaces": {[]*gulmv1.Resource{jobSlot("a", 1, 1), jobSlot("b", 1, 3), jobSlot("a", 2, 2)}, "a/up: 1@[1] 2@[2] b/up: 3@[]"},
		"fewer slots": {
			[]*gulmv1.Resource{jobSlot("a", 1, 1, 3, 4), jobSlot("a", 2, 2, 4)}, "a/up: 1@[1] 2@[2] 3<[1] 4<[1 2]",
		},
		"stopped while it waited": {
			[]*gulmv1.Resource{jobSlot("a", 1, 1, 2, 3), jobSlot("a", 2, 2, 3), jobSlot("a", 3, 2, 3)}, "a/up: 1@[1] 2@[2 3] 3<[1 2]",
		},
		"two jobs of one session": {
			[]*gulmv1.Resource{jobSlot("a", 1, 1, 3, 3), jobSlot("a", 2, 2, 3, 3)}, "a/up: 1@[1] 2@[2] 3<[1 2] 3<[1 2]",
		},
	} {
		t.Run(name, func(t *testing.T) {
			given := &gulmv1.LocksReply{Resources: c.list}
			before := proto.Clone(given)
			if got := foldedWords(diagnosis.FoldJobs(c.list)); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			if !proto.Equal(given, before) {
				t.Error("the given resources have changed")
			}
		})
	}
}

func TestStateOfJob(t *testing.T) {
	finished := &gulmv1.Session{Keepers: &gulmv1.Keepers{HoldUntilMs: 1}}
	for _, c := range []struct {
		lock    *gulmv1.Lock
		session *gulmv1.Session
		want    diagnosis.JobState
	}{
		{&gulmv1.Lock{}, nil, diagnosis.JobRunning},
		{&gulmv1.Lock{}, finished, diagnosis.JobFinished},
		{&gulmv1.Lock{Queue: gulmv1.Queue_QUEUE_WAITING}, nil, diagnosis.JobWaiting},
		{&gulmv1.Lock{Retained: true, Hold: true}, nil, diagnosis.JobFinished},
		{&gulmv1.Lock{Retained: true}, finished, diagnosis.JobRetained},
	} {
		if got := diagnosis.StateOfJob(c.lock, c.session); got != c.want {
			t.Errorf("%v of %v is %s, want %s", c.lock, c.session, got, c.want)
		}
	}
}
