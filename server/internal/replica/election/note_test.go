package election

import (
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

func TestNote_LeavesRaftsHeaderAlone(t *testing.T) {
	shared := raft.RPCHeader{ID: []byte("lk1"), Addr: append(make([]byte, 0, 100), "address"...)}
	want := answerNote{
		Start: 3, StartID: storage.StartID{1, 2}, Trusted: true, Term: 7, End: storage.Position{Term: 6, Index: 50}, Silent: time.Minute,
	}
	noted := withNote(shared, want.encode())
	other := withNote(shared, answerNote{Counts: true}.encode())
	got, err := takeAnswerNote(&noted)
	if err != nil || got != want || string(noted.Addr) != "address" || string(shared.Addr) != "address" {
		t.Errorf("got %+v, %v at address %q", got, err, noted.Addr)
	}
	if got, err := takeAnswerNote(&other); err != nil || !got.Counts || got.Trusted {
		t.Errorf("the second note is %+v, %v", got, err)
	}
	if _, err := takeAnswerNote(&shared); !errors.Is(err, errNoNote) {
		t.Errorf("a header without a note gave %v", err)
	}
}

// TestNote_OtherVersions: a note may have more fields than this version knows, or fewer.
func TestNote_OtherVersions(t *testing.T) {
	want := answerNote{Start: 3, Trusted: true, Term: 7, Applied: 9, Node: true}
	later := appendFixed(appendFixed(nil, want), [3]uint64{1, 2, 3})
	earlier := appendFixed(nil, want)
	earlier = earlier[:len(earlier)-1]
	for what, note := range map[string][]byte{"later": later, "earlier": earlier} {
		h := withNote(raft.RPCHeader{Addr: []byte("address")}, binary.BigEndian.AppendUint16(note, uint16(len(note))))
		got, err := takeAnswerNote(&h)
		if got.Node = got.Node || what == "earlier"; err != nil || got != want || string(h.Addr) != "address" {
			t.Errorf("%s version: got %+v, %v at address %q", what, got, err, h.Addr)
		}
	}
}

// Release 0.1.0 ends its note after Unproven.
func TestSpace_NoteOfTheRelease(t *testing.T) {
	type released struct {
		Start           uint64
		StartID         storage.StartID
		Trusted, Counts bool
		Term            uint64
		End             storage.Position
		Silent          time.Duration
		Applied, Digest uint64
		Node, Unproven  bool
	}
	var old released
	h := withNote(raft.RPCHeader{Addr: []byte("lk1")}, answerNote{Start: 3, Unproven: true, Space: storage.Space{Level: storage.SpaceFull, Free: 1, Inodes: 2, Needed: 3}}.encode())
	if err := takeNote(&h, &old); err != nil || old != (released{Start: 3, Unproven: true}) || string(h.Addr) != "lk1" {
		t.Errorf("the release reads %+v from %q: %v", old, h.Addr, err)
	}
	h = withNote(h, encodeNote(old))
	if n, err := takeAnswerNote(&h); err != nil || n != (answerNote{Start: 3, Unproven: true}) {
		t.Errorf("the note of the release is read as %+v: %v", n, err)
	}
}
