package storage

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestRecord(t *testing.T) {
	path := filepath.Join(t.TempDir(), "vote")
	s, err := OpenRecord(path)
	must(t, err)
	if _, err := s.Get([]byte("k")); !Absent(err) {
		t.Errorf("an absent key gave %v", err)
	}
	for i := range uint64(5) {
		must(t, s.SetUint64([]byte("k"), i))
		must(t, s.Close())
		s, err = OpenRecord(path)
		must(t, err)
		if got, err := s.GetUint64([]byte("k")); err != nil || got != i || s.Doubt != "" {
			t.Errorf("read %d, %v, doubt %q, want %d", got, err, s.Doubt, i)
		}
	}
	if err := s.Set([]byte("k"), make([]byte, RecordSlot)); err == nil {
		t.Error("a value that does not fit was accepted")
	}
	if got, err := s.GetUint64([]byte("k")); err != nil || got != 4 {
		t.Errorf("after a refused write: %d, %v", got, err)
	}
	must(t, s.Close())
}

// What is left of the file is never taken for the newest values unless it is.
func TestRecordDamage(t *testing.T) {
	flip := func(at int) func([]byte) []byte {
		return func(b []byte) []byte { b[at] ^= 4; return b }
	}
	zero := func(from, to int) func([]byte) []byte {
		return func(b []byte) []byte { clear(b[from*RecordSlot : to*RecordSlot]); return b }
	}

	// Value 4 is the fifth write: it is in slots 2 and 3, value 3 in slots 0 and 1.
	for what, test := range map[string]struct {
		spoil func([]byte) []byte
		want  uint64 // 0: none
		doubt bool
	}{
		"nothing":                {func(b []byte) []byte { return b }, 4, false},
		"a bit of the newest":    {flip(2*RecordSlot + RecordHeadLen + 5), 4, false},
		"a bit of its checksum":  {flip(3*RecordSlot + RecordHeadLen - 1), 4, false},
		"a bit of its number":    {flip(3*RecordSlot + len(recordMagic) + 7), 4, false},
		"one copy of each":       {func(b []byte) []byte { return flip(RecordHeadLen)(flip(2*RecordSlot + RecordHeadLen)(b)) }, 4, false},
		"a bit after the record": {flip(3*RecordSlot - 1), 4, false},
		"the newest zeroed":      {zero(2, 4), 3, true},
		"the older one zeroed":   {zero(0, 2), 4, true},
		"all zeroed":             {zero(0, 4), 0, true},
		"cut in half":            {func(b []byte) []byte { return b[:len(b)/2] }, 3, true},
		"emptied":                {func(b []byte) []byte { return nil }, 0, false}, // as a new one: its owner misses the term
	} {
		t.Run(what, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "vote")
			s, err := OpenRecord(path)
			must(t, err)
			for i := range uint64(5) {
				must(t, s.SetUint64([]byte("k"), i))
			}
			must(t, s.Close())
			raw, err := os.ReadFile(path)
			must(t, err)
			must(t, os.WriteFile(path, test.spoil(raw), 0o600))

			s, err = OpenRecord(path)
			must(t, err)
			got, err := s.GetUint64([]byte("k"))
			if got != test.want || (err != nil) != (test.want == 0) || (s.Doubt != "") != test.doubt {
				t.Errorf("read %d, %v, doubt %q", got, err, s.Doubt)
			}

			// Two writes make all of it good.
			must(t, s.SetUint64([]byte("k"), 5))
			must(t, s.SetUint64([]byte("k"), 6))
			must(t, s.Close())
			s, err = OpenRecord(path)
			must(t, err)
			if got, err := s.GetUint64([]byte("k")); got != 6 || err != nil || s.Doubt != "" {
				t.Errorf("after the repair: %d, %v, doubt %q", got, err, s.Doubt)
			}
			must(t, s.Close())
		})
	}
}

func FuzzRecord(f *testing.F) {
	good, err := EncodeRecord(7, map[string][]byte{TermKey: {1}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add(good[:RecordHeadLen])
	f.Add(bytes.Repeat([]byte{0xff}, RecordSlot))
	f.Fuzz(func(t *testing.T, slot []byte) {
		proctest.Bound(t, len(slot))
		number, keys, err := decodeRecord(slot)
		if err != nil {
			return
		}
		if number == 0 || keys == nil {
			t.Fatalf("accepted number %d, keys %v", number, keys)
		}
		again, err := EncodeRecord(number, keys)
		must(t, err)
		if n, k, err := decodeRecord(again); err != nil || n != number || len(k) != len(keys) {
			t.Fatalf("read back %d, %v, %v", n, k, err)
		}
	})
}
