package record

import (
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

type small uint8

// all has a field of each sort.
type all struct {
	Small    small
	Wide     uint64
	Signed   int64
	Narrow   int32
	Yes      bool
	Raw      []byte
	Fixed    [4]byte
	Text     string
	Texts    []string
	Numbers  []uint32
	Inner    point
	Many     []point
	Trailing uint32
}

func (a *all) Fields(c *Coder) {
	Uint(c, 1, &a.Small)
	Uint(c, 2, &a.Wide)
	Int(c, 3, &a.Signed)
	Int(c, 4, &a.Narrow)
	Bool(c, 5, &a.Yes)
	Bytes(c, 6, &a.Raw)
	Array(c, 7, a.Fixed[:])
	String(c, 8, &a.Text)
	Strings(c, 9, &a.Texts)
	Uints(c, 10, &a.Numbers)
	Nested(c, 11, &a.Inner)
	List(c, 13, &a.Many)
	Uint(c, 1<<28-1, &a.Trailing)
}

type point struct {
	X, Y uint64
	Name string
}

func (p *point) Fields(c *Coder) {
	Uint(c, 1, &p.X)
	Uint(c, 2, &p.Y)
	String(c, 3, &p.Name)
}

// examples are records that are empty, full, and extreme; each field has also been left
// out of the full one.
func examples() []all {
	full := all{
		Small: 200, Wide: 300, Signed: -5, Narrow: 7, Yes: true, Raw: []byte{0, 0xff}, Fixed: [4]byte{0, 1}, Text: "tëxt",
		Texts: []string{"", "b"}, Numbers: []uint32{0, 1, math.MaxUint32}, Inner: point{X: 1},
		Many: []point{{}, {Y: 2, Name: "n"}}, Trailing: 1,
	}
	list := []all{
		{},
		full,
		{
			Small: 255, Wide: math.MaxUint64, Signed: math.MinInt64, Narrow: math.MinInt32, Raw: make([]byte, 127), Text: strings.Repeat("x", 128),
			Inner: point{Name: strings.Repeat("y", 127)}, Many: make([]point, 1000),
			Numbers: make([]uint32, 1000),
		},
		{Signed: math.MaxInt64, Narrow: math.MaxInt32, Fixed: [4]byte{1, 2, 3, 4}},
	}
	for i := range reflect.TypeFor[all]().NumField() {
		without := full
		reflect.ValueOf(&without).Elem().Field(i).SetZero()
		list = append(list, without)
	}
	return list
}

// TestRecord_comesBack: what is written is read the same, also after another record by the
// same Coder.
func TestRecord_comesBack(t *testing.T) {
	var c Coder
	for _, want := range examples() {
		data := Append([]byte("before"), &want)[6:]
		if again := c.Append(nil, &want); string(again) != string(data) {
			t.Errorf("%+v is %x and %x", want, data, again)
		}
		for _, read := range []func([]byte, Record) error{Read, c.Read} {
			var got all
			if err := read(data, &got); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%+v came back as %+v: %v", want, got, err)
			}
		}
	}
}

// TestRecord_form: the bytes are those of a protobuf message, and zero values have none.
func TestRecord_form(t *testing.T) {
	for _, c := range []struct {
		record all
		want   string
	}{
		{all{}, ""},
		{all{Many: []point{}, Raw: []byte{}, Texts: []string{}, Numbers: []uint32{}}, ""},
		{all{Small: 1, Wide: 300, Signed: -1, Yes: true}, "\x08\x01\x10\xac\x02\x18\x01\x28\x01"},
		{all{Raw: []byte("ab"), Inner: point{X: 3}}, "\x32\x02ab\x5a\x02\x08\x03"},
		{all{Many: make([]point, 2)}, "\x6a\x00\x6a\x00"},
		{all{Text: "a\xffb"}, "\x42\x05a\uFFFDb"},
	} {
		if got := string(Append(nil, &c.record)); got != c.want {
			t.Errorf("%+v is %x, want %x", c.record, got, c.want)
		}
	}
}

// TestRead_refuses: the error says which field is wrong, and whether another version may
// have written it.
func TestRead_refuses(t *testing.T) {
	for _, c := range []struct {
		name, data string
		want       error
		says       string
	}{
		{"an unknown field", "\xf0\x01\x01", ErrUnknown, "field 30: "},
		{"an unknown field within a record", "\x5a\x04\x08\x01\x50\x01", ErrUnknown, "field 11: field 10: "},
		{"an unknown field within a list", "\x6a\x00\x6a\x02\x50\x01", ErrUnknown, "field 13: field 10: "},
		{"fields out of order", "\x10\x01\x08\x01", ErrUnknown, "field 1: "},
		{"a field twice", "\x08\x01\x08\x01", ErrUnknown, "field 1: "},
		{"a number with a length", "\x0a\x01\x01", ErrUnknown, "field 1: "},
		{"bytes without a length", "\x30\x01", ErrUnknown, "field 6: "},
		{"field 0", "\x00\x01", ErrDamaged, "field 0: "},
		{"a field with too high a number", "\x80\x80\x80\x80\x10\x01", ErrDamaged, ""},
		{"another wire type", "\x0d\x01\x01\x01\x01", ErrDamaged, "field 1: "},
		{"a number cut", "\x10\x80", ErrDamaged, "field 2: "},
		{"a number that is too long", "\x10" + strings.Repeat("\xff", 10) + "\x01", ErrDamaged, "field 2: "},
		{"a key cut", "\x80", ErrDamaged, ""},
		{"bytes cut", "\x32\x03ab", ErrDamaged, "field 6: "},
		{"a length beyond everything", "\x32\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", ErrDamaged, "field 6: "},
		{"a record longer than the one around it", "\x5a\x02\x1a\x05abcde", ErrDamaged, "field 11: field 3: "},
		{"an unsigned number beyond its range", "\x08\x80\x02", ErrDamaged, "field 1: 256 is out of range"},
		{"a signed number beyond its range", "\x20\x80\x80\x80\x80\x10", ErrDamaged, "field 4: 2147483648 is out of range"},
		{"a truth value of 2", "\x28\x02", ErrDamaged, "field 5: 2 is out of range"},
		{"an array that is too short", "\x3a\x03abc", ErrDamaged, "field 7: 3 bytes instead of 4"},
		{"an array that is too long", "\x3a\x05abcde", ErrDamaged, "field 7: 5 bytes instead of 4"},
		{"a text that is none", "\x42\x01\xff", ErrDamaged, "field 8: "},
		{"a listed number beyond its range", "\x52\x05\x80\x80\x80\x80\x10", ErrDamaged, "field 10: "},
		{"a listed number cut", "\x52\x01\x80", ErrDamaged, "field 10: "},
	} {
		var got all
		if err := Read([]byte(c.data), &got); !errors.Is(err, c.want) || !strings.HasPrefix(err.Error(), c.says) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// TestFind: a field is found among others that are unknown.
func TestFind(t *testing.T) {
	data := Append(nil, &all{Wide: 1 << 40, Text: "text", Inner: point{X: 5}, Many: make([]point, 2), Trailing: 7})
	if got, err := Find(data, 11); string(got) != "\x08\x05" || err != nil {
		t.Errorf("found %x, %v", got, err)
	}
	if got, err := Find(data, 12); got != nil || err != nil {
		t.Errorf("found %x, %v", got, err)
	}
	if _, err := Find(data[:len(data)-1], 12); !errors.Is(err, ErrDamaged) {
		t.Errorf("cut: %v", err)
	}
}

// grown has fields of several levels.
type grown struct {
	Old   uint64
	Inner struct{ point }
	Newer uint64
	Many  []point
	New   uint64
}

func (g *grown) Fields(c *Coder) {
	Uint(c, 1, &g.Old)
	Nested(c, 2, &aged{&g.Inner.point})
	c.Since(3)
	Uint(c, 3, &g.Newer)
	List(c, 4, &g.Many)
	c.Since(4)
	Uint(c, 5, &g.New)
}

// aged is a point whose name came with level 2.
type aged struct{ *point }

func (a *aged) Fields(c *Coder) {
	Uint(c, 1, &a.X)
	c.Since(2)
	String(c, 3, &a.Name)
}

// TestCoder_level: a record has the level of its newest field with a value, written or read.
func TestCoder_level(t *testing.T) {
	named := grown{Old: 1}
	named.Inner.Name = "n"
	for _, c := range []struct {
		record grown
		want   uint32
	}{
		{grown{}, 1},
		{grown{Old: 1}, 1},
		{named, 2},
		{grown{Newer: 1}, 3},
		{grown{Many: make([]point, 1)}, 3},
		{grown{Old: 1, New: 1}, 4},
		{grown{Newer: 1, New: 1}, 4},
	} {
		var coder Coder
		data := coder.Append([]byte("before"), &c.record)[6:]
		if coder.Level != c.want {
			t.Errorf("%+v has level %d, want %d", c.record, coder.Level, c.want)
		}
		if err := coder.Read(data, &grown{}); err != nil || coder.Level != c.want {
			t.Errorf("%+v read: level %d, want %d: %v", c.record, coder.Level, c.want, err)
		}
	}
}

// picky refuses a value of its own.
type picky struct{ even uint64 }

func (p *picky) Fields(c *Coder) {
	Uint(c, 1, &p.even)
	if p.even%2 != 0 {
		c.Fail(1, errors.New("it is odd"))
	}
}

// TestCoder_fail: a record may refuse what cannot be.
func TestCoder_fail(t *testing.T) {
	for n, want := range map[uint64]string{2: "", 3: "field 1: it is odd"} {
		err := Read(Append(nil, &picky{n}), &picky{})
		if got := errorText(err); got != want {
			t.Errorf("%d: %q, want %q", n, got, want)
		}
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// TestRead_sharesBytes: byte slices point into the data, and appending to one does not
// change it.
func TestRead_sharesBytes(t *testing.T) {
	data := Append(nil, &all{Raw: []byte("raw"), Text: "text"})
	before := string(data)
	var got all
	if err := Read(data, &got); err != nil {
		t.Fatal(err)
	}
	if got.Raw = append(got.Raw, 0xff); string(data) != before {
		t.Error("appending changed the data")
	}
	if err := Read(data, &got); err != nil || &got.Raw[0] != &data[2] {
		t.Errorf("the bytes were copied: %v", err)
	}
}

// TestCoder_allocatesNothing: writing costs no memory if the buffer has room, and reading
// only for lists without spare room, texts and pointers.
func TestCoder_allocatesNothing(t *testing.T) {
	r := all{Wide: 1 << 40, Raw: make([]byte, 200), Text: "text", Many: make([]point, 100)}
	for i := range r.Many {
		r.Many[i].X = uint64(i)
	}
	var c Coder
	buf := c.Append(nil, &r)
	if n := testing.AllocsPerRun(100, func() { buf = c.Append(buf[:0], &r) }); n != 0 {
		t.Errorf("%v allocations to write", n)
	}
	r.Text = ""
	buf = c.Append(buf[:0], &r)
	into := &all{Many: make([]point, 0, 100)}
	if n := testing.AllocsPerRun(100, func() {
		*into = all{Many: into.Many[:0]}
		if err := c.Read(buf, into); err != nil {
			t.Fatal(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations to read", n)
	}
}

// FuzzRead: what is read can be written, and is read the same again.
func FuzzRead(f *testing.F) {
	for _, r := range examples() {
		f.Add(Append(nil, &r))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		var first, again all
		if Read(data, &first) != nil {
			return
		}
		if err := Read(Append(nil, &first), &again); err != nil || !reflect.DeepEqual(first, again) {
			t.Fatalf("%+v came back as %+v: %v", first, again, err)
		}
	})
}
