package settings

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"reflect"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"lock_gulmd/proto/host"
)

// maxItems bounds the keys and tables of a file. The decoder's time grows with the square of their number.
const maxItems = 2000

// document is the text of a settings file.
type document struct {
	path string
	text []byte
}

// readDocument returns an error that names the file.
func readDocument(path string) (document, error) {
	text, err := host.ReadText(path, host.MaxText)
	if err != nil {
		return document{}, fmt.Errorf("%w: it must be a readable TOML file, in the directory that --config names", err)
	}
	// TOML allows a CR only before an LF, so this changes no valid file.
	text = bytes.ReplaceAll(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
	items := 0
	for line := range bytes.Lines(text) {
		if !bytes.HasPrefix(bytes.TrimSpace(line), []byte("#")) {
			key, _, _ := bytes.Cut(line, []byte("=")) // each dot in it begins a table
			items += bytes.Count(key, []byte(".")) + bytes.Count(line, []byte("=")) + min(1, bytes.Count(line, []byte("[")))
		}
	}
	if items > maxItems {
		return document{}, fmt.Errorf("%s: more than %d keys, lists and tables: check that it is a settings file", path, maxItems)
	}
	return document{path, text}, nil
}

// decode runs the strict decoder. It returns the keys for which to has no field. After an error, to must not be used.
func (d document) decode(to any) (unknown []toml.DecodeError, err error) {
	err = toml.NewDecoder(bytes.NewReader(d.text)).DisallowUnknownFields().Decode(to)
	if strict, ok := errors.AsType[*toml.StrictMissingError](err); ok {
		return strict.Errors, nil
	}
	if at, ok := errors.AsType[*toml.DecodeError](err); ok {
		row, _ := at.Position()
		line := strings.SplitN(string(d.text), "\n", row+1)[row-1]
		what, _, _ := strings.Cut(strings.TrimPrefix(at.Error(), "toml: "), " into ") // a type of Go follows
		return nil, fmt.Errorf(`%s:%d: %s: %s; write each key once, as in key = "text", key = "30s" or key = true`,
			d.path, row, clip(strings.ToValidUTF8(strings.Join(strings.Fields(line), " "), "?")), clip(what))
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", d.path, err)
	}
	return nil, nil
}

// literal is a value of the file that is parsed like a flag. It keeps the spelling of a number, which tells 0o660 from 432.
type literal struct{ text string }

// UnmarshalText implements encoding.TextUnmarshaler.
func (v *literal) UnmarshalText(text []byte) error {
	v.text = string(text)
	return nil
}

func (v *literal) String() string { return v.text }

// shapeOf returns a struct for the decoder, with one field for each key. A field stays nil unless the file sets it.
func shapeOf(keys []Key) reflect.Type {
	fields := make([]reflect.StructField, len(keys))
	for i, k := range keys {
		shape := reflect.TypeFor[*literal]()
		switch k.To.(type) {
		case *string:
			shape = reflect.TypeFor[*string]()
		case *[]string:
			shape = reflect.TypeFor[any]()
		case *[]Table:
			shape = reflect.SliceOf(shapeOf(k.Fields))
		}
		fields[i] = reflect.StructField{Name: fmt.Sprint("Key", i), Type: shape, Tag: reflect.StructTag(fmt.Sprintf("toml:%q", k.Name))}
	}
	return reflect.StructOf(fields)
}

// Table is what a file, or one element of an array of tables, sets; see [Loader.LoadTable].
type Table struct {
	// Line is where an element begins.
	Line int
	// values and lines are by the names of keys.
	values map[string]any
	lines  map[string]int
}

// tableOf converts a value of shapeOf(keys). It takes the line of each key from those of [document.lines].
func tableOf(decoded reflect.Value, keys []Key, prefix string, lines map[string][]int) Table {
	nextLine := func(name string) (line int) {
		if left := lines[name]; len(left) > 0 {
			line = left[0]
			lines[name] = left[min(1, len(left)-1):] // the elements of an inline array share one
		}
		return line
	}
	t := Table{values: map[string]any{}, lines: map[string]int{}}
	for i, k := range keys {
		field := decoded.Field(i)
		if field.IsNil() {
			continue
		}
		value := field.Interface()
		switch k.To.(type) {
		case *string:
			value = field.Elem().String()
		case *[]Table:
			tables := make([]Table, field.Len())
			for j := range tables {
				tables[j] = tableOf(field.Index(j), k.Fields, k.Name+".", lines)
				tables[j].Line = nextLine(k.Name)
			}
			value = tables
		}
		t.values[k.Name], t.lines[k.Name] = value, nextLine(prefix+k.Name)
	}
	return t
}

// lines returns the lines of each key, such as "group" or "socket.group". The decoder gives positions only for keys that it does
// not know, so it gets a struct without any keys, and then one with only the arrays of tables.
//
// The error is for a key in two spellings. The decoder ignores the case, and would silently drop one of the values.
func (d document) lines(keys []Key) (map[string][]int, error) {
	var arrays []Key
	for _, k := range keys {
		if k.Fields != nil {
			arrays = append(arrays, Key{Name: k.Name, To: k.To})
		}
	}
	lines, spellings := map[string][]int{}, map[string]string{}
	for depth, known := range [][]Key{nil, arrays} {
		found, _ := d.decode(reflect.New(shapeOf(known)).Interface()) // the caller has decoded it
		for _, at := range found {
			if len(at.Key()) != depth+1 {
				continue
			}
			written := strings.Join(at.Key(), ".")
			name := strings.ToLower(written)
			row, _ := at.Position()
			if first, seen := spellings[name]; seen && first != written {
				return nil, fmt.Errorf("%s:%d: %s is also written as %s on line %d: set it once, in lower case", d.path, row, clip(written), clip(first), lines[name][0])
			}
			spellings[name], lines[name] = written, append(lines[name], row)
		}
	}
	return lines, nil
}

// readFile returns what the file sets, and notes its unknown keys. A missing file sets nothing.
func (l *Loader) readFile(keys []Key) (Table, error) {
	d, err := readDocument(l.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return Table{}, nil
	}
	if err != nil {
		return Table{}, err
	}
	decoded := reflect.New(shapeOf(keys))
	unknown, err := d.decode(decoded.Interface())
	if err != nil {
		return Table{}, err
	}
	for _, at := range unknown {
		row, _ := at.Position()
		l.Add(Fatal, "%s: unknown key %q: %s%s", l.Path, clip(strings.Join(at.Key(), ".")), l.suggest(at.Key(), keys), atLine(row))
	}
	lines, err := d.lines(keys)
	if err != nil {
		return Table{}, err
	}
	return tableOf(decoded.Elem(), keys, "", lines), nil
}
