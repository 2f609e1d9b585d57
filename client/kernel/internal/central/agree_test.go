package central

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// TestMaster_Agrees: random sequences of requests give the same results over the wire as in the lock engine alone, which is
// compared with a naive one and with recorded answers of a kernel's DLM.
func TestMaster_Agrees(t *testing.T) {
	seeds := proctest.Size[uint64](1, 10)
	for i := range seeds {
		seed := proctest.FirstSeed(t, 0) + i
		t.Log("seed", seed)
		runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			users := func(k *kernel) []requester {
				return []requester{&double{kernel: k, name: "agree"}, &double{kernel: k, name: "agree"}, &double{kernel: k, name: "agree"}}
			}
			s := newSequence(t, rand.New(rand.NewPCG(seed, 0)), users(a), users(b))
			s.wait = func(_ *user, isAll func() bool) {
				time.Sleep(time.Second)
				isAll()
			}
			s.run(200)
		})
	}
}

// requester makes the requests of a user.
type requester interface {
	lock(mode client.Mode, flags uint32)
	convert(mode client.Mode, flags uint32, value []byte)
	unlock(flags uint32, value []byte)
	cancel()
	// told returns the results since the last call, each with the value block if it was read.
	told() string
}

// sequence makes the same requests for one resource through kernels and in an engine.
type sequence struct {
	t      *testing.T
	rnd    *rand.Rand
	engine *servertest.LockTable
	users  []*user
	// wait waits until the kernels have told all results of a request, which are probably those that are wanted.
	wait    func(by *user, isAll func() bool)
	index   uint64
	history []string
}

// user has at most one lock.
type user struct {
	requester
	id      servertest.LockID
	session servertest.LockSession
	has     bool // also a lock that was never granted
	held    servertest.LockMode
	flags   servertest.LockFlags // of the newest request
	waits   bool
}

// newSequence takes the users of each node.
func newSequence(t *testing.T, rnd *rand.Rand, nodes ...[]requester) *sequence {
	s := &sequence{t: t, rnd: rnd, engine: servertest.LockNew(servertest.LockLimits{}, &servertest.RetainedTable{})}
	for i, requesters := range nodes {
		session := servertest.LockSession(i + 1)
		s.engine.Open(session, servertest.MemberNodeID{Node: fmt.Sprint(i + 1), Incarnation: 1})
		s.engine.Join(session, servertest.LockJoinRequest{Name: []byte("fs"), ValueLen: valueLen})
		for _, r := range requesters {
			s.users = append(s.users, &user{requester: r, session: session, id: servertest.LockID(len(s.users) + 1)})
		}
	}
	return s
}

// run makes requests until a result is not as it should be.
func (s *sequence) run(requests int) {
	for range requests {
		if !s.step() {
			s.t.Fatal(strings.Join(s.history, "\n"))
		}
	}
}

// step makes one request, and returns whether all results are the same.
func (s *sequence) step() bool {
	u := s.users[s.rnd.IntN(len(s.users))]
	s.index++
	s.engine.Begin(s.index, 0)
	mode, flags, value := servertest.LockMode(s.rnd.IntN(6)), s.flags(), fmt.Appendf(nil, "%-32d", s.index)
	var reply servertest.LockReply
	what := ""
	switch {
	case !u.has:
		what = "lock"
		u.has, u.held, u.flags = true, never, flags
		u.lock(client.Mode(mode), uint32(flags))
		reply = s.engine.Lock(u.session, servertest.LockLockRequest{ID: u.id, Lockspace: 1, Name: []byte("agree"), Mode: mode, Flags: flags})
	case u.waits:
		what = "cancel"
		u.cancel()
		reply = s.engine.Cancel(u.session, u.id)
	case s.rnd.IntN(5) == 0:
		what = "unlock"
		flags = u.flags & servertest.LockValBlk // Linux takes that from the request before
		u.unlock(uint32(flags), value)
		reply = s.engine.Unlock(u.session, servertest.LockUnlockRequest{ID: u.id, Flags: flags, Value: value})
	default:
		what = "convert"
		if mode > u.held && flags&servertest.LockNoQueue == 0 {
			flags |= []servertest.LockFlags{0, servertest.LockQueCvt, servertest.LockConvDeadlk}[s.rnd.IntN(3)]
		}
		u.flags = flags
		u.convert(client.Mode(mode), uint32(flags), value)
		reply = s.engine.Convert(u.session, servertest.LockConvertRequest{ID: u.id, Mode: mode, Flags: flags, Value: value})
	}
	want, got := s.expect(u, what, &reply), make([]string, len(s.users))
	s.wait(u, func() bool {
		for i, u := range s.users {
			got[i] += u.told()
		}
		return slices.Equal(got, want)
	})
	s.history = append(s.history, fmt.Sprintf("user %d: %s %v %x: %q, want %q", u.id, what, mode, flags, got, want))
	return slices.Equal(got, want)
}

func (s *sequence) flags() servertest.LockFlags {
	return []servertest.LockFlags{0, servertest.LockNoQueue}[s.rnd.IntN(2)] | []servertest.LockFlags{0, servertest.LockValBlk}[s.rnd.IntN(2)]
}

// never is the mode of a lock that was never granted.
const never = servertest.LockMode(none)

// expect returns what each user is told, as told does.
func (s *sequence) expect(u *user, what string, reply *servertest.LockReply) []string {
	want := make([]string, len(s.users))
	tell := func(u *user, result int32, mode servertest.LockMode, value []byte) {
		u.waits, u.held = false, mode
		u.has = result != unlocked && mode != never
		want[u.id-1] += resultText(result, value)
	}
	switch {
	case reply.Outcome == servertest.LockGranted:
		tell(u, granted, reply.Mode, reply.Value)
	case reply.Outcome == servertest.LockQueued:
		u.waits = true
	case reply.Outcome == servertest.LockUnlocked:
		tell(u, unlocked, servertest.LockNL, nil)
	case reply.Outcome == servertest.LockCancelled && u.held == never:
		tell(u, canceled, never, nil)
	case reply.Outcome == servertest.LockCancelled:
		tell(u, canceled, reply.Mode, nil)
	case reply.Reason == servertest.ReasonTryFailed:
		tell(u, notGranted, u.held, nil)
	case reply.Reason == servertest.ReasonDeadlock:
		tell(u, deadlock, u.held, nil)
	default:
		s.t.Errorf("%s: engine answers %+v", what, reply)
	}
	for _, e := range s.engine.TakeEvents() {
		if e.Kind == servertest.LockEventGranted {
			tell(s.users[e.Lock-1], granted, e.Mode, e.Value)
		}
	}
	return want
}

func resultText(result int32, value []byte) string {
	return fmt.Sprintf("%d %s;", result, bytes.TrimRight(value, "\x00 "))
}

// double is a user of the kernel that these tests play.
type double struct {
	kernel *kernel
	name   string
	l      *lkb
}

func (d *double) lock(mode client.Mode, flags uint32) { d.l = d.kernel.lock(d.name, mode, flags) }
func (d *double) cancel()                             { d.l.cancel() }

func (d *double) convert(mode client.Mode, flags uint32, value []byte) {
	d.l.value = value
	d.l.convert(mode, flags)
}

func (d *double) unlock(flags uint32, value []byte) {
	d.l.value = value
	d.l.unlock(flags)
}

func (d *double) told() (all string) {
	for d.l != nil && len(d.l.results) > 0 {
		var value []byte
		result := <-d.l.results
		if result == granted && d.l.read {
			value = d.l.value
		}
		all += resultText(result, value)
	}
	return all
}
