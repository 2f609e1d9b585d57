package line

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestReader_SkipsOnlyTheLineThatIsTooLong(t *testing.T) {
	longest := strings.Repeat("x", MaxLength)
	lines := NewReader(strings.NewReader("a\r\n" + longest + "\n" + longest + longest + "release\n\nb\nlock --lock unfini"))
	for _, want := range []struct {
		line string
		err  error
	}{{"a", nil}, {longest, nil}, {"", ErrTooLong}, {"", nil}, {"b", nil}, {"lock --lock unfini", io.EOF}} {
		if line, err := lines.Next(); line != want.line || !errors.Is(err, want.err) {
			t.Fatalf("%.20q, %v; want %.20q, %v", line, err, want.line, want.err)
		}
	}
}

func TestResult_SurvivesTheLine(t *testing.T) {
	for _, f := range []Failure{{Status: 124, Reason: "not free"}, {Status: 7, Reason: "a" + beforeAdvice + "b", Advice: "wait"}} {
		if got := AsFailure(parseResult(Result(&f))); *got != f {
			t.Errorf("%+v has become %+v", f, got)
		}
	}
	if parseResult(Result(nil)) != nil || parseResult("valid") == nil || strings.Contains(Result(errors.New("a\nreleased")), "\n") {
		t.Error("a success and a failure can be confused")
	}
}

// FuzzParse: a request that is accepted means the same after a relay has passed it on.
func FuzzParse(f *testing.F) {
	for _, request := range []string{
		"lock --lock a", "lock --lock=a%20b%0A --wait 1d2s --slots 3 --mode PR -E 7 --id x", "lock --exec=sh --alone --command-only", "lock --lock %zz",
		"lock --lock a --announce= --lease 1.5 --lockspace %FF --quiet=false", "lock --help", "lock --lock a -- b", "check 00", "",
	} {
		f.Add(request)
	}
	f.Fuzz(func(t *testing.T, request string) {
		proctest.Bound(t, len(request))
		words, err := Split(request)
		if err != nil {
			return
		}
		if again, err := Split(Join(words...)); err != nil || !slices.Equal(again, words) || strings.ContainsAny(Join(words...), "\r\n") {
			t.Fatalf("%q has become %q, %v", words, again, err)
		}
		o, err := Parse(words[1:])
		if err != nil {
			if answer := Result(err); !strings.HasPrefix(answer, "failed 125 ") || strings.ContainsAny(answer, "\r\n") {
				t.Fatalf("the answer is %q", answer)
			}
			return
		}
		again, err := Parse(o.words())
		if err != nil {
			t.Fatalf("%q: %v", o.words(), err)
		}
		again.Flags, again.ConflictStatus = o.Flags, o.ConflictStatus
		if *again != *o || o.Wait < 0 || o.Lease < 0 || o.Lock == "" && !o.Has("exec") {
			t.Fatalf("%+v has become %+v", o, again)
		}
	})
}
