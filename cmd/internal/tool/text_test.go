package tool

import (
	"fmt"
	"strings"
	"testing"
)

func TestScreen_keepsOnlyItsOwnColours(t *testing.T) {
	for _, coloured := range []bool{false, true} {
		var out strings.Builder
		s := &Screen{out: &out, width: usualWidth, coloured: coloured}
		fmt.Fprintln(s, Paint(s, Red, "a\u202e"), "\x1b[2J\x1b[8m\r")
		if want := Paint(s, Red, `a\u202e`) + ` \x1b[2J\x1b[8m\r` + "\n"; out.String() != want {
			t.Errorf("%q, want %q", out.String(), want)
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
