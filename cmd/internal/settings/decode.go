package settings

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode"

	"lock_gulmd/cmd/internal/duration"
)

// Value returns what the key points to.
func (k Key) Value() any { return reflect.ValueOf(k.To).Elem().Interface() }

// scratch returns a new variable of the key's type.
func (k Key) scratch() any { return reflect.New(reflect.TypeOf(k.To).Elem()).Interface() }

// parse stores the value of a flag, a variable, the file or a default. The error begins with the value, and has the remedy.
func parse(to, value any) (err error) {
	text := fmt.Sprint(value)
	switch to := to.(type) {
	case *string:
		*to = text
	case *bool:
		_, inFile := value.(*literal) // a variable may be 1, but in TOML that is a number
		if *to, err = strconv.ParseBool(text); err != nil || (inFile && text != strconv.FormatBool(*to)) {
			err = errors.New("must be true or false")
		}
	case *int:
		if *to, err = strconv.Atoi(text); err != nil { // first, since "010" is ten
			*to, err = parseNumber(text)
		}
	case *time.Duration:
		if *to, err = duration.Parse(text); err != nil {
			err = errors.New(`is not a duration: write a number with its unit in quotes, as in "30s" or "1.5s"`)
		}
	case *[]string:
		*to, err = parseList(value)
	case *Mode:
		*to, err = parseMode(text)
	case *[]Table:
		*to, _ = value.([]Table)
	default:
		panic(fmt.Sprintf("settings: a key has the type %T", to))
	}
	if err != nil {
		return fmt.Errorf("%q %w", clip(text), err)
	}
	return nil
}

// parseNumber accepts the integers of TOML, such as 1_000 and 0x10.
func parseNumber(text string) (int, error) {
	n, err := strconv.ParseInt(text, 0, 0)
	if err != nil {
		return 0, errors.New("must be a whole number")
	}
	return int(n), nil
}

// parseList takes commas and white space in a text as separators.
func parseList(value any) (list []string, err error) {
	if texts, ok := value.([]string); ok {
		value = strings.Join(texts, ",")
	}
	items, isArray := value.([]any)
	if !isArray {
		items = []any{value}
	}
	for _, item := range items {
		text, ok := item.(string)
		if !ok {
			return nil, errors.New(`must be text in quotes, as in ["a", "b"]`)
		}
		list = append(list, strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })...)
	}
	return list, nil
}

func clip(text string) string {
	const size = 80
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
