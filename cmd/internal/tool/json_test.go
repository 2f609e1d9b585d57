package tool

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"lock_gulmd/proto/text"
)

// TestWriteJSON_MatchesTheLibrary: apart from long numbers and nil lists, it gives what json.Encoder and text.EscapeJSON do.
func TestWriteJSON_MatchesTheLibrary(t *testing.T) {
	words := []string{"", `\`, `"`, `\"`, `a\\`, "{[,:]}", "<&>", "größe", "\x7f", "\x1b\u202e\u0085\U000e0041", "\xff", " 99999999999999999"}
	long := make([]any, outputChunk/10)
	for i := range long {
		long[i] = map[string]any{words[i%len(words)]: []any{i, nil, true}}
	}
	for _, v := range []any{
		nil, 7, -1.5e-300, 0.12345678901234567, "a",
		[]int{},
		struct{}{},
		words, long, json.RawMessage(" [ 1, { } ] "),
		map[string]any{"a": []any{[]int{}, map[string]int{}, []int{1, 2}}, "b": map[string]bool{"c": false}},
	} {
		for _, indent := range []string{"", "  "} {
			var got, want bytes.Buffer
			enc := json.NewEncoder(&want)
			enc.SetEscapeHTML(false)
			enc.SetIndent("", indent)
			if err := errors.Join(enc.Encode(v), writeJSON(&got, v, indent != "")); err != nil || !bytes.Equal(got.Bytes(), text.EscapeJSON(want.Bytes())) {
				t.Errorf("%v: got %.300s\nwant %.300s", err, &got, &want)
			}
		}
	}
}

func TestPrintJSON_NilIsEmptyAndLongNumbersAreText(t *testing.T) {
	var got strings.Builder
	err := (&Env{Stdout: &got}).PrintJSONLine([]any{
		[]string(nil), map[string]int(nil), (*int)(nil),
		[]int64{1 << 53, 1<<53 + 1, -1 << 53, -1<<53 - 1},
		map[string]uint64{"a": 1 << 53, "b": 1<<64 - 1},
	})
	want := `[[],{},null,[9007199254740992,"9007199254740993",-9007199254740992,"-9007199254740993"],{"a":9007199254740992,"b":"18446744073709551615"}]`
	if err != nil || got.String() != want+"\n" {
		t.Errorf("%v: got %swant %s", err, &got, want)
	}
}

func TestPrintJSONList_MatchesPrintJSON(t *testing.T) {
	type object struct {
		List  []any `json:"list"`
		Other []int `json:"other"`
	}
	for _, list := range [][]any{{}, {"a"}, {[]int{}, 1 << 60, map[string]any{"b": []int{1}}}} {
		var got, want strings.Builder
		err := (&Env{Stdout: &got}).PrintJSONList(object{[]any{}, []int{}}, len(list), func(i int) any { return list[i] })
		if err := errors.Join(err, (&Env{Stdout: &want}).PrintJSON(object{list, []int{}})); err != nil || got.String() != want.String() {
			t.Errorf("%v: got %swant %s", err, &got, &want)
		}
	}
	var got strings.Builder
	if err := (&Env{Stdout: &got}).PrintJSONList(object{List: []any{}}, 1, func(int) any { return func() {} }); err == nil || got.Len() > 0 {
		t.Errorf("an element that cannot be encoded: %v, %s", err, &got)
	}
}

// limitedWriter counts the writes, and fails from the given one on.
type limitedWriter struct{ writes, failsAt int }

var errFull = errors.New("full")

func (w *limitedWriter) Write(p []byte) (int, error) {
	if w.writes++; w.writes >= w.failsAt {
		return 0, errFull
	}
	return len(p), nil
}

func TestLongOutput_ReportsAFailedWrite(t *testing.T) {
	lines := strings.Fields(strings.Repeat("line ", outputChunk))
	for name, write := range map[string]func(*Env) error{
		"json": func(e *Env) error { return e.PrintJSON(lines) },
		"list": func(e *Env) error {
			return e.PrintJSONList(map[string][]string{"lines": nil}, len(lines), func(i int) any { return lines[i] })
		},
		"text": func(e *Env) error {
			w, flush := Buffered(e.Stdout)
			for _, line := range lines {
				_, _ = w.Write([]byte(line + "\n"))
			}
			return flush()
		},
	} {
		for failsAt, want := range map[int]error{1: errFull, 2: errFull, 100: nil} {
			if err := write(&Env{Stdout: NewScreen(&limitedWriter{failsAt: failsAt})}); !errors.Is(err, want) {
				t.Errorf("%s, if write %d fails: %v", name, failsAt, err)
			}
		}
	}
}
