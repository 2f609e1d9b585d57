package witness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/rundir"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// daemonIn starts a process of the node daemon, as far as its witnesses go.
func daemonIn(t *testing.T, dir string, takesOver bool) *Witnesses {
	t.Helper()
	w, err := Open(dir, takesOver)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Close)
	proof, err := live.NewProofWriter(dir, 1, func() time.Duration { return time.Minute })
	if err != nil || errors.Join(proof.Write(0), proof.Close()) != nil {
		t.Fatal("no proof of life is written")
	}
	return w
}

func programs() []uint64 { return []uint64{7} }

func grantAt(index uint64) *gulmv1.SessionReply {
	return &gulmv1.SessionReply{Replies: []*gulmv1.Reply{{}}, Index: index}
}

// passOn passes messages of the master of a term on to the program.
func passOn(t *testing.T, n *Witnesses, term uint64, messages ...*gulmv1.SessionReply) func(*gulmv1.SessionReply) error {
	t.Helper()
	note := n.WitnessProgram(7)
	for _, m := range append([]*gulmv1.SessionReply{{Attached: &gulmv1.Attached{Term: term}}}, messages...) {
		if err := note(m); err != nil {
			t.Fatal(err)
		}
	}
	return note
}

func receive(t *testing.T, n *Witnesses, term uint64, m *gulmv1.SessionReply) {
	t.Helper()
	if err := n.Note(term, m); err != nil {
		t.Fatal(err)
	}
}

func wantVouch(t *testing.T, n *Witnesses, left, program string) {
	t.Helper()
	show := func(p *gulmv1.Position) string {
		switch {
		case p == nil:
			return "unknown"
		case p.GetIndex() == Unplaced:
			return fmt.Sprint(p.GetTerm(), "/any")
		}
		return fmt.Sprint(p.GetTerm(), "/", p.GetIndex())
	}
	v := n.Vouch(1, programs())
	if l, p := show(v.GetLeft()), show(v.GetPrograms()[0].GetSeen()); l != left || p != program {
		t.Errorf("left %s, program %s; want %s, %s", l, p, left, program)
	}
}

func TestVouch_SurvivesRestarts(t *testing.T) {
	dir := t.TempDir()
	n := daemonIn(t, dir, false)
	wantVouch(t, n, "0/0", "unknown")
	n.BeginProgram(7)
	wantVouch(t, n, "0/0", "0/0")
	receive(t, n, 2, grantAt(10))
	passOn(t, n, 2, grantAt(12), &gulmv1.SessionReply{Index: 20})
	wantVouch(t, n, "0/0", "2/12")
	for range 2 {
		wantVouch(t, daemonIn(t, dir, true), "2/10", "2/12")
	}
	wantVouch(t, daemonIn(t, dir, false), "2/10", "2/12")
}

func TestVouch_MessageWithoutIndex(t *testing.T) {
	dir := t.TempDir()
	n := daemonIn(t, dir, false)
	note := passOn(t, n, 2, grantAt(12), grantAt(0))
	receive(t, n, 2, grantAt(0))
	wantVouch(t, n, "0/0", "2/any")
	if err := note(&gulmv1.SessionReply{Index: 15}); err != nil {
		t.Fatal(err)
	}
	n = daemonIn(t, dir, true)
	wantVouch(t, n, "2/any", "2/15")
	receive(t, n, 2, &gulmv1.SessionReply{Index: 30})
	wantVouch(t, n, "2/30", "2/15")
}

func TestVouch_MissingRecordsAreUnknown(t *testing.T) {
	for name, spoil := range map[string]func(dir string) error{
		"removed": func(dir string) error { return os.RemoveAll(filepath.Join(dir, seenDir)) },
		"damaged": func(dir string) error {
			return errors.Join(os.Truncate(filepath.Join(dir, seenDir, "7"), 9), os.WriteFile(filepath.Join(dir, seenDir, "own"), make([]byte, rundir.PairBytes), 0o600))
		},
		"an older daemon ran since": func(dir string) error {
			f, err := os.OpenFile(filepath.Join(dir, live.ProofFile), os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			_, err = f.WriteAt(rundir.EncodePair(1, uint64(time.Hour)), 0)
			return errors.Join(err, f.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			passOn(t, daemonIn(t, dir, false), 2, grantAt(12))
			wantVouch(t, daemonIn(t, dir, true), "0/0", "2/12")
			if err := spoil(dir); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				wantVouch(t, daemonIn(t, dir, true), "unknown", "unknown")
			}

			t.Log("the end of a log without a doubt covers them")
			n := daemonIn(t, dir, true)
			receive(t, n, 3, &gulmv1.SessionReply{Index: 40})
			wantVouch(t, n, "3/40", "3/40")
			n.BoundPrograms(programs)
			wantVouch(t, daemonIn(t, dir, true), "3/40", "3/40")
		})
	}
}

func TestVouch_WithoutFreeSpace(t *testing.T) {
	dir := t.TempDir()
	n := daemonIn(t, dir, false)
	note := passOn(t, n, 2, grantAt(12))
	if err := n.programs[7].file.Close(); err != nil { // the next write fails
		t.Fatal(err)
	}
	if err := note(grantAt(13)); err != nil {
		t.Errorf("the reply is not passed on: %v", err)
	}
	wantVouch(t, n, "0/0", "2/13")
	wantVouch(t, daemonIn(t, dir, true), "0/0", "unknown")
}

func TestVouch_LateReplyOfAFormerMaster(t *testing.T) {
	n := daemonIn(t, t.TempDir(), false)
	former := passOn(t, n, 2, grantAt(12))
	n.Vouch(0, programs())
	if err := former(grantAt(13)); err != nil {
		t.Errorf("before the daemon has vouched: %v", err)
	}
	n.Vouch(5, programs())
	if former(grantAt(14)) == nil {
		t.Error("a grant is passed on after the daemon has vouched without it")
	}
	passOn(t, n, 5, grantAt(14))
	wantVouch(t, n, "0/0", "5/14")
}

func TestVouch_EndedProgram(t *testing.T) {
	for leavesLocks, left := range map[bool]string{false: "0/0", true: "2/12"} {
		dir := t.TempDir()
		n := daemonIn(t, dir, false)
		passOn(t, n, 2, grantAt(12))
		if err := n.ForgetProgram(7, leavesLocks); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(dir, seenDir, "7")); err == nil {
			t.Error("its file remains")
		}
		wantVouch(t, daemonIn(t, dir, true), left, "unknown")
	}
}

func TestWitness_NeverGoesBack(t *testing.T) {
	w := &witness{path: filepath.Join(t.TempDir(), "own"), known: true}
	defer w.close()
	for _, at := range []Position{{2, 5}, {2, 4}, {1, 9}} {
		checktest.Err(t, w.advance(at), nil)
		checktest.Equal(t, "recorded", loadWitness(w.path).at, Position{2, 5})
	}
}
