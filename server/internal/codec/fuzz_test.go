package codec

import (
	"bytes"
	"reflect"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state"
)

// FuzzDecode: what is read can be written and read again.
func FuzzDecode(f *testing.F) {
	for _, c := range filled() {
		f.Add(Encode(1_700_000_000_000, c))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		comesBack(t, data)
	})
}

// FuzzReadSnapshot: what is read can be written, read again, and used.
func FuzzReadSnapshot(f *testing.F) {
	f.Add(written(f, state.New()))
	f.Add(written(f, randomState(4, 30)))
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		s, err := ReadSnapshot(bytes.NewReader(data))
		if err != nil {
			return
		}
		if err := s.Check(); err != nil {
			t.Fatal(err)
		}
		again, err := ReadSnapshot(bytes.NewReader(written(t, s)))
		if err != nil {
			t.Fatal(err)
		}
		sameState(t, s, again)
		for _, c := range filled() {
			a, b := s.Apply(s.Index()+1, 5, c), again.Apply(again.Index()+1, 5, c)
			if !reflect.DeepEqual(a, b) {
				t.Fatalf("%+v: %+v and %+v", c, a, b)
			}
		}
		var groups []state.Group
		for _, x := range s.Members().Sessions() {
			groups = append(groups, state.Group{Session: x.Number, Requests: []state.Request{{Seq: s.Applied(x.Number) + 1, Op: state.OpUnlock, Lock: 1}}})
		}
		s.Apply(s.Index()+1, 5, &state.Batch{Groups: groups})
		if err := s.Check(); err != nil {
			t.Fatal(err)
		}
	})
}
