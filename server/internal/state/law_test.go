package state_test

import (
	"flag"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/statetest"
)

var logs = flag.Uint64("logs", proctest.Size[uint64](4, 20), "random logs for TestLaw_everything")

// replicas plays a log on two states: on one the commands as they are, on the other as they
// come out of the log, and that one comes back from a snapshot now and then.
type replicas struct {
	a, b    *state.State
	left    *leftModel
	reached map[string]int
}

func newReplicas() *replicas {
	return &replicas{state.New(), state.New(), newLeftModel(), map[string]int{}}
}

// apply checks that both states answer a command alike, that they are sound afterwards, and
// that nothing that a node left is released before it may be.
func (r *replicas) apply(c state.Command) error {
	again, err := decoded(c)
	if err != nil {
		return err
	}
	x := &step{before: r.a.Clone(), after: r.a, command: c, held: holdings(r.a)}
	index := r.a.Index() + 1
	x.result = r.a.Apply(index, 1, c)
	if q := r.b.Apply(index, 1, again); !reflect.DeepEqual(x.result, q) || r.a.Digest() != r.b.Digest() {
		return fmt.Errorf("replicas answer otherwise: %s", cmp.Diff(x.result, q))
	}
	if err := r.a.Check(); err != nil {
		return err
	}
	note(r.reached, c, x.result)
	if err := stillPending(x); err != nil {
		return err
	}
	return r.left.check(x)
}

// restore writes a snapshot of the second state and reads it again.
func (r *replicas) restore() error {
	again, err := reread(r.b)
	if err != nil {
		return err
	}
	r.b = again
	return same(r.a, r.b)
}

// stillPending: a fence is wanted until a command about that very incarnation settles it.
func stillPending(x *step) error {
	var settled member.NodeID
	switch c := x.command.(type) {
	case state.FenceSucceeded:
		settled = c.NodeID
	case state.FenceAcknowledged:
		settled = c.NodeID
	case state.LeaseEnded:
		settled = c.NodeID
	case state.Login:
		settled, _ = x.before.Members().Rebooted(c.LoginRequest)
	case state.ServerEntered:
		if c.Follows && x.before.ReturnEndsFence(c.Server) {
			settled = nodeIDOf(x.before, c.Server)
		}
	}
	for _, l := range x.before.Members().Pending() {
		if !slices.Contains(x.after.Members().Pending(), l) && settled != l {
			return fmt.Errorf("the fence of %+v is not wanted any more", l)
		}
	}
	return nil
}

// note counts commands and requests that had an effect.
func note(reached map[string]int, c state.Command, r state.Result) {
	if r.Reason != 0 {
		return
	}
	b, ok := c.(*state.Batch)
	if !ok {
		reached[fmt.Sprintf("%T", c)]++
		return
	}
	for _, q := range b.Groups[0].Requests {
		for _, p := range r.Replies {
			if p.Seq == q.Seq && p.Outcome != lock.Refused {
				reached[fmt.Sprintf("request %d", q.Op)]++
			}
		}
	}
}

// everyRequest fails unless requests of every kind had an effect.
func everyRequest(t *testing.T, reached map[string]int) {
	t.Helper()
	for op := state.OpLock; op <= state.OpLeaveView; op++ {
		gap := op > state.OpInUse && op < state.OpQuery || op > state.OpDrop && op < state.OpMount ||
			op > state.OpWithdraw && op < state.OpEnterView
		if proctest.FixedSeeds() && !gap && reached[fmt.Sprintf("request %d", op)] == 0 {
			t.Errorf("no request %d had an effect", op)
		}
	}
}

// everyCommand fails unless commands of every kind had an effect.
func everyCommand(t *testing.T, reached map[string]int) {
	t.Helper()
	for _, c := range []state.Command{
		state.BeginTerm{},
		state.Login{},
		state.Logout{},
		state.EndSession{},
		state.Expire{},
		state.FenceBegin{},
		state.FenceStarted{},
		state.FenceAttempted{},
		state.FenceSucceeded{},
		state.FenceAcknowledged{},
		state.FenceReleased{},
		state.FenceManual{},
		state.FenceReported{},
		state.FenceSeen{},
		state.LeaseEnded{},
		state.PauseFencing{},
		state.ResumeFencing{},
		state.ForgetVanished{},
		state.ServerEntered{},
		state.ServerLeft{},
		state.Deny{},
		state.FoundCluster{},
		state.ReplaceDisk{},
		state.AdmitDisk{},
		state.RemoveDisk{},
		state.Configure{},
		state.RaiseLevel{},
		state.HoldLevel{},
		state.Check{},
		state.ClockAdvanced{},
		state.LoginBlocked{},
	} {
		if proctest.FixedSeeds() && reached[fmt.Sprintf("%T", c)] == 0 {
			t.Errorf("no %T had an effect", c)
		}
	}
}

// TestLaw_everything plays random logs of all commands on two replicas.
func TestLaw_everything(t *testing.T) {
	t.Parallel()
	seeds := *logs
	reached := map[string]int{}
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < seeds; seed++ {
		r, choose := newReplicas(), newChooser(seeded(9000+seed))
		r.reached = reached
		r.left.reached = reached
		var c state.Command = state.BeginTerm{Term: 1, Server: "s1"}
		for i := range 800 {
			err := r.apply(c)
			if err == nil && i%7 == 0 {
				err = r.restore()
			}
			if err != nil {
				t.Fatalf("seed %d, command %d, %T %+v: %v", seed, i, c, c, err)
			}
			c = choose.command(r.a)
		}
	}
	t.Logf("%v", reached)
	if !proctest.Full() {
		return // too few logs for the rare cases
	}
	everyRequest(t, reached)
	everyCommand(t, reached)
	for _, what := range []string{
		"passed", "released by *state.Batch", "released by state.FenceSucceeded", "released by state.FenceAcknowledged",
		"released by state.LeaseEnded", "released by state.Login",
	} {
		if proctest.FixedSeeds() && reached[what] < 3 {
			t.Errorf("retained locks were %s %d times", what, reached[what])
		}
	}
}

// TestLaw_everyStateLoads: a server can start from a snapshot that is taken after any command, at any level.
func TestLaw_everyStateLoads(t *testing.T) {
	t.Parallel()
	reached := map[string]int{}
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < 5**logs; seed++ {
		if err := playAnything(seed, reached); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	t.Logf("%v", reached)
	if !proctest.Full() || !proctest.FixedSeeds() {
		return // too few logs for the rare cases
	}
	everyRequest(t, reached)
	for number := range byte(99) { // asking the codec makes a new command fail here until it is drawn; 99 is that of the tag nextlevel
		_, c, err := codec.Decode([]byte{number, 0})
		if _, isBatch := c.(*state.Batch); err == nil && !isBatch && reached[fmt.Sprintf("%T", c)] == 0 {
			t.Errorf("no %T had an effect", c)
		}
	}
}

// playAnything plays a log of anyCommand, until a state does not load.
func playAnything(seed uint64, reached map[string]int) error {
	s, choose := state.New(), newChooser(seeded(seed))
	realApply(s, state.BeginTerm{Term: 1, Server: "s1"})
	realApply(s, state.RaiseLevel{Term: 1, Level: 1 + uint32(seed%uint64(codec.Newest))})
	if s.Level() >= 3 && choose.pick(6) == 0 {
		choose.joins = choose.joins[len(choose.joins)-2:] // only leases
		realApply(s, state.Configure{Term: 1, ClusterLease: 20, Configuration: state.Configuration{Version: 1, Files: []byte("f"), Servers: []string{"a"}}})
	}
	choose.narrow()
	for i := range 500 {
		c := choose.anyCommand(s)
		result := realApply(s, c)
		note(reached, c, result)
		if len(result.Replies) == 1 && result.Replies[0].Outcome == lock.Refused && i%50 != 49 {
			continue // for speed: what a refused request may have changed is still there after the next command
		}
		err := loads(s)
		if err == nil && choose.pick(1000) == 0 {
			s.Recover(s.Index()+1, 1, choose.recovery(s))
			err = loads(s)
		}
		if err == nil && i%50 == 49 { // the encoding costs more than all the rest
			r := replicas{a: s, b: s}
			err = r.restore()
			s = r.b
		}
		if err != nil {
			return fmt.Errorf("level %d, command %d, %T %+v: %w", s.Level(), i, c, c, err)
		}
	}
	return nil
}

// TestLaw_findsReleases: the random logs find what is released too early or for the wrong event.
func TestLaw_findsReleases(t *testing.T) {
	for _, fault := range []planted{
		{"released at expiry", releaseAtExpire, "is released and waits for 0x1"},
		{"released without an operator", clearing(func(s *state.State, c state.FenceSucceeded) { s.Retained().Acknowledged(c.Node) }), "waits for 0x2"},
		{"another journal counts", func(s *state.State, c state.Command) state.Result {
			r := realApply(s, c)
			if b, ok := c.(*state.Batch); ok && b.Groups[0].Requests[0].Op == state.OpRecovered {
				s.Retained().JournalReplayed(b.Groups[0].Requests[0].Lockspace, 0)
				s.Locks().ReleaseRetained()
			}
			return r
		}, "waits for 0x4"},
	} {
		var err error
		found := func() bool { return err != nil && strings.Contains(err.Error(), fault.want) }
		for seed := uint64(0); !found() && seed < 20; seed++ {
			err = nil
			s, m, choose := state.New(), newLeftModel(), newChooser(seeded(400+seed))
			var c state.Command = state.BeginTerm{Term: 1, Server: "s1"}
			for i := 0; err == nil && i < 800; i++ {
				x := &step{before: s.Clone(), after: s, command: c, held: holdings(s)}
				if x.result, err = applied(fault, s, c); err == nil {
					err = m.check(x)
				}
				c = choose.command(s)
			}
		}
		if !found() {
			t.Errorf("%s: %v, want %q", fault.name, err, fault.want)
		}
	}
}

// applied applies a command with a planted fault. With the build tag invariants the state may notice that by itself.
func applied(fault planted, s *state.State, c state.Command) (r state.Result, err error) {
	defer func() {
		if found := recover(); found != nil {
			err = fmt.Errorf("%v", found)
		}
	}()
	return fault.apply(s, c), nil
}

// TestLaw_rapid looks for a short log that breaks what TestLaw_everything checks.
func TestLaw_rapid(t *testing.T) {
	statetest.CheckProperty(t, proctest.FirstSeed(t, 1), proctest.Size(15, 100), func(t *rapid.T) {
		r := newReplicas()
		choose := newChooser(func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "n") })
		var c state.Command = state.BeginTerm{Term: 1, Server: "s1"}
		t.Repeat(map[string]func(*rapid.T){
			"apply": func(t *rapid.T) {
				t.Logf("%T %+v", c, c)
				if err := r.apply(c); err != nil {
					t.Fatal(err)
				}
				c = choose.command(r.a)
			},
			"restore": func(t *rapid.T) {
				if err := r.restore(); err != nil {
					t.Fatal(err)
				}
			},
		})
	})
}

// TestLaw_cloneKeeps: commands that are applied later do not change a clone.
func TestLaw_cloneKeeps(t *testing.T) {
	seed := proctest.FirstSeed(t, 102)
	t.Logf("seed %d", seed)
	s := state.New()
	var clone *state.State
	var want picture
	for i, c := range script(seeded(seed), 1500) {
		if i%50 == 0 {
			clone = s.Clone()
			want = pictureOf(clone)
		}
		s.Apply(uint64(i+1), 1, c)
		if i%50 == 49 {
			if got := pictureOf(clone); !reflect.DeepEqual(got, want) {
				t.Fatalf("the clone changed before command %d: %s", i, cmp.Diff(want, got))
			}
		}
	}
}

// TestLaw_digestTells: two logs that differ in one command have different digests ever
// after, if that command was answered otherwise.
func TestLaw_digestTells(t *testing.T) {
	seed := proctest.FirstSeed(t, 103)
	t.Logf("seed %d", seed)
	commands := script(seeded(seed), 300)
	different := 0
	for at := range commands {
		a, b := state.New(), state.New()
		for i, c := range commands {
			index := uint64(i + 1)
			r := a.Apply(index, 1, c)
			if i != at {
				b.Apply(index, 1, c)
				continue
			}
			if q := b.Apply(index, 1, state.Logout{}); r.Reason == q.Reason && len(r.Replies) == 0 {
				break // answered alike
			}
			different++
		}
		if a.Index() == uint64(len(commands)) && a.Digest() == b.Digest() {
			t.Errorf("the digest does not tell that command %d was another: %+v", at, commands[at])
		}
	}
	if proctest.FixedSeeds() && different < 200 {
		t.Errorf("only %d commands were tried", different)
	}
}
