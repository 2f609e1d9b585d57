package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/tool"
)

// commands returns all commands below cmd, and cmd itself, without those that only name another one.
func commands(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, below := range cmd.Commands() {
		if !below.Hidden {
			all = append(all, commands(below)...)
		}
	}
	return all
}

// TestHelp_everyCommand: each command has a description, and an example of one line that its
// flags and arguments accept.
func TestHelp_everyCommand(t *testing.T) {
	for _, cmd := range commands(rootCommand(&tool.Env{})) {
		path := cmd.CommandPath()
		t.Run(path, func(t *testing.T) {
			if cmd.Short == "" || cmd.Long == "" {
				t.Error("no description")
			}
			example := cmd.Example
			if !strings.HasPrefix(example, "  "+path) || strings.ContainsAny(example, "\n\t") {
				t.Fatalf("the example %q is not one line that begins with %q", example, "  "+path)
			}
			words := append([]string{"help"}, strings.Fields(path)[1:]...)
			for _, args := range [][]string{words, append(words[1:len(words):len(words)], "--help")} {
				if r := run(args...); r.Code != 0 || !strings.Contains(r.Stdout, example+"\n") || r.Stderr != "" {
					t.Errorf("%q: exit code %d, stdout:\n%s\nstderr:\n%s", args, r.Code, r.Stdout, r.Stderr)
				}
			}
			accepts(t, example)
		})
	}
}

// accepts parses the command line of an example without running the command.
func accepts(t *testing.T, example string) {
	t.Helper()
	var args []string
	for i, part := range strings.Split(example, `"`) {
		if i%2 == 1 {
			args = append(args, part) // quoted: one word
			continue
		}
		args = append(args, strings.Fields(part)...)
	}
	var called []string
	root := rootCommand(&tool.Env{})
	root.PersistentFlags().Bool("json", false, "")
	for _, cmd := range commands(root) {
		cmd.RunE = func(cmd *cobra.Command, _ []string) error {
			called = append(called, cmd.CommandPath())
			return nil
		}
	}
	root.SetArgs(args[1:])
	root.SilenceErrors, root.SilenceUsage = true, true
	if err := root.Execute(); err != nil || len(called) != 1 || !strings.HasPrefix(strings.TrimSpace(example), called[0]) {
		t.Errorf("the example %q calls %q: %v", example, called, err)
	}
}

// TestHelp_groups: the help lists every command below a title, and "found" is "bootstrap".
func TestHelp_groups(t *testing.T) {
	help := run("--help").Stdout
	if !strings.Contains(help, "\nFencing Commands:\n  ack ") || strings.Contains(help, "Additional Commands:") {
		t.Errorf("the help is:\n%s", help)
	}
	if cmd, _, err := rootCommand(&tool.Env{}).Find([]string{"found"}); err != nil || cmd.Name() != "bootstrap" {
		t.Errorf("found is %q, %v", cmd.Name(), err)
	}
}

// TestHelp_documented: the documents list every command.
func TestHelp_documented(t *testing.T) {
	text, err := os.ReadFile("../../deploy/docs/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, cmd := range commands(rootCommand(&tool.Env{})) {
		if cmd.HasSubCommands() {
			continue // its verbs are listed
		}
		name := strings.TrimPrefix(cmd.CommandPath(), "gulm_tool ")
		if !strings.Contains(string(text), "`"+name+"`") {
			t.Errorf("commands.md does not list `%s`", name)
		}
	}
}

// shown is a command in a document, up to where the shell or the sentence goes on.
var shown = regexp.MustCompile("\\bgulm_tool ([a-z-][^`\n|&;#)<>]*)")

// TestHelp_pages: every command that a page shows exists, with its options.
func TestHelp_pages(t *testing.T) {
	pages, err := filepath.Glob("../../deploy/docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	root := rootCommand(&tool.Env{})
	root.PersistentFlags().Bool("json", false, "")
	for _, global := range []string{"config", "server", "timeout"} {
		root.PersistentFlags().String(global, "", "")
	}
	for _, page := range append(pages, "../../README.md", "../../CONTRIBUTING.md", "../../proto/protocol.md", "../../deploy/tools/migrate/README.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		// Prose names the program alone, so only code counts.
		for _, code := range regexp.MustCompile("(?s)```.*?```|`[^`]+`").FindAllString(string(text), -1) {
			for _, m := range shown.FindAllStringSubmatch(code, -1) {
				words := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(m[1]))
				cmd, args, err := root.Find(words)
				if words[0] == "help" {
					continue
				}
				if err != nil || cmd == root || cmd.HasSubCommands() && len(args) > 0 {
					t.Errorf("%s: %q: there is no such command", page, m[0])
					continue
				}
				for _, arg := range args {
					if arg == "--" {
						break
					}
					name, isFlag := strings.CutPrefix(arg, "--")
					if isFlag && cmd.Flag(name) == nil && cmd.InheritedFlags().Lookup(name) == nil {
						t.Errorf("%s: %q: there is no --%s", page, m[0], name)
					}
				}
			}
		}
	}
}
