package text

import "lock_gulmd/proto/escape"

// ShellWord returns s as one word of a shell command; see escape.ShellWord.
func ShellWord(s string) string { return escape.ShellWord(s) }
