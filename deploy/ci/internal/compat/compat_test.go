package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"
)

// edit replaces text in one file of testdata/release.txtar. Without old it writes the file; without old and new it deletes it.
type edit struct{ file, old, new string }

const (
	library = "client/client.go"
	tool    = "cmd/tool/main.go"
	daemon  = "cmd/internal/daemon/daemon.go"
	plain   = "cmd/plain/main.go"
	agent   = "cmd/agent/main.go"
	proto   = "proto/gulm/v1/api.go"
)

// tree writes the module of testdata/release.txtar with the edits applied.
func tree(t *testing.T, edits ...edit) string {
	t.Helper()
	archive, err := txtar.ParseFile("testdata/release.txtar")
	if err != nil {
		t.Fatal(err)
	}
	// It uses the cobra of the real module, which is in the module cache.
	mod, sum := read(t, "../../../../go.mod"), read(t, "../../../../go.sum")
	_, requirements, _ := strings.Cut(mod, "\n")
	files := map[string]string{"go.mod": "module example.com/m\n" + requirements, "go.sum": sum}
	for _, f := range archive.Files {
		files[f.Name] = string(f.Data)
	}
	for _, e := range edits {
		switch {
		case e.old == "" && e.new == "":
			delete(files, e.file)
		case e.old == "":
			files[e.file] = e.new
		case strings.Contains(files[e.file], e.old):
			files[e.file] = strings.Replace(files[e.file], e.old, e.new, 1)
		default:
			t.Fatalf("%s does not contain %q", e.file, e.old)
		}
	}
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func compare(old, now string) (int, string) {
	var out strings.Builder
	status := run([]string{old, now}, &out, &out)
	return status, out.String()
}

func TestRun_AcceptsCompatibleChanges(t *testing.T) {
	status, out := compare(tree(t), tree(t,
		edit{library, "func Dial(", "func More() {}\nfunc Dial("},
		edit{library, "Name string", "Name string\nMore int"},
		edit{"extra/extra.go", "", "package extra\n"},
		edit{"server/internal/wal/wal.go", "", ""},
		edit{"server/codec/level.go", "Newest = 1", "Newest = 2"},
		edit{proto, "Status()", "Status()\nMore()"},
		edit{tool, `Use: "status"`, `Use: "state", Aliases: []string{"status"}, Hidden: true`},
		edit{tool, "server.AddCommand(add)", `server.AddCommand(add, &cobra.Command{Use: "more"})`},
		edit{tool, `add.Flags().Bool("force"`, `root.PersistentFlags().BoolP("force", "F"`},
		edit{tool, `MarkHidden("secret")`, `MarkDeprecated("output", "use --json")`},
		edit{daemon, `Int("port", 0`, `String("port", ""`},
		edit{plain, "_ = flags.Parse", "flags.Bool(\"more\", false, \"\")\n_ = flags.Parse"},
		edit{agent, "<actions>", `<actions><action name="on"/>`},
		edit{"cmd/more/main.go", "", "package main\nimport \"example.com/m/cmd/internal/daemon\"\nfunc main() { daemon.Main() }\n"},
	))
	if status != 0 || !strings.HasSuffix(out, ": 0 incompatible changes\n") {
		t.Errorf("exit status %d:\n%s", status, out)
	}
}

func TestRun_ReportsEachBreak(t *testing.T) {
	planted := []struct {
		edit
		want string
	}{
		{edit{library, "func Dial(", "func dial("}, "client: Dial: removed"},
		{edit{library, "Lock(name string)", "Lock(name []byte)"}, "client: (*Node).Lock: changed from func(string) to func([]byte)"},
		{edit{library, "Name string", ""}, "client: Config.Name: removed"},
		{edit{library, "Wake()", "Wake()\nMore()"}, "client: Waker.More: added"},
		{edit{library, "EX = 5", "EX = 6"}, "client: EX: value changed from 5 to 6"},
		{edit{proto, "Status()", ""}, "proto/gulm/v1: AdminClient.Status: removed"},
		{edit{"server/codec/level.go", "", ""}, "server/codec: package removed"},
		{edit{tool, `Use: "status"`, `Use: "state"`}, "tool status: removed"},
		{edit{tool, `Use: "legacy"`, `Use: "other"`}, "tool legacy: removed"},
		{edit{tool, `"forceexpire"`, ""}, "tool forceexpire: removed"},
		{edit{tool, "Insensitive = true", "Insensitive = false"}, "tool (commands in any case): removed"},
		{edit{tool, `Bool("force", false`, `String("force", ""`}, "tool server add --force: changed from bool to string"},
		{edit{tool, `"output", "o"`, `"output", ""`}, "tool server add -o for --output: removed"},
		{edit{tool, `Bool("secret"`, `Bool("other"`}, "tool server add --secret: removed"},
		{edit{tool, "server.PersistentFlags()", "server.Flags()"}, "tool server add --wait: removed"},
		{edit{daemon, `Int("port"`, `Duration("port"`}, "daemon --port: changed from int to duration"},
		{edit{daemon, `"check", "c"`, `"check", "C"`}, "daemon -c for --check: removed"},
		{edit{daemon, "_ = flags.Parse", "flags.Lookup(\"name\").NoOptDefVal = \"x\"\n_ = flags.Parse"}, "daemon --name: changed from string to optional string"},
		{edit{plain, `"v"`, `"w"`}, "plain -v: removed\nplain --v: removed"},
		{edit{agent, `"plug"`, `"port"`}, "agent parameter plug: removed"},
		{edit{agent, `<action name="off"/>`, ""}, "agent action off: removed"},
		{edit{agent, `"-h", `, ""}, "agent -h: removed"},
		{edit{"cmd/tool/full/main.go", "", "package library\n"}, "tool/full: removed"},
	}
	var edits []edit
	var want []string
	for _, p := range planted {
		edits = append(edits, p.edit)
		want = append(want, strings.Split(p.want, "\n")...)
	}
	status, out := compare(tree(t), tree(t, edits...))
	for _, line := range want {
		if !strings.Contains("\n"+out, "\n"+line+"\n") {
			t.Errorf("not reported: %s", line)
		}
	}
	if t.Failed() || status != 1 || !strings.HasSuffix(out, fmt.Sprintf(": %d incompatible changes\n", len(want))) {
		t.Errorf("want exit status 1 and %d changes, got %d:\n%s", len(want), status, out)
	}
}

func TestRun_OnlyNamedPackages(t *testing.T) {
	old, now := tree(t), tree(t, edit{library, "func Dial(", "func dial("}, edit{tool, `Use: "status"`, `Use: "state"`})
	for pkg, want := range map[string]int{"client": 1, "server/codec": 0, "missing": 2} {
		var out strings.Builder
		if status := run([]string{old, now, pkg}, &out, &out); status != want || strings.Contains(out.String(), "tool status") {
			t.Errorf("%s: exit status %d, want %d:\n%s", pkg, status, want, &out)
		}
	}
}

func TestRun_FailsIfItCannotCompare(t *testing.T) {
	for want, e := range map[string]edit{
		"undefined: text":      {library, "Name string", "Name text"},
		"is not a fence agent": {agent, "", "package main\nfunc main() {}\n"},
	} {
		dir := tree(t, e)
		if status, out := compare(dir, dir); status != 2 || !strings.Contains(out, want) {
			t.Errorf("want exit status 2 and %q, got %d:\n%s", want, status, out)
		}
	}
}
