// Command manual writes the manual pages: those of the programs from what these print with --help, and those of
// the configuration files from deploy/docs/configuration.md, whose tables a test compares with the program.
//
//	go build -o PROGRAMS/ ./cmd/... && go run ./deploy/tools/manual PROGRAMS FOLDER
//
// Run it at the top of the module. It replaces pages in FOLDER/man5 and FOLDER/man8.
package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// program is one with a page of its own.
type program struct{ name, about string }

var programs = []program{
	{"lock_gulmd", "cluster lock server"},
	{"gulm_noded", "node daemon of the cluster lock manager"},
	{"gulm_tool", "query and control the lock servers"},
	{"gulm_run", "run a command under a cluster lock"},
	{"gulm_bench", "benchmark the lock servers"},
	{"fence_node", "fence a node manually"},
	{"fence_ack_manual", "confirm manually that a node is fenced"},
	{"fence_watchdog", "fence agent that waits for the watchdog of a node"},
	{"fence_pacemaker", "fence agent that delegates fencing to Pacemaker"},
}

// pageNames are those of the agents, which are not in PATH. Pacemaker has a page fence_watchdog.
var pageNames = map[string]string{"fence_watchdog": "gulm-fence_watchdog", "fence_pacemaker": "gulm-fence_pacemaker"}

// configuration is the document with the sections of the configuration files.
const configuration = "deploy/docs/configuration.md"

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: manual PROGRAMS FOLDER")
		os.Exit(2)
	}
	if err := write(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "manual:", err)
		os.Exit(1)
	}
}

// write writes all pages.
func write(programFolder, out string) error {
	pages, err := programPages(programFolder)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(configuration)
	if err != nil {
		return err
	}
	files, err := filePages(string(text))
	if err != nil {
		return fmt.Errorf("%s: %w", configuration, err)
	}
	for _, p := range append(pages, files...) {
		folder := filepath.Join(out, fmt.Sprintf("man%d", p.section))
		if err := os.MkdirAll(folder, 0o755); err != nil {
			return err
		}
		name := filepath.Join(folder, fmt.Sprintf("%s.%d", p.name, p.section))
		if err := os.WriteFile(name, []byte(p.roff()), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// programPages returns the pages of the programs, and one for each command of a program that has commands.
func programPages(folder string) ([]page, error) {
	var pages []page
	for _, p := range programs {
		file := filepath.Join(folder, p.name)
		help, err := ask(file)
		if err != nil {
			return nil, err
		}
		top := fromHelp(cmp.Or(pageNames[p.name], p.name), p.about, help)
		pages = append(pages, top)
		for _, c := range top.commands {
			if c.name == "help" {
				continue
			}
			sub, err := commandPage(file, p.name, c)
			if err != nil {
				return nil, err
			}
			pages = append(pages, sub)
		}
	}
	return pages, nil
}

// commandPage returns the page of one command, with the texts of its own commands.
func commandPage(file, program string, c command) (page, error) {
	help, err := ask(file, c.name)
	if err != nil {
		return page{}, err
	}
	p := fromHelp(program+"-"+c.name, c.about, help)
	for _, below := range p.commands {
		help, err := ask(file, c.name, below.name)
		if err != nil {
			return page{}, err
		}
		p.add(program+" "+c.name+" "+below.name, fromHelp("", "", help))
	}
	return p, nil
}

// ask returns what a program prints with --help.
func ask(file string, words ...string) (string, error) {
	help := exec.Command(file, append(words, "--help")...)
	help.Env = append(os.Environ(), "COLUMNS=100000") // each paragraph is one line
	out, err := help.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}
	return string(out), nil
}
