package codec

import (
	"encoding/hex"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"lock_gulmd/proto/goldentest"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
)

// notWritten are the fields that follow from others, or are records of their own.
var notWritten = map[string]bool{
	"WaitState.Wait": true,
	"Image.Nodes":    true, "Image.Sessions": true, "Image.Spaces": true, "Image.Retained": true, "Image.Journals": true, "Image.Views": true,
	"Image.Ended": true, "Image.RangeFiles": true,
}

// filler sets each field below a value to a value of its own, and lists to two elements.
type filler struct {
	last uint64
	// fits reports whether the record may stay as it is. A field that is too new for it stays
	// empty.
	fits func() bool
}

func (f *filler) fill(v reflect.Value) {
	before := f.last
	f.set(v)
	if !f.fits() {
		v.SetZero()
	}
	if v.IsZero() {
		f.last = before // so that later fields have the values that they had without this one
	}
}

func (f *filler) set(v reflect.Value) {
	f.last++
	last := &f.last
	signed := int64(*last) * (1 - 2*int64(*last%2))
	if v.Type() == reflect.TypeFor[names.Watchdog]() { // it is stored as one number
		v.Set(reflect.ValueOf(names.DecodeWatchdog(signed)))
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Uint8:
		v.SetUint(*last%255 + 1)
	case reflect.Uint32, reflect.Uint64:
		v.SetUint(*last << (*last % 20))
	case reflect.Int, reflect.Int64:
		v.SetInt(signed)
	case reflect.String:
		v.SetString(fmt.Sprint("näme", *last))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		f.fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		if f.fits() {
			f.fill(v.Index(0))
			f.fill(v.Index(1))
		}
	case reflect.Array:
		for i := range v.Len() {
			f.fill(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if !notWritten[v.Type().Name()+"."+v.Type().Field(i).Name] {
				f.fill(v.Field(i))
			}
		}
	default:
		panic(v.Type().String())
	}
}

// knownCommands returns the types of commands by their numbers.
func knownCommands() map[int]commandType {
	known := map[int]commandType{}
	for number, c := range commands {
		if c.known() {
			known[number] = c
		}
	}
	return known
}

// filledFor returns one command of each type that a level has, by their numbers, with every
// field set that it has.
func filledFor(level uint32) map[int]state.Command {
	all := map[int]state.Command{}
	for number, known := range knownCommands() {
		if known.level > level {
			continue
		}
		c, err := known.read(nil)
		if err != nil {
			panic(err)
		}
		if b, ok := c.(*state.Batch); ok {
			f := filler{fits: func() bool { return Level(b) <= level }}
			f.fill(reflect.ValueOf(b).Elem())
		} else {
			v := reflect.New(reflect.TypeOf(c)).Elem()
			f := filler{fits: func() bool { return Level(v.Interface().(state.Command)) <= level }}
			f.fill(v)
			c = v.Interface().(state.Command)
		}
		all[number] = c
	}
	return all
}

// filled returns one command of each type, by their numbers, with every field set.
func filled() []state.Command {
	all := filledFor(Newest)
	var list []state.Command
	for _, number := range slices.Sorted(maps.Keys(all)) {
		list = append(list, all[number])
	}
	return list
}

// partsFor returns a record of each kind of a snapshot with every field set that a level has,
// and an empty one.
func partsFor(level uint32) map[kind][2]record.Record {
	all := map[kind][2]record.Record{
		kindHeader:    {&state.Image{}, &state.Image{}},
		kindNode:      {&member.Node{}, &member.Node{}},
		kindSession:   {&state.SessionImage{}, &state.SessionImage{}},
		kindLockspace: {&lock.SpaceState{}, &lock.SpaceState{}},
		kindJournals:  {&journal.Space{}, &journal.Space{}},
		kindView:      {&view.View{}, &view.View{}},
		kindRetained:  {&retained.Entry{}, &retained.Entry{}},
		kindEnded:     {&lock.EndedState{}, &lock.EndedState{}},
		kindRangeFile: {&byterange.FileState{}, &byterange.FileState{}},
		kindResource:  {&lock.ResourceState{}, &lock.ResourceState{}},
	}
	for _, r := range all {
		f := filler{fits: func() bool {
			var coder record.Coder
			coder.Append(nil, r[0])
			return coder.Level <= level
		}}
		f.fill(reflect.ValueOf(r[0]).Elem())
	}
	waits := all[kindRangeFile][0].(*byterange.FileState).Waits
	for i := range waits {
		waits[i].Owner.Entry = 0 // only held ranges are retained
	}
	return all
}

// TestFields_whole: every field of every command and of every part of a snapshot comes
// back, so none is missing in a list of fields.
func TestFields_whole(t *testing.T) {
	for _, c := range filled() {
		data := Encode(-5, c)
		stamp, again, err := Decode(data)
		if err != nil || stamp != -5 || !reflect.DeepEqual(c, again) {
			t.Errorf("%T: %v, at %d: %s", c, err, stamp, cmp.Diff(c, again))
		}
	}
	for k, r := range partsFor(Newest) {
		if err := record.Read(record.Append(nil, r[0]), r[1]); err != nil || !reflect.DeepEqual(r[0], r[1]) {
			t.Errorf("%v: %v: %s", k, err, cmp.Diff(r[0], r[1]))
		}
	}
}

// TestCommands_numbered: every type that package state declares to be a command has a
// number.
func TestCommands_numbered(t *testing.T) {
	files, err := filepath.Glob("../state/*.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("no package state: %v", err)
	}
	files = slices.DeleteFunc(files, func(name string) bool {
		return strings.HasSuffix(name, "_test.go") || strings.HasSuffix(name, "next_on.go")
	})
	var want, have []string
	for _, file := range files {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range parsed.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil && f.Name.Name == "command" {
				recv := f.Recv.List[0].Type
				if star, ok := recv.(*ast.StarExpr); ok {
					recv = star.X
				}
				want = append(want, recv.(*ast.Ident).Name)
			}
		}
	}
	for _, c := range filledFor(newest) {
		have = append(have, reflect.Indirect(reflect.ValueOf(c)).Type().Name())
	}
	slices.Sort(want)
	slices.Sort(have)
	if !slices.Equal(have, want) {
		t.Errorf("commands without a number: %s", cmp.Diff(want, have))
	}
}

// readReleased returns the newest level that a release has, and the lines of formOf for its levels. They
// never change again.
func readReleased(t *testing.T) (level uint32, lines []string) {
	t.Helper()
	text := readLines(t, "../../../deploy/ci/released/level")[0]
	if _, err := fmt.Sscan(text, &level); err != nil {
		t.Fatal(err)
	}
	return level, readLines(t, "../../../deploy/ci/released/log.txt")
}

// formOf returns a line for each command and each record of a snapshot that has something of a
// level.
func formOf(level uint32) []string {
	var lines []string
	add := func(needed uint32, format string, args ...any) {
		if level > 1 {
			format = fmt.Sprintf("level %d ", level) + format
		}
		if needed == level {
			lines = append(lines, fmt.Sprintf(format, args...))
		}
	}

	commands := filledFor(level)
	for _, number := range slices.Sorted(maps.Keys(commands)) {
		c := commands[number]
		add(Level(c), "command %d %T %s", number, c, hex.EncodeToString(Encode(1_700_000_000_000, c)))
	}
	all := partsFor(level)
	for k := kindHeader; k < kindFooter; k++ {
		var coder record.Coder
		data := coder.Append(nil, all[k][0])
		add(coder.Level, "snapshot %d %v %s", k, k, hex.EncodeToString(data))
	}
	return lines
}

// checkReleased returns an error if something changes what the lines before have about the
// levels up to one that is released.
func checkReleased(level uint32, before []string) error {
	var now []string
	for l := range level {
		now = append(now, formOf(l+1)...)
	}
	before = slices.DeleteFunc(slices.Clone(before), func(line string) bool {
		var l uint32
		n, _ := fmt.Sscanf(line, "level %d", &l)
		return n == 1 && l > level
	})
	if diff := cmp.Diff(before, now); diff != "" {
		return fmt.Errorf("level %d is released, and older servers know nothing else of it.\n"+
			"State the level of what is new, c.Since(%d) before a field, since(%d, ...) around a type, and put nothing else into older ones:\n%s",
			level, level+1, level+1, diff)
	}
	return nil
}

const golden = "testdata/golden.txt"

func readGolden(t *testing.T) []string {
	t.Helper()
	return readLines(t, golden)
}

func readLines(t *testing.T, path string) []string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(data)), "\n")
}

// TestGolden: no log and no snapshot changes its form unnoticed, and what is new has a level
// of its own.
func TestGolden(t *testing.T) {
	released, lines := readReleased(t)
	if err := checkReleased(released, lines); err != nil {
		t.Fatal(err)
	}

	var now []string
	for l := range uint32(newest) {
		lines := formOf(l + 1)
		if len(lines) == 0 {
			t.Errorf("nothing has level %d", l+1)
		}
		now = append(now, lines...)
	}
	// Only levels that are not released can differ here, so the file may be renewed.
	goldentest.Check(t, golden, strings.Join(now, "\n")+"\n")
}

// TestGolden_forgottenLevel: once a level is released, an author who adds a field or a command to it
// is told what is missing.
func TestGolden_forgottenLevel(t *testing.T) {
	now := readGolden(t)
	if err := checkReleased(1, now); err != nil {
		t.Fatal(err)
	}
	cut := slices.Clone(now)
	cut[1] = cut[1][:len(cut[1])-4]
	for what, before := range map[string][]string{"a new command": now[1:], "a new field": cut} {
		if err := checkReleased(1, before); err == nil || !strings.Contains(err.Error(), "c.Since(2)") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestLevel_unknown: nothing has a higher level than the program.
func TestLevel_unknown(t *testing.T) {
	for _, c := range filledFor(math.MaxUint32) {
		if level := Level(c); level > Newest {
			t.Errorf("%T has level %d, the program %d: raise Newest", c, level, Newest)
		}
	}
	for k, r := range partsFor(math.MaxUint32) {
		var coder record.Coder
		if coder.Append(nil, r[0]); coder.Level > Newest {
			t.Errorf("%v has level %d, the program %d: raise Newest", k, coder.Level, Newest)
		}
	}
}

// A reader that found a higher level than the writer would reject a sound snapshot.
func TestFields_ReadAtTheLevelThatWasWritten(t *testing.T) {
	for level := uint32(1); level <= newest; level++ {
		for k, r := range partsFor(level) {
			var out, in record.Coder
			if err := in.Read(out.Append(nil, r[0]), r[1]); err != nil || in.Level != out.Level {
				t.Errorf("%v of level %d is read as level %d: %v", k, out.Level, in.Level, err)
			}
		}
	}
}
