package main

import (
	"regexp"
	"strings"
)

// Headings of manual pages.
const (
	synopsis      = "SYNOPSIS"
	description   = "DESCRIPTION"
	commands      = "COMMANDS"
	commonOptions = "COMMON OPTIONS"
)

// headings are the lines of a help text that begin a part of the page.
var headings = map[string]string{
	"Usage:":              synopsis,
	"Examples:":           "EXAMPLES",
	"Aliases:":            "ALIASES",
	"Available Commands:": commands,
	"Flags:":              "OPTIONS",
	"Global Flags:":       commonOptions,
	"Exit status:":        "EXIT STATUS",
}

var (
	usage = regexp.MustCompile(`^[Uu]sage: (.+)$`)
	// group is the title of a group of commands.
	group = regexp.MustCompile(`^([A-Z][A-Za-z ]*) Commands:$`)
	// term finds a term and its description, which at least two spaces separate.
	term = regexp.MustCompile(`^(\s+)(\S.*?)\s{2,}(\S.*)$`)
	more = regexp.MustCompile(`^Use ".*" for more information about a command\.$`)
)

// fromHelp makes a page of what a program prints with --help: paragraphs become text, indented lines with a term
// and a description a list, and other indented lines stay as they are.
func fromHelp(name, about, help string) page {
	p := page{name: name, about: about, section: 8}
	heading := description
	var text, plain []string
	var list [][2]string
	indent := 0
	flush := func() {
		p.addBlock(heading, text, list, plain)
		text, list, plain = nil, nil, nil
	}

	for line := range strings.Lines(help) {
		line = strings.TrimRight(line, " \n")
		m := term.FindStringSubmatch(line)
		switch {
		case line == "" || more.MatchString(line):
			flush()
		case headings[line] != "":
			flush()
			heading = headings[line]
		case group.MatchString(line):
			flush()
			heading = commands
			p.set(heading, ".SS "+quote(group.FindStringSubmatch(line)[1])+"\n")
		case usage.MatchString(line):
			flush()
			p.set(synopsis, ".PP\n"+escape(usage.FindStringSubmatch(line)[1])+"\n")
		case !strings.HasPrefix(line, " "):
			if len(list)+len(plain) > 0 {
				flush()
			}
			text = append(text, line)
		case len(list) > 0 && indentation(line) > indent && (m == nil || indentation(line) > indent+8):
			list[len(list)-1][1] += " " + strings.TrimSpace(line)
		case m != nil && heading != synopsis && heading != "EXAMPLES":
			if len(text)+len(plain) > 0 {
				flush()
			}
			indent = len(m[1])
			list = append(list, [2]string{m[2], m[3]})
		default:
			if len(text)+len(list) > 0 {
				flush()
			}
			plain = append(plain, strings.TrimPrefix(line, "  "))
		}
	}
	flush()
	return p
}

// addBlock appends a paragraph, a list or literal lines below a heading.
func (p *page) addBlock(heading string, text []string, list [][2]string, plain []string) {
	if len(text) > 0 {
		p.set(heading, ".PP\n"+escapeLines(text))
	}
	for _, e := range list {
		p.set(heading, entry(e[0], e[1]))
		if heading == commands {
			p.commands = append(p.commands, command{e[0], lowerFirst(e[1])})
		}
	}
	if len(plain) > 0 {
		p.set(heading, literal(plain))
	}
}

func indentation(line string) int { return len(line) - len(strings.TrimLeft(line, " ")) }

func escapeLines(lines []string) string {
	out := ""
	for _, l := range lines {
		out += escape(l) + "\n"
	}
	return out
}

// lowerFirst writes a description as the line NAME of a page has it.
func lowerFirst(s string) string { return strings.ToLower(s[:1]) + s[1:] }
