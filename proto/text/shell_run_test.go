//go:build e2e

package text_test

import (
	"os/exec"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/text"
)

// TestShellWord: a real shell reads each result as the one word that it was.
func TestShellWord(t *testing.T) {
	sh := proctest.Need(t, "sh")
	for _, word := range []string{"fs01", "", "night jobs", "it's", `$HOME "x" \`, "a;b", "*", "~", "é\n"} {
		out, err := exec.CommandContext(t.Context(), sh, "-c", "printf '<%s>' "+text.ShellWord(word)).Output()
		if err != nil || string(out) != "<"+word+">" {
			t.Errorf("%q becomes %q: %v", word, out, err)
		}
	}
	if got := text.ShellWord("dlm:data/1"); got != "dlm:data/1" {
		t.Errorf("a plain word becomes %s", got)
	}
}
