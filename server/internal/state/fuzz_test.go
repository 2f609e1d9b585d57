package state_test

import (
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state"
)

// bytesSource reads choices from data, and chooses 0 when it ends.
func bytesSource(data *[]byte) source {
	return func(n int) int {
		value := 0
		for most := n - 1; most > 0; most >>= 8 {
			if len(*data) == 0 {
				return 0
			}
			value = value<<8 | int((*data)[0])
			*data = (*data)[1:]
		}
		return value % n
	}
}

// FuzzApply turns bytes into a log, which must keep what TestLaw_everything checks.
func FuzzApply(f *testing.F) {
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, 64*len(data)) // a few bytes are an operation, after which the whole state is checked
		data = data[:min(len(data), 4000)]
		pick := bytesSource(&data)
		r, choose := newReplicas(), newChooser(pick)
		var c state.Command = state.BeginTerm{Term: 1, Server: "s1"}
		for len(data) > 0 {
			err := r.apply(c)
			if err == nil && pick(16) == 0 {
				err = r.restore()
			}
			if err != nil {
				t.Fatalf("%T %+v: %v", c, c, err)
			}
			c = choose.command(r.a)
		}
	})
}
