package ccs

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
)

// adviseOnOctal warns of an integer with a leading zero. It stays octal: servers of two releases must fence the same outlet.
func (l *loader) adviseOnOctal(s *section, it item) {
	digits := strings.TrimPrefix(it.val.text, "-")
	if it.val.kind != kindInt || len(digits) < 2 || digits[0] != '0' || strings.ContainsAny(digits, "xX") {
		return
	}
	l.warn(s.file, it.line, fmt.Sprintf("%s = %s has a leading zero, so it is octal and means %d", it.key, it.val.text, it.val.num),
		"write the number without the zero")
}

// afterCR finds a comment that continues after a CR.
var afterCR = regexp.MustCompile(`#[^\n]*\r[ \t]*[^\s#]`)

// hiddenByCR returns a fault if a comment hides what an editor may show as the next line, and otherwise nil.
func hiddenByCR(file string, text []byte) []Fault {
	if len(text) > maxFileSize || !afterCR.Match(text) || bytes.IndexByte(text, 0) >= 0 {
		return nil
	}
	for _, gap := range gaps(text) {
		if at := afterCR.FindIndex(text[gap.from:gap.to]); at != nil {
			return []Fault{{
				File: file, Line: 1 + bytes.Count(text[:gap.from+at[0]], []byte("\n")),
				Text: "a line ends with CR alone, so a comment hides the lines after it", Cure: `save the file with LF line ends, or convert it with tr '\r' '\n'`,
			}}
		}
	}
	return nil
}
