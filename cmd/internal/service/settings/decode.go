package settings

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/pelletier/go-toml/v2/unstable"

	"lock_gulmd/cmd/internal/duration"
)

// flaw is why a value cannot be taken as it is written.
type flaw struct {
	text string
	// usable: an earlier release converted the value. The key has the intended value now, or still its default.
	usable bool
}

func (v *value) flaw(usable bool, remedy string) *flaw {
	return &flaw{v.String() + " " + remedy, usable}
}

// Value returns what the key points to.
func (k Key) Value() any { return reflect.ValueOf(k.To).Elem().Interface() }

// scratch returns a new variable of the key's type.
func (k Key) scratch() any { return reflect.New(reflect.TypeOf(k.To).Elem()).Interface() }

// decode stores a value. Text is accepted for each type, as flags and variables have nothing else.
func decode(to any, v *value) *flaw {
	switch to := to.(type) {
	case *string:
		return v.toString(to)
	case *bool:
		return v.toBool(to)
	case *int:
		return v.toInt(to)
	case *time.Duration:
		return v.toDuration(to)
	case *[]string:
		return v.toList(to)
	case *Mode:
		return v.toMode(to)
	case *[]Table:
		return v.toTables(to)
	}
	panic(fmt.Sprintf("settings: a key has the type %T", to))
}

// number returns the value of an integer or a float.
func (v *value) number() (n float64, ok bool) {
	switch v.kind {
	case unstable.Integer:
		i, err := strconv.ParseInt(v.text, 0, 64)
		return float64(i), err == nil
	case unstable.Float:
		n, err := strconv.ParseFloat(strings.ReplaceAll(v.text, "_", ""), 64)
		if err != nil { // nan with a sign
			n = math.NaN()
		}
		return n, true
	}
	return 0, false
}

// convertible reports whether the value is a number or a boolean.
func (v *value) convertible() bool {
	_, isNumber := v.number()
	return isNumber || v.kind == unstable.Bool
}

func (v *value) toString(to *string) *flaw {
	if v.kind == unstable.String || v.convertible() {
		*to = v.text
	}
	if v.kind == unstable.String {
		return nil
	}
	*to = strings.TrimPrefix(*to, "+")
	return v.flaw(v.convertible(), "must be text in quotes")
}

func (v *value) toBool(to *bool) *flaw {
	n, isNumber := v.number()
	if yes, err := strconv.ParseBool(v.text); err == nil && !isNumber {
		*to = yes
		return nil
	}
	usable := isNumber || v.kind == unstable.String && v.text == ""
	if usable {
		*to = n != 0
	}
	return v.flaw(usable, "must be true or false")
}

func (v *value) toInt(to *int) *flaw {
	if v.kind == unstable.String || v.kind == unstable.Integer {
		for _, base := range []int{10, 0} { // "010" is ten
			if n, err := strconv.ParseInt(v.text, base, 0); err == nil {
				*to = int(n)
				return nil
			}
		}
	}
	if n, _ := v.number(); n >= 1 && n <= math.MaxInt32 {
		*to = int(n)
	}
	return v.flaw(v.convertible(), "must be a whole number")
}

// maxBareSeconds is the largest number without a unit that is taken for seconds. 30000 may be milliseconds.
const maxBareSeconds = 3600

func (v *value) toDuration(to *time.Duration) *flaw {
	if d, err := duration.Parse(v.text); err == nil && v.kind == unstable.String {
		*to = d
		return nil
	}
	switch n, _ := v.number(); {
	case n >= 1 && n <= maxBareSeconds:
		*to = time.Duration(n * float64(time.Second))
	case n >= float64(time.Second) && n < math.MaxInt64: // nanoseconds, which have always worked
		*to = time.Duration(n)
	}
	return v.flaw(v.convertible(), `is not a duration: write a number with its unit in quotes, as in "30s" or "1.5s"`)
}

// toList takes commas and white space in the text as separators.
func (v *value) toList(to *[]string) (f *flaw) {
	items := v.items
	if v.kind != unstable.Array {
		items = []*value{v}
	}
	*to = nil
	for _, item := range items {
		var text string
		if item.toString(&text) != nil && (f == nil || f.usable) {
			f = item.flaw(item.convertible(), `must be text in quotes, as in ["a", "b"]`)
		}
		*to = append(*to, strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })...)
	}
	if len(*to) == 0 && (len(v.items) > 0 || v.text != "") { // blanks are not the same as an empty list
		*to = []string{""}
	}
	return f
}

func (v *value) toTables(to *[]Table) *flaw {
	remedy := fmt.Sprintf("is not a list of tables: begin each with [[%s]]", strings.ToLower(v.key))
	if v.kind != unstable.Array {
		return v.flaw(v.isEmptyTable() || v.kind == unstable.String && v.text == "", remedy)
	}
	for _, item := range v.items {
		if item.kind != unstable.Table {
			return item.flaw(false, remedy)
		}
		*to = append(*to, Table{item})
	}
	return nil
}

// String returns the value for messages.
func (v *value) String() string {
	switch v.kind {
	case unstable.String:
		return strconv.Quote(clip(v.text))
	case unstable.Array:
		return "[...]"
	case unstable.Table:
		return "{...}"
	}
	return clip(v.text)
}

func clip(text string) string { return clipTo(text, 80) }

func clipTo(text string, size int) string {
	if len(text) <= size {
		return text
	}
	return strings.ToValidUTF8(text[:size], "") + "..."
}

// Format returns the value of a key as TOML.
func Format(value any) string {
	switch v := value.(type) {
	case string:
		return quote(v)
	case fmt.Stringer:
		return quote(v.String())
	case []string:
		quoted := make([]string, len(v))
		for i, text := range v {
			quoted[i] = quote(text)
		}
		return "[" + strings.Join(quoted, ", ") + "]"
	}
	return fmt.Sprint(value)
}

// goEscapes replaces the escapes of Go that TOML lacks. The first pair skips an escaped backslash.
var goEscapes = strings.NewReplacer(`\\`, `\\`, `\a`, `\u0007`, `\v`, `\u000b`, `\x0`, `\u000`, `\x1`, `\u001`, `\x7`, `\u007`)

// quote returns a text as a string of TOML.
func quote(text string) string { return goEscapes.Replace(strconv.Quote(text)) }
