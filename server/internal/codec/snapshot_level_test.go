package codec

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestSnapshot_IsNotWrittenAboveItsLevel(t *testing.T) {
	s := state.New()
	if err := WriteSnapshot(io.Discard, s); err != nil {
		t.Fatal(err)
	}
	s.Members().RestoreMigrated(1) // needs level 2
	if err := WriteSnapshot(io.Discard, s); !errors.Is(err, ErrLevel) {
		t.Errorf("%v, want %v", err, ErrLevel)
	}
}

func TestSnapshot_IsNotReadAboveItsLevel(t *testing.T) {
	for _, level := range []uint32{1, 2} {
		s := state.New()
		s.Apply(1, 0, state.BeginTerm{Term: 1, Server: "s1"})
		s.Apply(2, 0, state.RaiseLevel{Term: 1, Level: level})
		s.Apply(3, 0, state.Login{LoginRequest: member.LoginRequest{Node: "n1", BootID: "boot", LoginID: member.LoginID{1}}})
		s.Members().RestoreMigrated(1) // needs level 2, unlike the records after the header

		var data bytes.Buffer
		out, img := &writer{w: bufio.NewWriter(&data), level: Newest}, s.Image()
		out.write(kindHeader, &img)
		writeAll(out, kindNode, img.Nodes)
		writeAll(out, kindSession, img.Sessions)
		out.write(kindFooter, &footer{out.records})
		if err := out.w.Flush(); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadSnapshot(&data); (err == nil) != (level == 2) {
			t.Errorf("at level %d: %v", level, err)
		}
	}
}
