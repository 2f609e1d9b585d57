package tool

import (
	"bytes"
	"encoding/json"
	"io"
	"strconv"

	"lock_gulmd/proto/text"
)

const (
	// outputChunk is how many bytes of a long output are written at once.
	outputChunk = 64 << 10
	// longDigits is the length of the shortest whole number that programs may round.
	longDigits = 16
)

// PrintJSON writes v to Stdout as one indented JSON object. Whole numbers above 2^53 become strings, since many
// programs would round them.
func (e *Env) PrintJSON(v any) error { return writeJSON(Verbatim(e.Stdout), v, true) }

// PrintJSONLine is PrintJSON without indentation: one object on a line of its own.
func (e *Env) PrintJSONLine(v any) error { return writeJSON(Verbatim(e.Stdout), v, false) }

func writeJSON(w io.Writer, v any, indent bool) error {
	enc := json.NewEncoder(&jsonFormatter{out: w, indent: indent})
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// jsonFormatter indents JSON, escapes unprintable characters and quotes long numbers in one pass: a list of locks has tens of
// megabytes, and json.Indent alone takes longer than encoding them.
type jsonFormatter struct {
	out    io.Writer
	indent bool
	depth  int
	buffer []byte
}

// Write takes one valid and compact value, as a json.Encoder writes it.
func (f *jsonFormatter) Write(compact []byte) (int, error) {
	for rest := compact; len(rest) > 0; {
		rest = rest[f.token(rest):]
		if len(f.buffer) >= outputChunk || len(rest) == 0 {
			if _, err := f.out.Write(f.buffer); err != nil {
				return 0, err
			}
			f.buffer = f.buffer[:0]
		}
	}
	return len(compact), nil
}

// token formats the first token, and returns its length.
func (f *jsonFormatter) token(rest []byte) int {
	switch c := rest[0]; c {
	case '"':
		return f.quoted(rest)
	case '{', '[':
		if rest[1] == '}' || rest[1] == ']' {
			f.buffer = append(f.buffer, c, rest[1])
			return 2
		}
		f.buffer = append(f.buffer, c)
		f.newLine(1)
	case '}', ']':
		f.newLine(-1)
		f.buffer = append(f.buffer, c)
	case ',':
		f.buffer = append(f.buffer, c)
		f.newLine(0)
	case ':':
		if f.buffer = append(f.buffer, c); f.indent {
			f.buffer = append(f.buffer, ' ')
		}
	default:
		return f.literal(rest)
	}
	return 1
}

func (f *jsonFormatter) newLine(deeper int) {
	if !f.indent {
		return
	}
	f.depth += deeper
	f.buffer = append(f.buffer, '\n')
	for range f.depth {
		f.buffer = append(f.buffer, ' ', ' ')
	}
}

// quoted is token for a string.
func (f *jsonFormatter) quoted(rest []byte) int {
	end, plain := 1, true
	for ; rest[end] != '"'; end++ {
		if rest[end] == '\\' {
			end++
		} else if rest[end] > '~' {
			plain = false
		}
	}
	word := rest[:end+1]
	if !plain {
		word = text.EscapeJSON(word)
	}
	f.buffer = append(f.buffer, word...)
	return end + 1
}

// literal is token for a number, true, false, null, or the line feed at the end.
func (f *jsonFormatter) literal(rest []byte) int {
	end := 1
	for end < len(rest) && rest[end] != ',' && rest[end] != '}' && rest[end] != ']' && rest[end] != '\n' {
		end++
	}
	if word := rest[:end]; isRounded(word) {
		f.buffer = append(append(append(f.buffer, '"'), word...), '"')
	} else {
		f.buffer = append(f.buffer, word...)
	}
	return end
}

// isRounded reports whether a literal is a whole number that a float64 may not hold.
func isRounded(word []byte) bool {
	if len(word) < longDigits || bytes.ContainsAny(word, ".eE") {
		return false
	}
	n, err := strconv.ParseInt(string(word), 10, 64)
	return err != nil || n < -1<<53 || n > 1<<53
}
