package tool

import (
	"fmt"
	"strings"
	"testing"

	"lock_gulmd/proto/text"
)

func TestScreen_keepsOnlyItsOwnColours(t *testing.T) {
	for _, coloured := range []bool{false, true} {
		var out strings.Builder
		s := &Screen{out: &out, width: usualWidth, folds: true, coloured: coloured}
		fmt.Fprintln(s, Paint(s, Red, "a\u202e"), "\x1b[2J\x1b[8m\r")
		if want := Paint(s, Red, `a\u202e`) + ` \x1b[2J\x1b[8m\r` + "\n"; out.String() != want {
			t.Errorf("%q, want %q", out.String(), want)
		}
	}
}

func TestScreen_doesNotFoldInsideAQuotedName(t *testing.T) {
	name := text.ShellWord("it's a\u202e  night job")
	for n := range usualWidth {
		var out strings.Builder
		fmt.Fprintln(&Screen{out: &out, width: usualWidth, folds: true}, strings.Repeat("x", n), "the node's gulm_tool locks --lockspace", name, "shows it")
		if !strings.Contains(out.String(), name) {
			t.Fatal(out.String())
		}
	}
}

func TestPrintJSON_escapesBidirectionalControls(t *testing.T) {
	var out strings.Builder
	env := &Env{Stdout: NewScreen(&out)}
	if err := env.PrintJSONLine([]string{"é\u202e\u009b"}); err != nil || out.String() != `["é\u202e\u009b"]`+"\n" {
		t.Errorf("%q: %v", out.String(), err)
	}
}
