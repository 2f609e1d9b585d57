//go:build nextlevel

package codec

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state"
)

// TestNext_level: what comes with the next level changes nothing in the levels before, and
// neither a command nor a snapshot of a cluster of an older level contains it.
func TestNext_level(t *testing.T) {
	if err := checkReleased(newest, readGolden(t)); err != nil {
		t.Error(err)
	}
	if lines := formOf(Newest); len(lines) != 2 {
		t.Errorf("the next level has %d commands and records: %v", len(lines), lines)
	}
	count := state.Count{Term: 1}
	if _, err := EncodeFor(newest, 0, count); !errors.Is(err, ErrLevel) {
		t.Errorf("a new command at the old level: %v", err)
	}

	s := state.New()
	s.Apply(1, 0, state.BeginTerm{Term: 1, Server: "s1"})
	s.Apply(2, 0, count) // a fault: no master writes it yet
	if err := WriteSnapshot(&bytes.Buffer{}, s.Clone()); !errors.Is(err, ErrLevel) || !strings.Contains(err.Error(), "(header) needs level 1000") {
		t.Errorf("a snapshot with a new field at the old level: %v", err)
	}
	s.Apply(3, 0, state.RaiseLevel{Term: 1, Level: Newest})
	var data bytes.Buffer
	if err := WriteSnapshot(&data, s.Clone()); err != nil {
		t.Fatal(err)
	}
	again, err := ReadSnapshot(&data)
	if err != nil || again.Next().Count != 1 || again.Level() != Newest {
		t.Errorf("%+v at level %d: %v", again.Next(), again.Level(), err)
	}
}
