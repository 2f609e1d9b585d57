package text_test

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"os/exec"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/text"
)

// hostile has control characters, all bidirectional controls, line separators and an invisible tag.
const hostile = "\x01\a\b\r\x1b\x7f\u0085\u009b\u061c\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069\u2028\u2029\ufeff\U000e0041"

func TestLine(t *testing.T) {
	for in, want := range map[string]string{
		"größe 日本 שלום \ufffd \\ \"": "größe 日本 שלום \ufffd \\ \"",
		"a\nb\tc\r":                  `a b c\r`,
		"\x1b[2J\x00\xff":            `\x1b[2J\x00\xff`,
		"\u202egnp.exe":              `\u202egnp.exe`,
		"夜間\u3000処理":                 "夜間\u3000処理",
		"a\u00a0b\u2003c":            `a\u00a0b\u2003c`,
	} {
		if got := text.EscapeLine(in); got != want || text.IsPrintable(in) != (in == want) {
			t.Errorf("%q becomes %q, want %q; printable: %v", in, got, want, text.IsPrintable(in))
		}
	}
	if got := text.EscapeLine(hostile) + text.EscapeLines(hostile); strings.ContainsAny(got, hostile) {
		t.Errorf("%q", got)
	}
	if got := text.EscapeLines("a\n\tb"); got != "a\n\tb" {
		t.Errorf("%q", got)
	}
}

func TestJSONWriter_KeepsTheValues(t *testing.T) {
	var out bytes.Buffer
	slog.New(slog.NewJSONHandler(text.JSONWriter(&out), nil)).Info("fence", "reason", `é\`+hostile)
	var line struct{ Reason string }
	err := json.Unmarshal(out.Bytes(), &line)
	if err != nil || line.Reason != `é\`+hostile || strings.ContainsAny(out.String(), hostile) || !strings.HasSuffix(out.String(), "}\n") {
		t.Errorf("%q: %v", out.String(), err)
	}
}

// TestOperands: a real shell and its getopts find no flag, and the words as they were.
func TestOperands(t *testing.T) {
	sh := proctest.Need(t, "sh")
	const show = `show() { getopts :y flag && echo flag; shift $((OPTIND - 1)); printf '<%s>' "$@"; }; show `
	for _, words := range [][]string{{"fs01"}, {"--yes"}, {"-y", "a b"}, {"--"}, {"a", "-y"}, {hostile}, {"it's\n\n$(id)\t\xff%s\n"}} {
		command := text.Operands(words...)
		out, err := exec.CommandContext(t.Context(), sh, "-c", show+command).Output()
		if err != nil || string(out) != "<"+strings.Join(words, "><")+">" || !text.IsPrintable(command) {
			t.Errorf("%q, written %q, becomes %q: %v", words, command, out, err)
		}
	}
	if got := text.Operands("fs01"); got != "fs01" {
		t.Errorf("a plain name becomes %s", got)
	}
}
