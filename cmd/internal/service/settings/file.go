package settings

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"lock_gulmd/proto/smallfile"
)

// maxItems bounds the keys and the brackets of a file. The TOML parser recurses at each bracket, and its time grows with
// the square of the keys.
const maxItems = 20_000

// value is a value as it was written. A decoded number would not tell 0o660 from 432.
type value struct {
	// kind is String, Bool, Integer, Float, Array, Table or one of the dates.
	kind unstable.Kind
	// text is the content of a string, or the spelling of another scalar.
	text string
	// items are the elements of an array, or the values of a table, which have a key.
	items []*value
	key   string
	// line is 0 for a flag or a variable.
	line int
	// twice: the same key in another case has a value, too.
	twice bool
}

// Table is one element of an array of tables; see [Loader.LoadTable].
type Table struct{ value *value }

// Line returns the line on which the table begins.
func (t Table) Line() int { return t.value.line }

// outsideValue returns the value of a flag or a variable.
func outsideValue(v any) *value {
	if list, ok := v.([]string); ok {
		v = strings.Join(list, ",")
	}
	return &value{kind: unstable.String, text: fmt.Sprint(v)}
}

func (v *value) isEmptyTable() bool {
	return v.kind == unstable.Table && !slices.ContainsFunc(v.items, func(item *value) bool { return !item.isEmptyTable() })
}

// readFile returns the top table of a file, nil if there is no file. The error names the file, and the line if there is one.
// With salvage it leaves out the lines that are not TOML.
func readFile(path string, salvage bool) (*value, error) {
	data, err := smallfile.Read(path, smallfile.Text)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("%w: it must be a readable TOML file, in the directory that --config names", err)
	case !utf8.Valid(data) || bytes.IndexByte(data, 0) >= 0:
		return nil, fmt.Errorf("%s: the file is not UTF-8: save it as UTF-8", path)
	}
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
	// TOML allows a CR only before an LF, so this changes no valid file.
	data = bytes.ReplaceAll(bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))

	tooMany := fmt.Errorf("%s: more than %d keys or brackets: check that it is a settings file", path, maxItems)
	if bytes.Count(data, []byte("["))+bytes.Count(data, []byte("{")) > maxItems {
		return nil, tooMany
	}
	if salvage {
		data = dropBadLines(data)
	}
	b := &builder{data: data, line: 1}
	root := b.build()
	if b.keys > maxItems {
		return nil, tooMany
	}
	if err := toml.Unmarshal(data, new(map[string]any)); err != nil {
		return nil, explainSyntax(path, data, err)
	}
	return root, nil
}

// syntaxRemedies are for the frequent reasons why a line is not TOML. The first match counts.
var syntaxRemedies = []struct {
	line   *regexp.Regexp
	remedy string
}{
	{regexp.MustCompile(`[\x{a0}\x{2000}-\x{200f}\x{202f}\x{3000}\x{feff}]`), "the line has a no-break space or an invisible character: type it again"},
	{regexp.MustCompile(`(?i)=\s*(true|false|yes|no|on|off)\s*(#|$)`), "write true or false in lower case, or put text in quotes"},
	{regexp.MustCompile(`=\s*0\d+\s*(#|$)`), `a number cannot begin with 0: put a mode in quotes, as in "0660"`},
	{regexp.MustCompile(`[“”‘’„]`), `use plain quotes (")`},
	{regexp.MustCompile(`=[\s\[]*[^"'\s\[]`), `put text, addresses and durations in quotes, as in "10s"`},
	{regexp.MustCompile(``), `write key = "value" or key = ["a", "b"], and begin comments with #`},
}

// explainSyntax adds line, key and remedy to an error of the TOML parser.
func explainSyntax(path string, data []byte, err error) error {
	var at *toml.DecodeError
	if !errors.As(err, &at) {
		return fmt.Errorf("%s: %w: set each key once", path, err)
	}
	row, _ := at.Position()
	lines := strings.SplitN(string(data), "\n", row+1)
	line, remedy := lines[min(row, len(lines))-1], ""
	for _, r := range slices.Backward(syntaxRemedies) {
		if r.line.MatchString(line) {
			remedy = r.remedy
		}
	}
	key := ""
	if m := regexp.MustCompile(`^\s*([\w-]{1,40})\s*[=:]`).FindStringSubmatch(line); m != nil {
		key = m[1] + ": "
	}
	return fmt.Errorf("%s:%d: %s%s: %s", path, row, key, clipTo(err.Error(), 200), remedy)
}

// builder makes the tree of a file. It checks nothing: the tree counts only if toml.Unmarshal accepts the file.
type builder struct {
	data []byte
	// line is that of the latest key, which begins at offset.
	line, offset int
	keys         int
}

func (b *builder) build() *value {
	var parser unstable.Parser
	parser.Reset(b.data)
	root := &value{kind: unstable.Table}
	table := root
	for parser.NextExpression() && b.keys <= maxItems {
		switch node := parser.Expression(); node.Kind {
		case unstable.KeyValue:
			b.fill(b.descend(table, node), node.Value())
		case unstable.Table:
			table = b.descend(root, node)
		case unstable.ArrayTable:
			array := b.descend(root, node)
			table = &value{kind: unstable.Table, line: b.line}
			array.kind, array.items = unstable.Array, append(array.items, table)
		}
	}
	return root
}

// descend returns the value at the dotted key of a node. It creates what is missing as tables.
func (b *builder) descend(v *value, node *unstable.Node) *value {
	for parts := node.Key(); parts.Next() && b.keys <= maxItems; b.keys++ {
		key, offset := string(parts.Node().Data), max(b.offset, int(parts.Node().Raw.Offset))
		b.line, b.offset = b.line+bytes.Count(b.data[b.offset:offset], []byte("\n")), offset
		if v.kind == unstable.Array && len(v.items) > 0 {
			v = v.items[len(v.items)-1]
		}
		i := slices.IndexFunc(v.items, func(item *value) bool { return item.key == key })
		if i < 0 {
			i, v.items = len(v.items), append(v.items, &value{kind: unstable.Table, key: key, line: b.line})
		}
		v = v.items[i]
	}
	return v
}

// fill copies a node into a value.
func (b *builder) fill(v *value, node *unstable.Node) {
	v.kind, v.text = node.Kind, string(node.Data)
	if node.Kind == unstable.InlineTable {
		v.kind = unstable.Table
	}
	for children := node.Children(); children.Next(); {
		if child := children.Node(); child.Kind == unstable.KeyValue {
			b.fill(b.descend(v, child), child.Value())
		} else {
			item := &value{line: b.line}
			b.fill(item, child)
			v.items = append(v.items, item)
		}
	}
}
