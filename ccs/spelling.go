package ccs

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
)

// checkOctal reports an integer with a leading zero.
func (l *loader) checkOctal(s *section, it item) {
	digits := strings.TrimPrefix(it.val.text, "-")
	if it.val.kind == kindInt && len(digits) > 1 && digits[0] == '0' && !strings.ContainsAny(digits, "xX") {
		l.misleading(s, it, fmt.Sprintf("has a leading zero, so it is octal and means %d", it.val.num), "write the number without the zero")
	}
}

// checkSentAsWritten reports a number that reaches its agent as another text. Only the agent knows whether that means the same:
// it may take the value for a name, or read it as hexadecimal.
func (l *loader) checkSentAsWritten(s *section, it item) {
	if sent := paramText(it.val); sent != it.val.text {
		l.misleading(s, it, "is sent to the agent as "+sent, "write it in decimal without a leading zero, or in quotes to send it as it is")
	}
}

func (l *loader) misleading(s *section, it item, text, cure string) {
	setting := it.key + " = " + it.val.text
	l.defect(Fault{
		File: s.file, Line: it.line, Text: setting + " " + text, Cure: cure,
		defect: defectID{kind: Misleading, subject: s.file + " " + s.name + " " + setting},
	})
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
				defect: defectID{kind: Misleading, subject: file},
			}}
		}
	}
	return nil
}
