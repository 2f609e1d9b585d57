package text

import (
	"fmt"
	"slices"
	"strings"
)

// ShellWord returns s as one word of a POSIX shell command, in single quotes if it needs them. The result has only printable
// characters, so that it can be shown and copied.
func ShellWord(s string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789@%+=:,./_-"
	if s != "" && strings.Trim(s, plain) == "" {
		return s
	}
	return "'" + ReplaceUnprintable(strings.ReplaceAll(s, "'", `'\''`), func(char string) string {
		if char == "\n" {
			return `'"${IFS#??}"'` // a command substitution would drop it, and dash has no $'\n'
		}
		octal := ""
		for _, b := range []byte(char) {
			octal += fmt.Sprintf(`\%03o`, b)
		}
		return `'"$(printf '` + octal + `')"'`
	}) + "'"
}

// Operands returns the last arguments of a shell command, each as by ShellWord. If one of them begins with a dash, "--" comes first:
// otherwise a node called --yes would be taken for a flag. The value of a flag needs only ShellWord.
func Operands(all ...string) string {
	var words []string
	if slices.ContainsFunc(all, func(s string) bool { return strings.HasPrefix(s, "-") }) {
		words = append(words, "--")
	}
	for _, s := range all {
		words = append(words, ShellWord(s))
	}
	return strings.Join(words, " ")
}
