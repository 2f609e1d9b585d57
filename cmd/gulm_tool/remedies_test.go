//go:build e2e

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/lockserver"
	"lock_gulmd/cmd/internal/noded"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

var moduleRoot, _ = filepath.Abs("../..")

// installation is what an operator has after installing the packages.
type installation struct {
	// files are the names of the binaries and systemd units.
	files []string
	// missing are the binaries of this module that no package has.
	missing []string
	// help is the output of --help, by daemon.
	help map[string]string
}

func readPackages(t *testing.T) *installation {
	t.Helper()
	in := &installation{help: map[string]string{}}
	for _, name := range []string{"gulm-tools", "gulm-noded", "lock-gulmd"} {
		text, err := os.ReadFile(filepath.Join(moduleRoot, "deploy/package", name+".yaml"))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`dst: /(?:usr/s?bin|usr/libexec/gulm|lib/systemd/system)/([^/}]+)\}`).FindAllSubmatch(text, -1) {
			in.files = append(in.files, string(m[1]))
		}
	}
	mains, err := filepath.Glob(filepath.Join(moduleRoot, "cmd/*/main.go"))
	if err != nil || !slices.Contains(in.files, "gulm_tool") {
		t.Fatalf("the packages have %v: %v", in.files, err)
	}
	for _, main := range mains {
		if name := filepath.Base(filepath.Dir(main)); !slices.Contains(in.files, name) {
			in.missing = append(in.missing, name)
		}
	}
	for name, main := range map[string]func([]string, io.Writer, io.Writer) int{"lock_gulmd": lockserver.Main, "gulm_noded": noded.Main} {
		var help strings.Builder
		main([]string{"--help"}, &help, &help)
		in.help[name] = strings.ReplaceAll(help.String(), "[=true|false]", " ") + " --help "
	}
	return in
}

// value stands for a name or number that a message fills in.
const value = "VALUE"

var (
	// commandStart finds commands in a text. A daemon's name without a flag is no command.
	commandStart = regexp.MustCompile(`\b(gulm_tool|systemctl|journalctl) [a-z-]|\b(lock_gulmd|gulm_noded) --`)
	commandEnd   = regexp.MustCompile(`[;,)"\n` + "`" + `]|[.:](\s|$)`)
	formatVerb   = regexp.MustCompile(`%(\[\d\])?[sqvd]|\{\{.*?\}\}|\{\w+\}`)
	// argument tells arguments from the words of a sentence that continues after a command.
	argument = regexp.MustCompile(`^([A-Z][A-Z/]+|<[a-z]+>|\S*[/\d]\S*|ca|-)$`)
	// requiredFlag is a flag outside brackets in a command's usage line, or a choice of flags in braces.
	requiredFlag = regexp.MustCompile(`\[[^]]*\]|\{[^}]*\}|--[a-z-]+`)
)

// check returns what would fail if the commands in a text were pasted. If partial, a command may lack its arguments.
func (in *installation) check(text string, partial bool) error {
	var errs []error
	for _, name := range in.missing {
		if strings.Contains(text, name) && regexp.MustCompile(`\b`+name+`\b`).MatchString(text) {
			errs = append(errs, fmt.Errorf("no package has %s", name))
		}
	}
	text = formatVerb.ReplaceAllString(text, value)
	for _, at := range commandStart.FindAllStringIndex(text, -1) {
		words := strings.Fields(commandEnd.Split(text[at[0]:], 2)[0])
		if err := in.checkCommand(words, partial); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", strings.Join(words, " "), err))
		}
	}
	return errors.Join(errs...)
}

func (in *installation) checkCommand(words []string, partial bool) error {
	unit := ""
	switch words[0] {
	case "gulm_tool":
		return checkToolCommand(words[1:], partial)
	case "systemctl":
		if i := slices.IndexFunc(words[2:], func(w string) bool { return w[0] != '-' }); i >= 0 {
			unit = words[2+i]
		}
	case "journalctl":
		if i := slices.Index(words, "-u"); i >= 0 {
			unit = words[i+1]
		}
	default:
		for _, w := range words {
			if strings.HasPrefix(w, "--") && !strings.Contains(in.help[words[0]], w+" ") {
				return fmt.Errorf("there is no flag %s", w)
			}
		}
	}
	if template, _, isInstance := strings.Cut(strings.Trim(unit, "'"), "@"); isInstance {
		unit = template + "@"
	}
	if unit != "" && unit != value && !slices.Contains(in.files, strings.TrimSuffix(unit, ".service")+".service") {
		return fmt.Errorf("no package has the unit %s", unit)
	}
	return nil
}

// checkToolCommand parses the words after "gulm_tool" with the real commands.
func checkToolCommand(words []string, partial bool) error {
	if words[0] == "help" {
		words, partial = words[1:], true
	}
	var cmd *cobra.Command
	tool.Main([]string{"version"}, nil, io.Discard, io.Discard, func(env *tool.Env) *cobra.Command { // it adds the global flags
		cmd = rootCommand(env)
		return cmd
	})
	for len(words) > 0 && cmd.HasSubCommands() {
		i := slices.IndexFunc(cmd.Commands(), func(c *cobra.Command) bool { return c.Name() == words[0] })
		if i < 0 {
			break
		}
		cmd, words = cmd.Commands()[i], words[1:]
	}
	if cmd.HasSubCommands() && !partial {
		return errors.New("there is no such command")
	}
	if err := cmd.ParseFlags(nil); err != nil { // merges the flags of its parents
		return err
	}

	var args, given []string
	for ; len(words) > 0 && words[0] != "--"; words = words[1:] {
		name, isFlag := strings.CutPrefix(words[0], "--")
		if !isFlag {
			if !argument.MatchString(words[0]) {
				break
			}
			args = append(args, words[0])
			continue
		}
		flag := cmd.Flags().Lookup(name)
		switch {
		case flag == nil:
			return fmt.Errorf("there is no flag --%s", name)
		case flag.NoOptDefVal == "" && len(words) > 1:
			words = words[1:]
			_ = flag.Value.Set(words[0]) // the required arguments may depend on it; a placeholder need not parse
		case flag.NoOptDefVal == "" && !partial:
			return fmt.Errorf("--%s needs a value", name)
		}
		given = append(given, "--"+name)
	}
	if partial {
		return nil
	}
	for _, part := range requiredFlag.FindAllString(cmd.Use, -1) {
		choices := strings.Fields(strings.Trim(part, "{}"))
		if part[0] != '[' && !slices.ContainsFunc(given, func(flag string) bool { return slices.Contains(choices, flag) }) {
			return fmt.Errorf("it needs %s", part)
		}
	}
	return cmd.ValidateArgs(args)
}

// TestRemedies_checker: it finds each kind of mistake, and accepts the right command beside it.
func TestRemedies_checker(t *testing.T) {
	in := readPackages(t)
	for wrong, right := range map[string]string{
		"run fence_ack_manual %s":                   "run gulm_tool ack %s",
		"run gulm_tool ack, or wait":                "run gulm_tool ack NODE, or wait",
		"gulm_tool expire NODE":                     "gulm_tool expire NODE --reason TEXT",
		"gulm_tool recover if it is lost":           "gulm_tool recover --from NAME if it is lost",
		"gulm_tool fence continue":                  "gulm_tool fence resume ends it",
		"gulm_tool locks --waiting":                 "gulm_tool locks --blocked",
		"gulm_tool lockspaces A1 B2":                "gulm_tool lockspaces A1",
		"systemctl start gulm-noded":                "systemctl start gulm_noded",
		"systemctl start gulm-locks@redis":          "systemctl start gulm-lock@redis",
		"journalctl -u gulmd -n 50":                 "journalctl -u lock_gulmd -n 50",
		"see it with lock_gulmd --check-everything": "see it with lock_gulmd --check",
	} {
		if in.check(wrong, false) == nil {
			t.Errorf("%q is accepted", wrong)
		}
		if err := in.check(right, false); err != nil {
			t.Errorf("%q: %v", right, err)
		}
	}
}

// notRemedies are texts that name a command without telling anyone to run it.
var notRemedies = regexp.MustCompile(`the gulm_tool of the version|not made by gulm_tool cert init|fence_ack_manual, which is not in the packages|^fence_process$`)

// TestRemedies_inMessages checks every command in a string of the binaries that are installed, and in the alert rules.
func TestRemedies_inMessages(t *testing.T) {
	in, found := readPackages(t), 0
	visit := func(where, text string, partial bool) {
		found += len(commandStart.FindAllString(text, -1))
		if err := in.check(notRemedies.ReplaceAllString(text, ""), partial); err != nil {
			t.Errorf("%s: %v", strings.TrimPrefix(where, moduleRoot+"/"), err)
		}
	}
	// These are not installed, or start binaries from a directory of their own.
	skipped := append([]string{"deploy", "testdata", "gulmtest", "tooltest", "localcluster", "demo", "soak", "e2e", "gulm_bench"}, in.missing...)
	err := filepath.WalkDir(moduleRoot, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != moduleRoot && (slices.Contains(skipped, d.Name()) || d.Name()[0] == '.'):
			return fs.SkipDir
		case strings.HasSuffix(path, "fence/agents/process.go"):
		case strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go"):
			return visitStrings(path, visit)
		}
		return nil
	})
	rules, readErr := os.ReadFile(filepath.Join(moduleRoot, "deploy/package/monitoring/gulm.rules.yml"))
	if err = errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`action: "(.*)"`).FindAllSubmatch(rules, -1) {
		visit("gulm.rules.yml", string(m[1]), false)
	}
	if found < 100 {
		t.Errorf("only %d commands were found", found)
	}
}

// visitStrings calls visit for each string of a Go file, with concatenations joined. Help texts and the labels of a
// switch are partial: they refer to commands by name.
func visitStrings(path string, visit func(where, text string, partial bool)) error {
	files := gotoken.NewFileSet()
	file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	partial := map[ast.Node]bool{}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.KeyValueExpr:
			key, _ := n.Key.(*ast.Ident)
			partial[n.Value] = key != nil && slices.Contains([]string{"Long", "Short", "Example"}, key.Name)
		case *ast.CaseClause:
			for _, label := range n.List {
				partial[label] = true
			}
		case *ast.BasicLit, *ast.BinaryExpr:
			if sum, isSum := n.(*ast.BinaryExpr); isSum && sum.Op != gotoken.ADD {
				return true
			}
			visit(files.Position(n.Pos()).String(), joined(n), partial[n])
			return false
		}
		return true
	})
	return nil
}

// joined returns the text of an expression, with value for the parts that are not literal.
func joined(n ast.Node) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(n.Value) // empty for a number
		return text
	case *ast.BinaryExpr:
		return joined(n.X) + joined(n.Y)
	case *ast.CallExpr: // its arguments may be messages, too
		text := value
		for _, arg := range n.Args {
			if inner := joined(arg); commandStart.MatchString(inner) {
				text += "\n" + inner + "\n"
			}
		}
		return text
	}
	return value
}

// TestRemedies_ofDiagnosis pastes the commands that status prints for each kind, and types the name that they ask for.
func TestRemedies_ofDiagnosis(t *testing.T) {
	in, c := readPackages(t), tooltest.Start(t, 3, nil)
	var commands []string
	for _, kind := range diagnosis.Kinds() {
		c.Servers[0].Set(func(s *tooltest.Script) {
			s.Status.Waits = []*gulmv1.Wait{{Kind: string(kind), Node: "fs01", Server: "lk2", Lockspace: "night jobs"}}
		})
		var status parsedStatus
		if err := json.Unmarshal([]byte(on(c, "status", "--json").Stdout), &status); err != nil {
			t.Fatal(err)
		}
		for _, s := range status.Problems[0].Steps {
			commands = append(commands, s.Command)
		}
	}
	slices.Sort(commands)
	if commands = slices.Compact(commands); !slices.Contains(commands, "gulm_tool ack fs01") {
		t.Fatalf("the commands are %q", commands)
	}

	c.Expire("fs01")
	c.Servers[0].Set(func(s *tooltest.Script) { s.Fences = &gulmv1.FencesReply{Nodes: []*gulmv1.FenceLedger{{Node: "fs01"}}} })
	c.Servers[0].Set(answerRehearsal)
	t.Setenv("GULM_CONFIG", c.Dir)
	t.Chdir(t.TempDir())
	for _, args := range [][]string{{"config", "pull", "./"}, {"cert", "init", "farm7"}, {"cert", "issue", "server/lk1"}} { // they make an operator's directory
		if r := run(args...); r.Code != 0 {
			t.Fatalf("%+v", r)
		}
	}
	for _, command := range commands {
		words := strings.Fields(command)
		if err := in.check(command, false); err != nil || !commandStart.MatchString(command) {
			t.Errorf("%q is not known to be installed: %v", command, err)
		} else if words[0] == "gulm_tool" {
			if r := tooltest.Run(Main, "fs01\n", words[1:]...); r.Code != 0 {
				t.Errorf("%+v", r)
			}
		}
	}
}

// TestRemedies_runWithoutDaemon: the advice is about the node daemon, not about firewalls or the Go library.
func TestRemedies_runWithoutDaemon(t *testing.T) {
	unfolded(t)
	t.Setenv("GULM_SOCKET", filepath.Join(shortFolder(t), "node.sock"))
	r := run("run", "true")
	if r.Code == 0 || !strings.Contains(r.Stderr, "systemctl start gulm_noded") || regexp.MustCompile(`firewall|Config\.`).MatchString(r.Stderr) {
		t.Errorf("%+v", r)
	}
}
