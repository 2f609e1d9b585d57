package fence

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"lock_gulmd/proto/text"
)

// Limits of what is kept of an agent's output.
const (
	maxLine      = 1024
	maxTailLines = 8
	maxTailLine  = 256
)

// sink takes an agent's output. It hands complete lines, redacted and made
// printable, to emit until the cap is reached, keeps the last ones for the
// attempt, and always takes everything at once, so that an agent that writes a lot
// is never blocked. Its memory is bounded.
type sink struct {
	redactor *redactor
	emit     func(line string)
	cap      int

	mu      sync.Mutex
	closed  bool
	line    []byte // the line being gathered, at most maxLine+redactor.longest
	cut     bool   // bytes of the line being gathered were dropped
	emitted int    // bytes handed to emit
	dropped int    // bytes of output that emit did not get
	wasOff  bool   // a line said that the power was off before the agent acted
	saidOff bool   // a line gave the status as off
	tail    []string
	gist    gist
}

// newSink returns a sink that emits at most limit bytes.
func newSink(r *redactor, limit int, emit func(line string)) *sink {
	return &sink{redactor: r, emit: emit, cap: limit}
}

// Write gathers lines. It never fails and keeps nothing of p.
func (s *sink) Write(p []byte) (int, error) {
	n := len(p)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return n, nil
	}
	for {
		head, rest, ended := bytes.Cut(p, []byte{'\n'})
		s.appendToLine(head)
		if !ended {
			return n, nil
		}
		s.endLine()
		p = rest
	}
}

// appendToLine adds to the current line as much as is needed to redact the part that
// will be shown, and to leave out a secret that the end of the buffer cuts in two.
func (s *sink) appendToLine(p []byte) {
	room := maxLine + s.redactor.longest - len(s.line)
	if len(p) > room {
		s.dropped += len(p) - room
		s.cut = true
		p = p[:room]
	}
	s.line = append(s.line, p...)
}

// endLine redacts the current line, emits it while the cap allows that, and keeps it
// among the last lines. The next write begins a new line.
func (s *sink) endLine() {
	s.wasOff = s.wasOff || alreadyOff.Match(s.line)
	s.saidOff = s.saidOff || statusOff.Match(s.line)
	line := s.redactor.redactOutput(string(s.line))
	if s.cut {
		// The bytes that were dropped may have been the second half of a secret
		// whose first half is now at the end.
		line = line[:max(len(line)-s.redactor.longest, 0)]
	}
	line, wasCut := shorten(printable(line), maxLine)
	if wasCut || s.cut {
		line += " ..."
	}
	s.line = s.line[:0]
	s.cut = false
	if line == "" {
		return
	}

	short, wasCut := shorten(line, maxTailLine-4)
	if wasCut {
		short += " ..."
	}
	if len(s.tail) == maxTailLines {
		s.tail = slices.Delete(s.tail, 0, 1)
	}
	s.tail = append(s.tail, short)
	s.gist.add(short)

	if s.emitted+len(line) > s.cap {
		s.dropped += len(line)
		return
	}
	s.emitted += len(line)
	s.emit(line)
}

// close ends the last line and returns the last lines and how many bytes of
// output were not emitted. If a usage text has displaced the agent's reason, it returns the
// lines of the reason instead. Later writes are discarded.
func (s *sink) close() (tail string, dropped int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.endLine()
		s.closed = true
	}
	if n := len(s.gist.lines); n > 0 && !slices.Contains(s.tail, s.gist.lines[n-1]) {
		s.tail = s.gist.lines
	}
	return strings.Join(s.tail, "\n"), s.dropped
}

// printable makes s valid UTF-8 without control characters, which could drive a
// terminal or break a log line. Space at the end is removed, and with it a "\r".
func printable(s string) string {
	s = strings.TrimRightFunc(strings.ToValidUTF8(s, "?"), unicode.IsSpace)
	return text.ReplaceUnprintable(strings.ReplaceAll(s, "\t", " "), func(string) string { return "?" })
}

// shorten cuts s to at most n bytes without splitting a character.
func shorten(s string, n int) (short string, cut bool) {
	if len(s) <= n {
		return s, false
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n], true
}

// capped keeps the first limit bytes that are written and discards the rest.
type capped struct {
	// kept is not embedded: io.Copy would use its ReadFrom, which knows no limit.
	kept  bytes.Buffer
	limit int
}

// Write never fails.
func (c *capped) Write(p []byte) (int, error) {
	room := max(c.limit-c.kept.Len(), 0)
	c.kept.Write(p[:min(room, len(p))])
	return len(p), nil
}

// Bytes returns what was kept.
func (c *capped) Bytes() []byte { return c.kept.Bytes() }
