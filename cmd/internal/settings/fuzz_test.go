//go:build e2e

package settings

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"lock_gulmd/cmd/proctest"
)

// everyType has a setting of each type. No environment variable has the name of one.
type everyType struct {
	Text  string
	List  []string
	Wait  time.Duration
	Count int
	On    bool
	Modes []Mode
}

func (s *everyType) keys() []Key {
	return []Key{{Name: "text", To: &s.Text}, {Name: "list", To: &s.List}, {Name: "wait", To: &s.Wait}, {Name: "count", To: &s.Count}, {Name: "on", To: &s.On}}
}

func loadEveryType(path string) (everyType, *Loader) {
	var s everyType
	var tables []Table
	l := &Loader{Path: path}
	l.Load(pflag.NewFlagSet("", pflag.ContinueOnError), append(s.keys(), Key{Name: "socket", To: &tables, Fields: []Key{{Name: "mode", To: new(Mode)}}}))
	for _, table := range tables {
		var mode Mode
		l.LoadTable("socket", table, []Key{{Name: "mode", To: &mode}})
		s.Modes = append(s.Modes, mode)
	}
	return s, l
}

// FuzzLoad reads a file as a start does.
func FuzzLoad(f *testing.F) {
	f.Add([]byte("text = \"a\\tb\"\nlist = [\"x\", \"y,z\"]\nwait = \"1d12h\"\ncount = 0x10\non = true\n[[socket]]\nmode = \"0660\"\n"))
	f.Add([]byte("\ufeffwait = 1e3\r\nText = 1.5\ntext = '''\nb'''\nsocket = [{mode = 0o660}, {mode = 432}]\ncount = \"\"\"\n3\"\"\"\n[empty.table]\n"))
	f.Add([]byte(`text = "\u0007\u000b\u007f\u0085\U000e0001"`))
	f.Add([]byte("on = yes\ntext = {a.b = [1, {c = 2}]}\nlist = [\"a\",\ncount = 1979-05-27T07:32:00Z # date\nwait = 30\n"))
	path := filepath.Join(proctest.MemoryDir(f), "settings.toml")
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		writeSettings(t, path, data)
		first, l := loadEveryType(path)
		for _, p := range l.Problems {
			if !strings.HasPrefix(p.Text, path+":") {
				t.Errorf("%q does not name the file", p.Text)
			}
		}
		if l.Has(Fatal) {
			return
		}
		checkPrinted(t, path, first)
	})
}

// checkPrinted requires that what --check prints is a file with the same settings.
func checkPrinted(t *testing.T, path string, s everyType) {
	var printed bytes.Buffer
	for _, k := range s.keys() {
		Print(&printed, k, Default)
	}
	for _, mode := range s.Modes {
		printed.WriteString("[[socket]]\n")
		Print(&printed, Key{Name: "mode", To: &mode}, Default)
	}
	writeSettings(t, path, printed.Bytes())
	again, l := loadEveryType(path)
	if len(l.Problems) > 0 || !reflect.DeepEqual(again, s) {
		t.Errorf("%+v is printed as\n%s\nwhich gives %+v, %v", s, &printed, again, l.Problems)
	}
}

func writeSettings(t *testing.T, path string, data []byte) {
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}
