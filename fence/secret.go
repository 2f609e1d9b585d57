package fence

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf16"
)

// mask stands in the place of what is not shown.
const mask = "********"

// Widths of the pieces by which a secret is recognised, in letters and digits.
const (
	minPiece     = 4 // shorter secrets are only found as they are
	maxPiece     = 6
	maxCodePiece = 8 // of encoded forms, in which pieces of other texts are more likely
)

// assigned matches what looks like a secret of the agent's own, such as a token that the
// device has given it, from the name of the value on.
var assigned = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)((?:passw|secret|token|communit|authoriz|api_?key)[\w-]*["']?\s*[=:]\s*).+`)
})

// redactor keeps secrets out of texts. Agents, and the programs that they call, print
// what they were given in quotes, escaped, cut, or encoded. So the plain forms of a
// secret are replaced, and what still has a piece of it in any other form is masked as a
// whole.
type redactor struct {
	plain   *strings.Replacer
	longest int
	pieces  map[string]bool
	widths  []int // of the pieces
	// short are secrets that are so short that a mask in their place would tell what they
	// are, as in fence_********.
	short []string
	// unknown: the agent has secrets that are not among its parameters.
	unknown bool
}

// newRedactor returns a redactor for the secret ones among params.
func newRedactor(params []Param) *redactor {
	r := &redactor{pieces: map[string]bool{}}
	var forms []string
	for _, p := range params {
		r.unknown = r.unknown || printsSecret(p.Key)
		if p.Secret && p.Value != "" {
			forms = append(forms, plainForms(p.Value)...)
			r.addPieces(p.Value)
			if len(p.Value) < maxPiece {
				r.short = append(r.short, p.Value)
			}
		}
	}

	// Longest first: where one secret begins with another, the Replacer takes
	// the one that comes first among its arguments.
	slices.SortFunc(forms, func(a, b string) int {
		return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a, b))
	})
	var pairs []string
	for _, s := range slices.Compact(forms) {
		r.longest = max(r.longest, len(s))
		pairs = append(pairs, s, mask)
	}
	r.plain = strings.NewReplacer(pairs...)
	return r
}

// printsSecret reports whether a parameter names a program that prints a password.
func printsSecret(key string) bool {
	key = strings.ToLower(key)
	return strings.Contains(key, "passw") && strings.HasSuffix(key, "script")
}

// plainForms returns a secret as agents, shells, and protocols that are text write it.
func plainForms(secret string) []string {
	quoted := strconv.Quote(secret)
	forms := []string{
		secret, strings.TrimSpace(secret), quoted[1 : len(quoted)-1], html.EscapeString(secret),
		url.QueryEscape(secret), url.PathEscape(secret), strings.ToLower(url.QueryEscape(secret)), strings.ToLower(url.PathEscape(secret)),
		strings.ReplaceAll(secret, `'`, `'\''`), strings.ReplaceAll(secret, `'`, `'"'"'`), strings.ReplaceAll(secret, `'`, `\'`),
		regexp.QuoteMeta(secret),
	}
	return slices.DeleteFunc(forms, func(s string) bool { return s == "" })
}

// addPieces adds all pieces of a secret, and of its bytes and letters as numbers and in base64.
func (r *redactor) addPieces(secret string) {
	r.addPiecesOf(fold(secret), maxPiece)

	// Percent signs, backslashes and the like do not count, so this also finds %41,
	// \x41, \u0041, &#x41;, &#65;, \101 and UTF-16.
	letters := utf16.Encode([]rune(secret))
	for _, format := range []string{"%02x", "x%02x", "0x%02x", "u%04x", "%02x00", "%d", "%03o"} {
		var ofBytes, ofLetters strings.Builder
		for i := range len(secret) {
			fmt.Fprintf(&ofBytes, format, secret[i])
		}
		for _, letter := range letters {
			fmt.Fprintf(&ofLetters, format, letter)
		}
		r.addPiecesOf(ofBytes.String(), maxCodePiece)
		r.addPiecesOf(ofLetters.String(), maxCodePiece)
	}

	// Base64 depends on how many bytes, modulo three, stand before the secret. Only the
	// characters that depend on nothing else are used.
	for before := range 3 {
		text := base64.StdEncoding.EncodeToString([]byte("::"[:before] + secret))
		from := (before*8 + 5) / 6
		to := (before + len(secret)) * 8 / 6
		r.addPiecesOf(fold(text[min(from, to):to]), maxCodePiece)
	}
}

// addPiecesOf adds all pieces of a folded text, or the text itself if it is short.
func (r *redactor) addPiecesOf(text string, width int) {
	width = min(width, len(text))
	if width < minPiece {
		return
	}
	if !slices.Contains(r.widths, width) {
		r.widths = append(r.widths, width)
	}
	for i := range len(text) - width + 1 {
		r.pieces[text[i:i+width]] = true
	}
}

// fold returns the letters and digits of s in lower case, and all that is not ASCII.
func fold(s string) string {
	s = strings.ToLower(s)
	folded := make([]byte, 0, len(s))
	for i := range len(s) {
		if c := s[i]; 'a' <= c && c <= 'z' || '0' <= c && c <= '9' || c >= 0x80 {
			folded = append(folded, c)
		}
	}
	return string(folded)
}

// redact replaces the plain forms of the secrets in a text of this package.
func (r *redactor) redact(s string) string { return r.plain.Replace(s) }

// redactOutput returns a line of an agent's output without secrets: as a whole or not at
// all if it has a piece of one, or if the agent has secrets that are not known here and
// the line is none of the usual messages.
func (r *redactor) redactOutput(line string) string {
	if r.unknown && !usual().MatchString(line) && strings.TrimSpace(line) != "" {
		return mask
	}
	for _, s := range r.short {
		if strings.Contains(line, s) {
			return mask
		}
	}
	line = assigned().ReplaceAllString(r.redact(line), "${1}"+mask)
	if len(r.widths) == 0 {
		return line
	}

	text := fold(line)
	for _, width := range r.widths {
		for i := range len(text) - width + 1 {
			if r.pieces[text[i:i+width]] {
				return mask
			}
		}
	}
	return line
}

// usual matches messages of fence-agents that consist of fixed words.
var usual = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(?:[0-9:, -]+[A-Z]+: )?(?:Failed: )?(?:` + strings.Join([]string{
		`Success: (?:Already |Powered )?(?:ON|OFF|Rebooted)`,
		`Status: (?:ON|OFF)`,
		`Unable to connect/login to fencing device`,
		`Connection (?:lost|timed out)`,
		`Timed out waiting to power (?:ON|OFF)`,
		`Unable to obtain correct plug status or plug is not available`,
		`The user does not have the correct privileges to do the requested action\.`,
		`You have to (?:set|enter) (?:login name|login password|fence address|password or password script|password, password script or identity file|plug number or machine identification)`,
	}, "|") + `)\s*$`)
})
