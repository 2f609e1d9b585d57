package tool

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"strings"
	"testing"
)

func TestClean(t *testing.T) {
	for text, want := range map[string]string{
		"plain größe\n\tx":  "plain größe\n\tx",
		"\x1b[2J":           `\x1b[2J`,
		"a\xffb\x00":        `a\xffb\x00`,
		"\u202egnp.exe":     `\u202egnp.exe`,
		"bell\a it's \r\n":  `bell\a it's \r` + "\n",
		"real \ufffd there": "real \ufffd there",
	} {
		if got := Clean(text); got != want {
			t.Errorf("Clean(%q) = %q, want %q", text, got, want)
		}
	}
	if got := Line(" a\tb\n c "); got != "a b c" {
		t.Errorf("Line: %q", got)
	}
	if got := Line(" \n"); got != "-" {
		t.Errorf("Line of nothing: %q", got)
	}
}

func TestAgo(t *testing.T) {
	for ms, want := range map[int64]string{
		-1: "-", 0: "0 ms", 999: "999 ms", 1000: "1.0 s", 59_999: "59.9 s", 60_000: "1m00s", 3_599_000: "59m59s",
		3_600_000: "1h00m", 86_399_000: "23h59m", 86_400_000: "1d00h", 1_000 * 86_400_000: "1000d00h",
	} {
		if got := Ago(ms); got != want {
			t.Errorf("Ago(%d) = %q, want %q", ms, got, want)
		}
	}
}

func TestTable(t *testing.T) {
	var out strings.Builder
	if err := Table(&out, "  ", [][]string{{"A", "LONG", "NOTE"}, {"größer", "-", ""}}); err != nil {
		t.Fatal(err)
	}
	if want := "  A       LONG\n  größer  -\n"; out.String() != want {
		t.Errorf("%q, want %q", out.String(), want)
	}
}

func TestAddPort(t *testing.T) {
	c := &Cluster{}
	for host, want := range map[string]string{
		"lk1": "lk1:40040", "10.0.0.1": "10.0.0.1:40040", "10.0.0.1:7": "10.0.0.1:7", "::1": "[::1]:40040",
		"[::1]": "[::1]:40040", "[::1]:7": "[::1]:7", "lk1:65535": "lk1:65535",
		"lk1:core": "lk1:40040", "lk1:ltpx": "lk1:40040", "lk1:lt000": "lk1:40040",
		"": "", ":7": "", "lk1:": "", "lk1:0": "", "lk1:65536": "", "lk1:lt0": "", ":core": "", "a:b:c": "",
	} {
		got, err := c.addPort(host)
		if got != want || (err == nil) != (want != "") {
			t.Errorf("addPort(%q) = %q, %v; want %q", host, got, err, want)
		}
	}
}

func TestCount(t *testing.T) {
	if Count(0, "lock") != "0 locks" || Count(1, "lock") != "1 lock" || Count(2, "lock") != "2 locks" {
		t.Error("wrong number")
	}
}

// TestPrintJSON_longNumbers: offsets, tokens and the numbers of owners may have 64 bits.
func TestPrintJSON_longNumbers(t *testing.T) {
	var out strings.Builder
	err := (&Env{Stdout: &out}).PrintJSON(map[string]any{
		"a": uint64(math.MaxUint64), "b": int64(1 << 53), "c": []int64{1<<53 + 1, math.MinInt64, 7}, "d": "x: 99999999999999999", "e": 1.5,
	})
	want := `{"a":"18446744073709551615","b":9007199254740992,"c":["9007199254740993","-9223372036854775808",7],"d":"x: 99999999999999999","e":1.5}`
	var short bytes.Buffer
	if err := errors.Join(err, json.Compact(&short, []byte(out.String()))); err != nil || short.String() != want {
		t.Errorf("%v: %s, want %s", err, short.String(), want)
	}
}
