package tool

import (
	"bufio"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/sys/unix"
)

const (
	// usualWidth is how many columns the output has where there is no terminal.
	usualWidth = 80
	// leastWidth is the narrowest terminal for which text is folded.
	leastWidth = 40
)

// Colour is how a terminal shows a part of the text.
type Colour string

// The colours, as parameters of the escape sequence SGR.
const (
	Bold   Colour = "1"
	Red    Colour = "1;31"
	Green  Colour = "32"
	Yellow Colour = "33"
)

// Screen writes text for people: it folds lines at spaces to the width of the terminal. Anywhere else a message stays one line,
// for grep and the journal, and tables are fitted to $COLUMNS or 80 columns. Only a terminal gets colours, unless $NO_COLOR is set.
type Screen struct {
	out      io.Writer
	width    int
	folds    bool
	coloured bool
	// column is where the next character goes.
	column int
	// failed is the error of a write. A command whose output is lost has not done its job.
	failed error
}

// Page is a writer whose lines a Screen folds as on a terminal, for the output that the manual shows.
type Page struct{ io.Writer }

// NewScreen returns a screen that writes to out.
func NewScreen(out io.Writer) *Screen {
	s := &Screen{out: out, width: usualWidth}
	_, s.folds = out.(Page)
	if n, err := strconv.Atoi(os.Getenv("COLUMNS")); err == nil && n > 0 {
		s.width = max(n, leastWidth)
	}
	if file, ok := out.(*os.File); ok {
		if size, err := unix.IoctlGetWinsize(int(file.Fd()), unix.TIOCGWINSZ); err == nil {
			s.folds = true
			s.coloured = os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
			if size.Col > 0 {
				s.width = max(int(size.Col), leastWidth)
			}
		}
	}
	return s
}

// Write writes text. It keeps none back, so that a question without a line feed is seen.
func (s *Screen) Write(text []byte) (int, error) {
	var folded strings.Builder
	folded.Grow(len(text))
	for line := range strings.Lines(s.printable(string(text))) {
		body, ended := strings.CutSuffix(line, "\n")
		if end := s.column + columns(body); !s.folds || end <= s.width {
			folded.WriteString(body)
			s.column = end
		} else {
			s.column = fold(&folded, body, s.column, s.width, hanging(body, s.width))
		}
		if ended {
			folded.WriteByte('\n')
			s.column = 0
		}
	}
	if _, err := io.WriteString(s.out, folded.String()); err != nil {
		s.failed = err
		return 0, err
	}
	return len(text), nil
}

// painted matches what Paint writes.
var painted = regexp.MustCompile("\x1b\\[(0|" + string(Bold+"|"+Red+"|"+Green+"|"+Yellow) + ")m")

// printable escapes all unprintable characters but the screen's own colours, in case a caller has forgotten to.
func (s *Screen) printable(text string) string {
	var out strings.Builder
	for s.coloured {
		at := painted.FindStringIndex(text)
		if at == nil {
			break
		}
		out.WriteString(Clean(text[:at[0]]) + text[at[0]:at[1]])
		text = text[at[1]:]
	}
	return out.String() + Clean(text)
}

// Verbatim returns the writer below a screen, for text that must keep its lines, such as a file.
func Verbatim(w io.Writer) io.Writer {
	if s, ok := w.(*Screen); ok {
		return s.out
	}
	return w
}

// Buffered returns a writer like w for a long text. flush writes the rest, and returns the error of any write.
func Buffered(w io.Writer) (buffered io.Writer, flush func() error) {
	out := bufio.NewWriterSize(Verbatim(w), outputChunk)
	s, ok := w.(*Screen)
	if !ok {
		return out, out.Flush
	}
	onBuffer := *s
	onBuffer.out = out
	return &onBuffer, out.Flush
}

// Paint returns text in a colour if w shows colours.
func Paint(w io.Writer, c Colour, text string) string {
	if s, ok := w.(*Screen); !ok || !s.coloured || c == "" || text == "" {
		return text
	}
	return "\x1b[" + string(c) + "m" + text + "\x1b[0m"
}

// fold appends a line, or the rest of one, that begins in a column, and returns the column after it. Further lines
// begin in the column hang.
func fold(out *strings.Builder, line string, column, width, hang int) int {
	gap := 0 // spaces that are written before the next word
	for i, word := range splitWords(line) {
		if i > 0 {
			gap++
		}
		if word == "" {
			continue
		}
		if column+gap+columns(word) > width && column > hang {
			out.WriteByte('\n')
			column, gap = 0, hang
		}
		out.WriteString(strings.Repeat(" ", gap))
		out.WriteString(word)
		column += gap + columns(word)
		gap = 0
	}
	return column
}

// quotedWord matches the start of a word that text.ShellWord has quoted.
var quotedWord = regexp.MustCompile(`^'[^']*'(\\'|"[^"]*"|'[^']*')*`)

// splitWords splits a line at each space outside quoted shell words: a line break there would change the name.
func splitWords(line string) (words []string) {
	for {
		quoted := quotedWord.FindString(line)
		rest, after, more := strings.Cut(line[len(quoted):], " ")
		if words, line = append(words, quoted+rest), after; !more {
			return words
		}
	}
}

// hanging returns where the further lines of a folded one begin: under the last of its aligned texts, such as the value
// after a label, or else two columns further than the first line.
func hanging(line string, width int) int {
	text := strings.TrimLeft(line, " ")
	indent := len(line) - len(text)
	if first, _ := utf8.DecodeRuneInString(text); (unicode.IsUpper(first) || unicode.IsDigit(first) && !strings.Contains(text, "  ")) && strings.ContainsRune(".:?", rune(text[len(text)-1])) {
		return indent // a sentence
	}
	if mark, after, found := strings.Cut(text, " "); found && after != "" && !strings.ContainsFunc(mark, isWord) {
		return indent + len(text) - len(strings.TrimLeft(after, " ")) // as in "!  text"
	}
	for at, rest := indent, text; ; {
		before, after, found := strings.Cut(rest, "  ")
		next := strings.TrimLeft(after, " ")
		at += columns(before) + 2 + len(after) - len(next)
		if !found || at > width/2 || next == "" {
			return min(indent+2, width/2)
		}
		if !strings.Contains(next, "  ") {
			return at
		}
		rest = next
	}
}

func isWord(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) || r == '/' }

// Paragraphs joins the lines of each paragraph, so that a screen folds them to its width. Lines that begin with a space stay.
func Paragraphs(text string) string {
	lines := strings.Split(text, "\n")
	out := lines[:1:1]
	for _, line := range lines[1:] {
		if last := &out[len(out)-1]; isProse(*last) && isProse(line) {
			*last += " " + line
			continue
		}
		out = append(out, line)
	}
	return strings.Join(out, "\n")
}

func isProse(line string) bool { return line != "" && line[0] != ' ' }

// columns returns how wide a text is, without its colours.
func columns(text string) int {
	n := utf8.RuneCountInString(text)
	if strings.IndexByte(text, '\x1b') < 0 {
		return n
	}
	for {
		_, colour, found := strings.Cut(text, "\x1b[")
		if !found {
			return n
		}
		parameters, after, _ := strings.Cut(colour, "m")
		n -= len("\x1b[") + len(parameters) + len("m")
		text = after
	}
}
