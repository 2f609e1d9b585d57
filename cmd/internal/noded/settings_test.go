package noded

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"lock_gulmd/cmd/internal/settings"
)

// read returns the settings of a file with this text, with options.
func read(t *testing.T, text string, options ...string) *Settings {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, SettingsFile), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	addFlags(flags)
	if err := flags.Parse(append(options, "--config", dir)); err != nil {
		t.Fatal(err)
	}
	s, l := readSettings(flags)
	if l.Has(settings.Fatal) {
		t.Fatal(l.Problems)
	}
	return s
}

// TestExample: the example has every setting, and shows the defaults.
func TestExample(t *testing.T) {
	text, err := os.ReadFile("../../../deploy/examples/" + SettingsFile)
	if err != nil {
		t.Fatal(err)
	}
	var keys, want []string
	line := regexp.MustCompile(`(?m)^(?:# )?(([a-z_]+) = .*|\[\[socket\]\])$`)
	var active strings.Builder
	for _, m := range line.FindAllStringSubmatch(string(text), -1) {
		active.WriteString(m[1] + "\n")
		if m[1] == "[[socket]]" {
			m[2] = "socket"
		}
		keys = append(keys, m[2])
	}
	for _, k := range defaults().keys() {
		want = append(want, k.Name)
	}
	if first := keys[:min(len(keys), slices.Index(keys, "socket"))]; !slices.Equal(sorted(first), sorted(want)) {
		t.Errorf("the example has the keys\n%v, the daemon\n%v", first, want)
	}

	// Without the certificate, which is not there.
	options := []string{"--development", "--cluster", "farm7", "--name", "fs01", "--servers", "127.0.0.1"}
	shown := read(t, active.String(), options...)
	if len(shown.Sockets) != 2 || shown.Sockets[0] != (SocketSettings{"jobs", "root", "backup", 0o660}) {
		t.Errorf("sockets %+v", shown.Sockets)
	}
	needed := read(t, string(text), options...)
	shown.Sockets = nil
	if want := [3]string{"/etc/gulm/node.pem", "/etc/gulm/node.key", "/etc/gulm/ca.pem"}; [3]string{shown.TLSCert, shown.TLSKey, shown.TLSCA} != want {
		t.Errorf("the example shows the certificate %s, %s, %s", shown.TLSCert, shown.TLSKey, shown.TLSCA)
	}
	shown.TLSCert, shown.TLSKey, shown.TLSCA = "", "", "" // the defaults are beside the settings, and not for development
	if !reflect.DeepEqual(shown, needed) {
		t.Errorf("the example shows\n%+v, the defaults are\n%+v", shown, needed)
	}
}

func sorted(keys []string) []string { return slices.Sorted(slices.Values(keys)) }

// TestReference: the documents have a row for each setting, with its default.
func TestReference(t *testing.T) {
	text, err := os.ReadFile("../../../deploy/docs/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## gulm_noded.toml\n")
	_, table, _ := strings.Cut(section, "| key | default | sets |\n|---|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := strings.Split(table, "\n")
	keys := defaults().keys()
	if len(rows) != len(keys) {
		t.Fatalf("the table has %d rows, there are %d settings", len(rows), len(keys))
	}
	for i, k := range keys {
		want := "| `" + k.Name + "` | "
		if def := fmt.Sprint(k.Value()); def != "" && def != "[]" {
			want += "`" + def + "` | "
		}
		if !strings.HasPrefix(rows[i], want) {
			t.Errorf("row %d is %s, want %s...", i+1, rows[i], want)
		}
	}
}

// TestCertificate_Default: a daemon whose settings name no certificate looks for it beside them.
func TestCertificate_Default(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	addFlags(flags)
	dir := t.TempDir()
	if err := flags.Parse([]string{"--config", dir, "--servers", "lk1"}); err != nil {
		t.Fatal(err)
	}
	_, l := readSettings(flags)
	if text := strings.Join(l.Texts(settings.Fatal), "\n"); !strings.Contains(text, filepath.Join(dir, "node.pem")) || !strings.Contains(text, "gulm_tool cert") {
		t.Errorf("error %s", text)
	}
}
