package settings

import (
	"fmt"
	"io"
	"log/slog"
	"slices"

	"lock_gulmd/proto/text"
)

// Severity says what a problem prevents.
type Severity int

const (
	// Warning prevents nothing.
	Warning Severity = iota
	// Mistake fails --check. A start logs it and continues.
	Mistake
	// Fatal fails --check and the start.
	Fatal
)

// Problem is one line about the settings, with its remedy.
type Problem struct {
	Severity Severity
	Text     string
}

// Problems are in the order in which they were found.
type Problems []Problem

// maxShown is how many problems are printed: a file of another kind has one in each line.
const maxShown = 50

// Add notes a problem.
func (p *Problems) Add(severity Severity, format string, args ...any) {
	*p = append(*p, Problem{severity, fmt.Sprintf(format, args...)})
}

// Has reports whether a problem has at least this severity.
func (p Problems) Has(least Severity) bool {
	return slices.ContainsFunc(p, func(one Problem) bool { return one.Severity >= least })
}

// Texts returns the problems of at least this severity.
func (p Problems) Texts(least Severity) (texts []string) {
	for _, one := range p {
		if one.Severity >= least {
			texts = append(texts, one.Text)
		}
	}
	return texts
}

// Write prints the problems, those below the severity that fails as warnings.
func (p Problems) Write(w io.Writer, program string, fails Severity) {
	for i, one := range p {
		switch {
		case i == maxShown:
			fmt.Fprintf(w, "%s: and %d more problems\n", program, len(p)-i)
			return
		case one.Severity < fails:
			fmt.Fprintf(w, "%s: warning: %s\n", program, text.EscapeLines(one.Text))
		default:
			fmt.Fprintf(w, "%s: %s\n", program, text.EscapeLines(one.Text))
		}
	}
}

// Log logs the problems with which a daemon starts.
func (p Problems) Log(log *slog.Logger) {
	for _, one := range p {
		log.Warn("configuration", "warning", one.Text)
	}
}

// LenientUsage describes the flag --lenient.
const LenientUsage = "with --check: only warn of mistakes that a start tolerates"

// Failing returns the least severity that makes a daemon with these flags exit.
func Failing(check, lenient bool) Severity {
	if check && !lenient {
		return Mistake
	}
	return Fatal
}
