package main

import (
	"errors"
	"math"
	"testing"

	"lock_gulmd/cmd/internal/dev/bench"
)

// call returns an operation on one lock that takes from start to end.
func call(caller int, do string, start, end int64) bench.Operation {
	return bench.Operation{Caller: caller, Lock: "a", Do: do, Start: start, End: end, Token: uint64(start), HasValue: true}
}

func TestJudge(t *testing.T) {
	write := func(o bench.Operation, value uint64) bench.Operation { o.Value = value; return o }
	share := func(o bench.Operation) bench.Operation { o.Shared = true; return o }
	refuse := func(o bench.Operation) bench.Operation { o.Refused = true; return o }
	for _, test := range []struct {
		name    string
		correct bool
		history []bench.Operation
	}{
		{"one after the other", true, []bench.Operation{call(1, "lock", 1, 2), call(1, "unlock", 3, 4), call(2, "lock", 5, 6), call(2, "unlock", 7, 8)}},
		{"a waiter", true, []bench.Operation{call(1, "lock", 1, 2), call(2, "lock", 2, 5), call(1, "unlock", 3, 4), call(2, "unlock", 7, 8)}},
		{"two holders", false, []bench.Operation{call(1, "lock", 1, 2), call(2, "lock", 3, 4), call(1, "unlock", 5, 6), call(2, "unlock", 7, 8)}},
		{"two readers", true, []bench.Operation{share(call(1, "lock", 1, 2)), share(call(2, "lock", 3, 4)), share(call(1, "unlock", 5, 6)), share(call(2, "unlock", 7, 8))}},
		{"a writer beside a reader", false, []bench.Operation{share(call(1, "lock", 1, 2)), call(2, "lock", 3, 4), share(call(1, "unlock", 5, 6)), call(2, "unlock", 7, 8)}},
		{"refused while held", true, []bench.Operation{call(1, "lock", 1, 2), refuse(call(2, "try", 3, 4)), call(1, "unlock", 5, 6)}},
		{"refused although free", false, []bench.Operation{call(1, "lock", 1, 2), call(1, "unlock", 3, 4), refuse(call(2, "try", 5, 6))}},
		{"a value", true, []bench.Operation{call(1, "lock", 1, 2), write(call(1, "unlock", 3, 4), 7), write(call(2, "lock", 5, 6), 7)}},
		{"a lost value", false, []bench.Operation{call(1, "lock", 1, 2), write(call(1, "unlock", 3, 4), 7), call(2, "lock", 5, 6)}},
		// The soak test gives a killed holder an unlock that begins with the kill and never returns.
		{"granted after a kill", true, []bench.Operation{call(1, "lock", 1, 2), call(1, "unlock", 5, math.MaxInt64), call(2, "lock", 3, 6)}},
		{"granted before a kill", false, []bench.Operation{call(1, "lock", 1, 2), call(1, "unlock", 5, math.MaxInt64), call(2, "lock", 3, 4)}},
		{"a smaller token", false, []bench.Operation{call(1, "lock", 3, 4), call(1, "unlock", 5, 6), {Caller: 2, Lock: "a", Do: "lock", Token: 2, Start: 7, End: 8}}},
	} {
		if err := judge(test.history, ""); (err == nil) != test.correct || err != nil && !errors.Is(err, bench.ErrWrong) {
			t.Errorf("%s: %v", test.name, err)
		}
	}
}
