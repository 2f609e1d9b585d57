package lockserver

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/host"
)

const examples = "../../../deploy/examples"

// read returns the settings of a folder and their sources, with no options and a clean environment.
func read(t *testing.T, dir string) (Settings, map[string]string) {
	t.Helper()
	keys := new(Settings).keys()
	for _, k := range keys {
		t.Setenv(k.Env(), "")
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	addFlags(flags)
	out, l := readSettings(dir, flags)
	if len(l.Problems) > 0 {
		t.Fatal(l.Problems)
	}
	sources := map[string]string{}
	for _, k := range keys {
		sources[k.Name] = l.Source(k.Name)
	}
	return out, sources
}

// TestSample: the sample file shows every setting with its default.
func TestSample(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(examples, SettingsFile))
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	var active strings.Builder
	for _, m := range regexp.MustCompile(`(?m)^# (([a-z_]+) = .*)$`).FindAllStringSubmatch(string(text), -1) {
		keys = append(keys, m[2])
		active.WriteString(m[1] + "\n")
	}
	var want []string
	for _, k := range new(Settings).keys()[1:] { // the name cannot be in the file
		want = append(want, k.Name)
	}
	slices.Sort(keys)
	slices.Sort(want)
	if !slices.Equal(keys, want) {
		t.Errorf("the sample has the keys\n%v, the daemon\n%v", keys, want)
	}
	dir := t.TempDir()
	defaults, _ := read(t, dir)
	inDir := strings.ReplaceAll(active.String(), "/etc/gulm", dir)
	if err := os.WriteFile(filepath.Join(dir, SettingsFile), []byte(inDir), 0o600); err != nil {
		t.Fatal(err)
	}
	shown, sources := read(t, dir)
	if shown != defaults {
		t.Errorf("the sample shows\n%+v, the defaults are\n%+v", shown, defaults)
	}
	for _, key := range want {
		if sources[key] != filepath.Join(dir, SettingsFile) {
			t.Errorf("%s comes from %q", key, sources[key])
		}
	}
}

// TestSample_asItIs: with everything commented out it changes nothing.
func TestSample_asItIs(t *testing.T) {
	dir := t.TempDir()
	defaults, _ := read(t, dir)
	if err := os.CopyFS(dir, os.DirFS(examples)); err != nil {
		t.Fatal(err)
	}
	sample, sources := read(t, dir)
	if sample != defaults {
		t.Errorf("%+v, want %+v", sample, defaults)
	}
	for key, source := range sources {
		if source != "default" {
			t.Errorf("%s comes from %q", key, source)
		}
	}
}

// TestSettingsTable: each field of the struct has one key, which --help names.
func TestSettingsTable(t *testing.T) {
	var s Settings
	fields, keys := reflect.ValueOf(&s).Elem(), s.keys()
	if fields.NumField() != len(keys) {
		t.Errorf("%d fields, %d keys", fields.NumField(), len(keys))
	}
	for i := range fields.NumField() {
		at := slices.IndexFunc(keys, func(k settings.Key) bool { return k.To == fields.Field(i).Addr().Interface() })
		if at < 0 {
			t.Errorf("%s has no key", fields.Type().Field(i).Name)
		} else if !strings.Contains(usage, "--"+keys[at].Flag()) {
			t.Errorf("--help does not name --%s", keys[at].Flag())
		}
	}
}

// TestReference: the manual has a row for each key, with its default.
func TestReference(t *testing.T) {
	text, err := os.ReadFile("../../../deploy/docs/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## "+SettingsFile+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	s := defaults()
	for _, k := range s.keys()[1:] { // the name cannot be in the file
		want := "\n| `" + k.Name + "` | "
		if def := fmt.Sprint(k.Value()); def != "" && def != "0s" {
			want += "`" + def + "` | "
		}
		if !strings.Contains(section, want) {
			t.Errorf("no row begins with %q", want)
		}
	}
}

func TestFindSelf(t *testing.T) {
	cluster, err := ccs.Load(filepath.Join(examples, "three"))
	if err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		given, host string
		want        string // name, or part of the error
	}{
		{"lk2", "lk1", "lk2"},
		{"", "lk3", "lk3"},
		{"", "lk3.example.com", "lk3"},
		{"lk3.example.com", "lk1", "lk3"},
		{"LK3", "lk1", "lk3"},
		{"", "LK3.example.com", "lk3"},
		{"", "fs01.example.com", `"fs01" is a node`},
		{"", "elsewhere.example.com", `has no node "elsewhere.example.com"`},
		{"", "", "not known"},
	}
	for _, test := range tests {
		self, _, err := findSelf(cluster, test.given, "--name", func() (string, error) {
			if test.host == "" {
				return "", errors.New("no host name")
			}
			return test.host, nil
		})
		got := self.Name
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) || (err == nil) != (got == test.want) {
			t.Errorf("name %q on host %q: %q, want %q", test.given, test.host, got, test.want)
		}
	}
}

// TestFindSelf_fullName: a server may be known by its full name, which comes first.
func TestFindSelf_fullName(t *testing.T) {
	const device = `fence { m { d { } } } } `
	cluster, err := ccs.Parse(ccs.Source{
		Cluster: []byte(`cluster { name = "x" lock_gulm { servers = ["a", "a.example.com", "b"] } }`),
		Nodes: []byte(`nodes { a { ip_interfaces { lo = "127.0.0.1" } ` + device +
			`a.example.com { ip_interfaces { lo = "127.0.0.2" } ` + device +
			`b { ip_interfaces { lo = "127.0.0.3" } ` + device + `}`),
		Fence: []byte(`fence_devices { d { agent = "fence_manual" } }`),
	})
	if err != nil {
		t.Fatal(err)
	}
	self, source, err := findSelf(cluster, "", "", func() (string, error) { return "a.example.com", nil })
	if err != nil || self.Name != "a.example.com" || source != "the host's name" {
		t.Errorf("%q from %q, %v", self.Name, source, err)
	}
}

// TestCreatable looks at folders and makes none.
func TestCreatable(t *testing.T) {
	dir := t.TempDir()
	deep := filepath.Join(dir, "a", "b")
	if err := settings.CheckCreatable(deep); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "a")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("something was made: %v", err)
	}
	if err := os.Mkdir(filepath.Join(dir, "closed"), 0o500); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() != 0 {
		if err := settings.CheckCreatable(filepath.Join(dir, "closed", "x")); !errors.Is(err, os.ErrPermission) {
			t.Errorf("a directory that may not be written: %v", err)
		}
	}
}

// TestParse_optionsOfGFS6: start scripts of the old lock_gulmd learn what replaces its options.
func TestParse_optionsOfGFS6(t *testing.T) {
	for line, want := range map[string]string{
		"-n alpha --use_ccs":    "section cluster",
		"--use_ccs":             "always read from these files",
		"--cluster_name=alpha":  "section cluster",
		"-s lk1,lk2,lk3":        "cluster.ccs",
		"-v ReallyAll":          "log options",
		"-C":                    "--check",
		"--lt_partitions 4 -d":  "one lock table",
		"--name lk1 --ip 1.2.3": "ip_interfaces",
	} {
		if _, err := parse(strings.Fields(line)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
	if _, err := parse([]string{"--nonsense"}); err == nil || strings.Contains(err.Error(), "GFS 6") {
		t.Errorf("an option that never was: %v", err)
	}
}

// TestSettings_encodings: a file with a byte order mark is read, and one that is not Unicode is rejected with its line.
func TestSettings_encodings(t *testing.T) {
	for text, want := range map[string]string{
		"\ufefflog_level = \"debug\"\n":         "",
		"# f\xfcr lk1\nlog_level = \"debug\"\n": ".toml:1: ",
		"\xff\xfe" + strings.Join(strings.Split("log_level = 'debug'\r\n", ""), "\x00") + "\x00": "",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, SettingsFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		addFlags(flags)
		out, l := readSettings(dir, flags)
		faults := l.Texts(settings.Warning)
		if all := strings.Join(faults, "\n"); (want == "") != (all == "") || !strings.Contains(all, want) || want == "" && out.LogLevel != "debug" {
			t.Errorf("%q: faults %q, log_level %q", text, all, out.LogLevel)
		}
	}
}

// TestListenAs: a server that was moved while it was down listens where its files say, if its
// machine has that address and not the one that it used last.
func TestListenAs(t *testing.T) {
	files, err := ccs.Load(filepath.Join(examples, "three"))
	if err != nil {
		t.Fatal(err)
	}
	at := func(address string) *ccs.Config {
		source, err := ccs.MoveServer(files.Source(), "lk1", netip.MustParseAddr(address))
		if err != nil {
			t.Fatal(err)
		}
		config, err := ccs.Parse(source)
		if err != nil {
			t.Fatal(err)
		}
		return config
	}
	const here, alsoHere, elsewhere = "127.0.0.41", "127.0.0.42", "192.0.2.41"
	for _, tt := range []struct{ last, files, want string }{
		{here, alsoHere, here},
		{elsewhere, here, here},
		{elsewhere, elsewhere, elsewhere},
	} {
		c := &configuration{cluster: at(tt.last), files: at(tt.files)}
		if c.self, err = findServer(c.cluster, "lk1"); err != nil {
			t.Fatal(err)
		}
		if got := host.EndpointHosts(c.listenAs().CoreAddr)[0]; got != tt.want {
			t.Errorf("used last %s, files %s: listens at %s", tt.last, tt.files, got)
		}
	}
}
