package tool

import (
	"bytes"
	"cmp"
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

// PrintJSONList is PrintJSON for an object whose first field is a long list. That list is empty in v, and item returns its elements
// one at a time, so that the whole text is never in memory.
func (e *Env) PrintJSONList(v any, count int, item func(i int) any) error {
	if count == 0 {
		return e.PrintJSON(v)
	}
	f := newJSONFormatter(Verbatim(e.Stdout), true)
	object := bytes.Clone(f.encode(v))
	inside := bytes.Index(object, []byte("[]")) + 1
	f.format(object[:inside])
	for i := 0; i < count && f.err == nil; i++ {
		if i > 0 {
			f.format([]byte(","))
		}
		f.format(f.encode(item(i)))
	}
	f.format(object[inside:])
	return f.finish()
}

func writeJSON(w io.Writer, v any, indent bool) error {
	f := newJSONFormatter(w, indent)
	f.format(f.encode(v))
	return f.finish()
}

// jsonFormatter indents JSON, escapes unprintable characters and quotes long numbers in one pass: a list of locks has tens of
// megabytes, and json.Indent alone takes longer than encoding them.
type jsonFormatter struct {
	out    io.Writer
	indent bool
	depth  int
	// buffer has what is formatted and not yet written.
	buffer []byte
	// encoder writes to encoded.
	encoder *json.Encoder
	encoded bytes.Buffer
	// err is the first error. Nothing is written after it.
	err error
}

func newJSONFormatter(out io.Writer, indent bool) *jsonFormatter {
	f := &jsonFormatter{out: out, indent: indent}
	f.encoder = json.NewEncoder(&f.encoded)
	f.encoder.SetEscapeHTML(false)
	return f
}

// encode returns v as compact JSON, which is valid until the next call.
func (f *jsonFormatter) encode(v any) []byte {
	f.encoded.Reset()
	f.err = cmp.Or(f.err, f.encoder.Encode(v))
	return bytes.TrimSuffix(f.encoded.Bytes(), []byte("\n"))
}

// format takes whole tokens of what encode has returned.
func (f *jsonFormatter) format(compact []byte) {
	for len(compact) > 0 {
		compact = compact[f.token(compact):]
		if len(f.buffer) >= outputChunk {
			f.flush()
		}
	}
}

func (f *jsonFormatter) flush() {
	if f.err == nil {
		_, f.err = f.out.Write(f.buffer)
	}
	f.buffer = f.buffer[:0]
}

// finish ends the last line, and returns the first error.
func (f *jsonFormatter) finish() error {
	f.buffer = append(f.buffer, '\n')
	f.flush()
	return f.err
}

// token formats the first token, and returns its length.
func (f *jsonFormatter) token(rest []byte) int {
	switch c := rest[0]; c {
	case '"':
		return f.quoted(rest)
	case '{', '[':
		if len(rest) > 1 && (rest[1] == '}' || rest[1] == ']') {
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

// literal is token for a number, true, false or null.
func (f *jsonFormatter) literal(rest []byte) int {
	end := 1
	for end < len(rest) && rest[end] != ',' && rest[end] != '}' && rest[end] != ']' {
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
