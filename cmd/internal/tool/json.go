package tool

import (
	"bufio"
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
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

// PrintJSON writes v to Stdout as one indented JSON object. A nil list or map is an empty one. Whole numbers above 2^53 become
// strings, since many programs would round them.
func (e *Env) PrintJSON(v any) error { return writeJSON(Verbatim(e.Stdout), v, true) }

// PrintJSONLine is PrintJSON without indentation: one object on a line of its own.
func (e *Env) PrintJSONLine(v any) error { return writeJSON(Verbatim(e.Stdout), v, false) }

// PrintJSONList is PrintJSON for an object whose first field is a long list. That list is empty in v, and item returns its elements
// one at a time, so that they are never all in memory.
func (e *Env) PrintJSONList(v any, count int, item func(i int) any) error {
	return e.PrintJSON(withList{v, count, item})
}

type withList struct {
	object any
	count  int
	item   func(i int) any
}

// MarshalJSONTo copies the tokens of the object, and inserts the elements.
func (l withList) MarshalJSONTo(out *jsontext.Encoder) error {
	object, err := json.Marshal(l.object, jsonOptions())
	in := jsontext.NewDecoder(bytes.NewBuffer(object))
	for next := 0; err == nil && in.PeekKind() != jsontext.KindInvalid; {
		token, _ := in.ReadToken() // PeekKind has seen it
		for err = out.WriteToken(token); err == nil && token.Kind() == '[' && next < l.count; next++ {
			err = json.MarshalEncode(out, l.item(next))
		}
	}
	return err
}

// jsonOptions are those of the released output, which has sorted maps, and in which omitempty leaves out false and 0.
func jsonOptions() json.Options {
	return json.JoinOptions(jsonv1.DefaultOptionsV1(), json.FormatNilSliceAsNull(false), json.FormatNilMapAsNull(false), jsontext.EscapeForHTML(false))
}

func writeJSON(w io.Writer, v any, indent bool) error {
	options := []json.Options{jsonOptions()}
	if indent {
		options = append(options, jsontext.WithIndent("  "))
	}
	buffer := bufio.NewWriterSize(w, outputChunk)
	if err := json.MarshalEncode(jsontext.NewEncoder(portableJSON{buffer}, options...), v); err != nil {
		return err
	}
	return buffer.Flush()
}

// portableJSON escapes unprintable characters and quotes long numbers, for which jsontext has no option. An encoder writes only
// whole tokens to it.
type portableJSON struct{ out io.Writer }

func (w portableJSON) Write(tokens []byte) (int, error) {
	var changed []byte
	copied, plain := 0, true
	for i := 0; i < len(tokens); i++ {
		switch c := tokens[i]; {
		case c == ' ':
		case c == '"':
			for i++; tokens[i] != '"'; i++ {
				if tokens[i] == '\\' {
					i++
				} else if tokens[i] > '~' {
					plain = false
				}
			}
		case c == '-', '0' <= c && c <= '9':
			start := i
			for i+1 < len(tokens) && !endsNumber(tokens[i+1]) {
				i++
			}
			if word := tokens[start : i+1]; isRounded(word) {
				changed, copied = strconv.AppendQuote(append(changed, tokens[copied:start]...), string(word)), i+1
			}
		}
	}
	all := tokens
	if copied > 0 {
		all = append(changed, tokens[copied:]...)
	}
	if !plain {
		all = text.EscapeJSON(all)
	}
	_, err := w.out.Write(all)
	return len(tokens), err
}

func endsNumber(c byte) bool { return c == ',' || c == '\n' || c == '}' || c == ']' }

// isRounded reports whether a number is a whole one that a float64 may not hold.
func isRounded(word []byte) bool {
	if len(word) < longDigits || bytes.ContainsAny(word, ".eE") {
		return false
	}
	n, err := strconv.ParseInt(string(word), 10, 64)
	return err != nil || n < -1<<53 || n > 1<<53
}
