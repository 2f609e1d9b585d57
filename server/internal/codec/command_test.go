package codec

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/record"
)

// TestCommand_empty: a command without anything in it comes back at any time.
func TestCommand_empty(t *testing.T) {
	for _, known := range knownCommands() {
		c, _ := known.read(nil)
		for _, stamp := range []int64{0, 1, 1 << 60, -5} {
			at, again, err := Decode(Encode(stamp, c))
			if err != nil || at != stamp || !reflect.DeepEqual(c, again) {
				t.Errorf("%T at %d: %v, at %d: %s", c, stamp, err, at, cmp.Diff(c, again))
			}
		}
	}
}

// TestDecode_otherVersion: what this version does not know is refused, and the error says
// why: skipping it would make this server differ from the others.
func TestDecode_otherVersion(t *testing.T) {
	for _, c := range filled() {
		later := append(Encode(1, c), 0xf8, 0x7f, 1) // field 2047
		if _, _, err := Decode(later); !errors.Is(err, record.ErrUnknown) || !strings.Contains(err.Error(), "written by another version") {
			t.Errorf("%T with a later field: %v", c, err)
		}
	}
	for _, number := range []byte{0, 32, byte(len(commands)), 255} {
		if _, _, err := Decode([]byte{number, 1}); err == nil || !strings.Contains(err.Error(), "written by another version") {
			t.Errorf("command of type %d: %v", number, err)
		}
	}
	for _, data := range [][]byte{nil, {1}, {1, 0x80}} {
		if _, c, err := Decode(data); err == nil {
			t.Errorf("%x is %+v", data, c)
		}
	}
}

// TestDecode_sharesNames: names point into the data, and nothing is written to it.
func TestDecode_sharesNames(t *testing.T) {
	data := Encode(1, filled()[0])
	before := string(data)
	_, again, err := Decode(data)
	if err != nil || string(data) != before {
		t.Fatalf("%v, data changed: %v", err, string(data) != before)
	}
	again.(*state.Batch).Groups[0].Requests[0].Name[0] ^= 0xff
	if string(data) == before {
		t.Error("a name was copied")
	}
}

// TestDecode_damaged: cut or with a bit flipped, a command is an error or another command,
// never a panic.
func TestDecode_damaged(t *testing.T) {
	for _, c := range filled() {
		whole := Encode(1_700_000_000_000, c)
		for n := range whole {
			comesBack(t, whole[:n])
			for bit := range 8 {
				flipped := append([]byte(nil), whole...)
				flipped[n] ^= 1 << bit
				comesBack(t, flipped)
			}
		}
	}
}

// comesBack checks that what can be read can be written and read again.
func comesBack(t *testing.T, data []byte) {
	t.Helper()
	stamp, c, err := Decode(data)
	if err != nil {
		return
	}
	if at, again, err := Decode(Encode(stamp, c)); err != nil || at != stamp || !reflect.DeepEqual(again, c) {
		t.Fatalf("%x: %v: %s", data, err, cmp.Diff(c, again))
	}
}
