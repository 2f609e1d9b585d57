package console

import (
	"fmt"
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// lockOf returns a lock, or a request that waits for those in by.
func lockOf(node string, session, id, owner uint64, queue gulmv1.Queue, by ...uint64) *gulmv1.Lock {
	l := &gulmv1.Lock{Node: node, Session: session, Lock: id, Owner: owner, Queue: queue, Granted: gulmv1.Mode_MODE_EX, Requested: gulmv1.Mode_MODE_EX, AgeMs: 1000}
	for _, session := range by {
		l.Blockers = append(l.Blockers, &gulmv1.LockBlocker{Node: fmt.Sprint("n", session), Session: session, Lock: 1})
	}
	return l
}

// tell writes a picture as text: each cause, the locks behind it, and their requests.
func tell(w Waits) string {
	var out strings.Builder
	var places func(string, []Place)
	places = func(indent string, all []Place) {
		for _, p := range all {
			fmt.Fprintf(&out, "%s%s, %s: %d wait\n", indent, p.Lock, p.Held, p.Blocked)
			for _, x := range p.Waiters {
				fmt.Fprintf(&out, "%s  %s x %d %s\n", indent, x.Node, x.Count, x.Wants)
				places(indent+"    ", x.Holds)
			}
			if p.More > 0 {
				fmt.Fprintf(&out, "%s  %d more\n", indent, p.More)
			}
		}
	}
	for _, c := range w.Causes {
		fmt.Fprintf(&out, "%s (%s)\n", c.Title, c.Note)
		places("  ", c.Places)
	}
	return out.String()
}

func TestWaits(t *testing.T) {
	const granted, waiting = gulmv1.Queue_QUEUE_GRANTED, gulmv1.Queue_QUEUE_WAITING
	crowd := &gulmv1.Resource{Name: []byte("a\xff"), Locks: []*gulmv1.Lock{lockOf("n1", 1, 1, 0, granted)}}
	for i := range uint64(40) {
		crowd.Locks = append(crowd.Locks, lockOf(fmt.Sprint("n", 2+i%8), 100+i, 2, 0, waiting, 1))
	}
	for _, test := range []struct {
		name      string
		resources []*gulmv1.Resource
		files     []*gulmv1.RangeFile
		want      string
	}{
		{name: "nothing"},
		{
			name: "a deadlock is shown once",
			resources: []*gulmv1.Resource{
				{Name: []byte("a"), Locks: []*gulmv1.Lock{lockOf("n1", 1, 1, 7, granted), lockOf("n2", 2, 2, 7, waiting, 1)}},
				{Name: []byte("b"), Locks: []*gulmv1.Lock{lockOf("n2", 2, 1, 7, granted), lockOf("n1", 1, 2, 7, waiting, 2)}},
			},
			want: `
Deadlock (the servers deny its youngest request)
  a, held in EX: 2 wait
    n2 x 1 wants EX
      b, held in EX: 1 wait
        n1 x 1 wants EX
`,
		},
		{
			name: "many requests are counted by node", resources: []*gulmv1.Resource{crowd},
			want: `
n1 holds it and runs (gfs)
  "a\xff", held in EX: 40 wait
    n2 x 5 wants EX
    n3 x 5 wants EX
    n4 x 5 wants EX
    n5 x 5 wants EX
    n6 x 5 wants EX
    15 more
`,
		},
		{
			name: "byte ranges",
			files: []*gulmv1.RangeFile{{Name: []byte("f"), Ranges: []*gulmv1.RangeLock{
				{Node: "n1", Session: 1, Owner: 5, End: 9, Mode: gulmv1.Mode_MODE_EX},
				{Node: "n2", Session: 2, Owner: 6, End: 9, Mode: gulmv1.Mode_MODE_PR, Waiting: true, Lock: 3, Blockers: []*gulmv1.RangeConflict{{Node: "n1", Session: 1, Owner: 5, End: 9}}},
			}}},
			want: `
n1 holds it and runs (gfs)
  f, byte ranges: 1 wait
    n2 x 1 wants to read
`,
		},
	} {
		best := &gulmv1.StatusReply{Nodes: []*gulmv1.Node{{Name: "n1", Sessions: []*gulmv1.Session{{Session: 1, Process: "gfs"}}}}}
		if got := tell(newScene(best, test.resources, test.files, 1_000_000).draw()); got != strings.TrimPrefix(test.want, "\n") {
			t.Errorf("%s:\n%s\nwant\n%s", test.name, got, test.want)
		}
	}
}

// TestWaits_LocksBehindALockAreCut whether one waiting owner holds them all, or each holds one.
func TestWaits_LocksBehindALockAreCut(t *testing.T) {
	const granted, waiting, locks = gulmv1.Queue_QUEUE_GRANTED, gulmv1.Queue_QUEUE_WAITING, 400
	for _, owners := range []uint64{1, locks} {
		all := []*gulmv1.Resource{held("s", "first")}
		for i := range owners {
			all[0].Locks = append(all[0].Locks, lockOf("n2", 2, 2+i, 1+i, waiting, 1))
		}
		for i := range uint64(locks) {
			all = append(all, &gulmv1.Resource{Lockspace: "s", Name: fmt.Append(nil, "r", i), Locks: []*gulmv1.Lock{
				lockOf("n2", 2, 1, 1+i%owners, granted), lockOf("n3", 3, 2+i, 0, waiting, 2),
			}})
		}
		w := newScene(&gulmv1.StatusReply{}, all, nil, 0).draw()
		waiters := w.Causes[0].Places[0].Waiters
		shown, more, blocked := 0, 0, 0
		for _, x := range waiters {
			shown, more, blocked = shown+len(x.Holds), more+x.MoreHolds, blocked+x.Blocked
		}
		if len(w.Causes) != 1 || len(waiters) > maxBehind+1 || shown != maxBehind || shown+more != locks || blocked != w.Requests {
			t.Errorf("%d owners: %d causes, %d waiters with %d locks and %d more, %d of %d requests", owners, len(w.Causes), len(waiters), shown, more, blocked, w.Requests)
		}
	}
}

func TestWaits_MayBeInTheKernels(t *testing.T) {
	for _, spaces := range [][]*gulmv1.LockspaceInfo{nil, {{Lockspace: "dlm:data"}}} {
		if w := ask(t, sources(&gulmv1.StatusReply{KernelLockspaces: spaces}), "").Waits; w.InKernels != (spaces != nil) {
			t.Errorf("with %v: %+v", spaces, w)
		}
	}
}
