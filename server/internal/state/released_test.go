//go:build e2e

package state_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// release is the state of a release, in a process of its own.
type release struct {
	level uint32
	in    *json.Encoder
	out   *json.Decoder
	// steps has each command with what the release made of it.
	steps []storedStep
}

// startRelease builds testdata/replay with the source of the release, and starts it.
func startRelease(t *testing.T, of proctest.Release) *release {
	t.Helper()
	r, source := &release{level: of.Level}, of.Source(t, t.TempDir())
	text, err := os.ReadFile("testdata/replay/main.go")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(source, "server/replay"), fstest.MapFS{"main.go": {Data: text}}); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-C", source, "-trimpath", "-buildvcs=false", "-o", "replay", "./server/replay")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", build.Args, err, out)
	}

	cmd := exec.CommandContext(t.Context(), filepath.Join(source, "replay"))
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context has killed it
	r.in, r.out = json.NewEncoder(in), json.NewDecoder(out)
	return r
}

// apply applies a command to s and to the release's state, and compares results and digests. With swap each version then
// reads a snapshot of the other one.
func (r *release) apply(s *state.State, c state.Command, swap bool) (state.Result, error) {
	index := s.Index() + 1
	entry := codec.Encode(int64(index), c)
	step := map[string]any{"Index": index, "Command": entry}
	result := s.Apply(index, int64(index), c)
	if swap {
		var own bytes.Buffer
		if err := codec.WriteSnapshot(&own, s.Clone()); err != nil {
			return result, err
		}
		step["Snapshot"] = own.Bytes()
	}
	var theirs struct {
		Result   state.Result
		Digest   uint64
		Snapshot []byte
	}
	if err := r.in.Encode(step); err != nil {
		return result, err
	}
	if err := r.out.Decode(&theirs); err != nil {
		return result, err
	}
	r.steps = append(r.steps, storedStep{Index: index, Entry: entry, Digest: theirs.Digest, Snapshot: theirs.Snapshot})

	if _, enters := c.(state.ServerEntered); enters && theirs.Result.Node == "" {
		theirs.Result.Node = result.Node // named after the digest is computed; see Apply
	}
	theirs.Result.Marks = result.Marks // they only order the delivery
	if !reflect.DeepEqual(theirs.Result, result) || theirs.Digest != s.Digest() {
		return result, fmt.Errorf("digest %#x, the release has %#x; results (-release +now): %s", s.Digest(), theirs.Digest, cmp.Diff(theirs.Result, result))
	}
	if !swap {
		return result, nil
	}
	restored, err := codec.ReadSnapshot(bytes.NewReader(theirs.Snapshot))
	if err != nil {
		return result, err
	}
	return result, same(restored, s)
}

// next returns a random command that the release knows. It adds doubts, upgrades, and more uses of value blocks.
func (r *release) next(choose *chooser, s *state.State) state.Command {
	switch d := s.Doubt(); {
	case d.Term > s.Term():
		return state.BeginTerm{Term: d.Term, Server: "s2", Await: int64(choose.pick(50))}
	case d.Open() && choose.pick(10) == 0:
		return state.CloseDoubt{Term: choose.term(s), Reason: "accounted for"}
	case s.Level() < r.level && choose.pick(100) == 0:
		return state.RaiseLevel{Term: s.Term(), Level: s.Level() + 1}
	case s.Level() >= 2 && choose.pick(500) == 0:
		return state.InvalidateValues{Term: s.Term()}
	case choose.pick(200) == 0:
		return state.OpenDoubt{Term: s.Term() + 1000, Absent: []string{"s1"}}
	}
	for {
		c := choose.command(s)
		if b, ok := c.(*state.Batch); ok && choose.pick(2) == 0 {
			if q := &b.Groups[0].Requests[0]; q.Op == state.OpLock || q.Op == state.OpConvert || q.Op == state.OpUnlock {
				q.Flags |= oneOf(choose.pick, lock.ValBlk, lock.ValBlk, lock.IvValBlk)
			}
		}
		if raise, ok := c.(state.RaiseLevel); codec.Level(c) <= r.level && (!ok || raise.Level <= r.level) {
			return c
		}
	}
}

// TestRelease_SameResults: at a released level, random logs of all commands give the results, digests and snapshots that the latest
// release gives. Otherwise a rolling upgrade would stop servers as diverged. For the earlier ones, stored logs give the stored results.
func TestRelease_SameResults(t *testing.T) {
	proctest.Long(t)
	for _, of := range proctest.Releases(t, "../../..") {
		t.Run(of.Version, func(t *testing.T) {
			switch {
			case *recordRelease:
				storeSteps(t, of, sameResults(t, of))
			case of == proctest.LatestRelease(t, "../../.."):
				sameResults(t, of)
			}
			replayStored(t, of)
		})
	}
}

func sameResults(t *testing.T, of proctest.Release) []storedStep {
	r, reached := startRelease(t, of), map[string]int{}
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < 2*(*logs); seed++ {
		s, choose := state.New(), newChooser(seeded(11000+seed))
		var c state.Command = state.BeginTerm{Term: 1, Server: "s1"}
		for i := range 800 {
			result, err := r.apply(s, c, i%50 == 49)
			if err != nil {
				t.Fatalf("seed %d, command %d, %T %+v: %v", seed, i, c, c, err)
			}
			note(reached, c, result)
			c = r.next(choose, s)
		}
	}
	if proctest.FixedSeeds() && reached["state.CloseDoubt"] == 0 {
		t.Error("no doubt ended")
	}
	everyCommand(t, reached)
	everyRequest(t, reached)
	return r.steps
}
