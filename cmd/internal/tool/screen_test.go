package tool

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestScreen_foldsLines(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"short":       {"node fs01 is fenced\n", "node fs01 is fenced\n"},
		"item":        {"node fs01 waits until the fence of node fs02 succeeds\n", "node fs01 waits until the fence of node\n  fs02 succeeds\n"},
		"sentence":    {"   Either repair the fence device, or switch it off.\n", "   Either repair the fence device, or\n   switch it off.\n"},
		"mark":        {"!  fs01 is silent, and is fenced in two seconds\n", "!  fs01 is silent, and is fenced in two\n   seconds\n"},
		"label":       {"fence:    pending since noon, since it was silent\n", "fence:    pending since noon, since it\n          was silent\n"},
		"long word":   {"see /var/lib/gulm/a/file/with/a/very/long/name here\n", "see\n  /var/lib/gulm/a/file/with/a/very/long/name\n  here\n"},
		"no end":      {"Type the node's name to confirm: ", "Type the node's name to confirm: "},
		"blank lines": {"\n\na\n", "\n\na\n"},
	} {
		t.Setenv("COLUMNS", "40")
		var out strings.Builder
		if n, err := fmt.Fprint(NewScreen(Page{&out}), c.text); err != nil || n != len(c.text) {
			t.Errorf("%s: %d, %v", name, n, err)
		}
		if out.String() != c.want {
			t.Errorf("%s:\n%s\nwant:\n%s", name, out.String(), c.want)
		}
	}
}

func TestMain_messageInAPipeIsOneLine(t *testing.T) {
	t.Setenv("COLUMNS", "40")
	long := strings.Repeat("word ", 30) + "end"
	build := func(env *Env) *cobra.Command {
		return &cobra.Command{Use: "x", Long: long, RunE: func(*cobra.Command, []string) error {
			fmt.Fprintln(env.Stdout, long)
			return errors.New(long)
		}}
	}
	var out, errs, help strings.Builder
	if Main(nil, nil, &out, &errs, build); out.String() != long+"\n" || errs.String() != "x: "+long+"\n" {
		t.Errorf("output %q, errors %q", &out, &errs)
	}
	if Main([]string{"--help"}, nil, &help, &errs, build); !strings.Contains(help.String(), "word\n") {
		t.Errorf("help is not folded: %q", &help)
	}
}

// TestScreen_parts: a line may be written in parts, such as a question and the answer to it.
func TestScreen_parts(t *testing.T) {
	t.Setenv("COLUMNS", "40")
	var out strings.Builder
	s := NewScreen(Page{&out})
	for _, part := range []string{"one line that is ", "written in several ", "parts", "\n", "next\n"} {
		fmt.Fprint(s, part)
	}
	if want := "one line that is written in several parts\nnext\n"; strings.Join(strings.Fields(out.String()), " ") != strings.Join(strings.Fields(want), " ") || strings.Count(out.String(), "\n") != 3 {
		t.Errorf("%q", out.String())
	}
}

func TestTable_narrow(t *testing.T) {
	rows := [][]string{
		{"NODE", "STATE", "TERM", "NOTE"},
		{"fs01", "logged in", "7", "lock server"},
		{"database-07", "expired", "7", "fence pending, round 2, after an attempt that failed"},
	}
	for width, want := range map[string]string{
		"100": `NODE         STATE      TERM  NOTE
fs01         logged in  7     lock server
database-07  expired    7     fence pending, round 2, after an attempt that failed
`,
		"40": `NODE         STATE      NOTE
fs01         logged in  lock server
database-07  expired    fence pending, round 2, after an attempt that failed
`,
	} {
		t.Setenv("COLUMNS", width)
		var out strings.Builder
		if err := Table(NewScreen(&out), "", rows, "TERM"); err != nil || out.String() != want {
			t.Errorf("%s columns: %v\n%s\nwant:\n%s", width, err, out.String(), want)
		}
	}
}

func TestPaint(t *testing.T) {
	var out strings.Builder
	s := NewScreen(&out)
	if got := Paint(s, Red, "expired"); got != "expired" {
		t.Errorf("colour without a terminal: %q", got)
	}
	s.coloured = true
	got := Paint(s, Red, "expired")
	if got == "expired" || columns(got) != len("expired") {
		t.Errorf("%q has %d columns", got, columns(got))
	}
}
