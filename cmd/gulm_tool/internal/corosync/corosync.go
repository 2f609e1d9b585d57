// Package corosync reads the cluster name and the machines from a corosync.conf.
package corosync

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Config is what a corosync.conf says about the machines.
type Config struct {
	// Name is totem.cluster_name, IPVersion totem.ip_version; empty if they are not set.
	Name, IPVersion string
	Nodes           []Node
}

// Node is one entry of the node list.
type Node struct {
	// Line is where it begins.
	Line int
	// Name is empty, and ID is 0, if the entry has none.
	Name string
	ID   uint32
	// Links are its addresses or host names, by the number of the link; empty where one is not set.
	Links [8]string
}

var (
	lineEnd = regexp.MustCompile(`\r\n?|\n`)
	comment = regexp.MustCompile(`(^|\s)#.*`)
	linkKey = regexp.MustCompile(`^ring([0-7])_addr$`)
	opening = regexp.MustCompile(`^([\w.-]+)\s*\{$`)
	setting = regexp.MustCompile(`^([\w.-]+)\s*:\s*(.*)$`)
)

// parser is a position in the file.
type parser struct {
	Config
	path []string // the open sections
	line int
	seen map[string]bool // the keys of the last node
}

// Parse reads a file. Errors name the line, and do not quote it: the file may have a key.
func Parse(data []byte) (*Config, error) {
	text := strings.TrimPrefix(string(data), "\ufeff")
	if strings.Contains(text, "\x00") {
		return nil, errors.New("it is binary or UTF-16: save it as UTF-8")
	}
	p := &parser{}
	for _, line := range lineEnd.Split(text, -1) {
		p.line++
		if err := p.read(strings.TrimSpace(comment.ReplaceAllString(line, ""))); err != nil {
			return nil, fmt.Errorf("line %d: %w", p.line, err)
		}
	}
	switch {
	case len(p.path) > 0:
		return nil, fmt.Errorf("the section %s is not closed", p.path[len(p.path)-1])
	case len(p.Nodes) == 0:
		return nil, errors.New("it has no nodelist with nodes: name the machines on the command line")
	}
	return &p.Config, nil
}

func (p *parser) read(line string) error {
	const deepest = 16
	if m := opening.FindStringSubmatch(line); m != nil && len(p.path) < deepest {
		p.path = append(p.path, m[1])
		if p.in("nodelist.node") {
			p.Nodes, p.seen = append(p.Nodes, Node{Line: p.line}), map[string]bool{}
		} else if m[1] == "node" {
			return errors.New("this node is not directly in nodelist: is a } missing?")
		}
		return nil
	}
	if m := setting.FindStringSubmatch(line); m != nil {
		return p.set(m[1], strings.Trim(m[2], `"'`))
	}
	switch {
	case line == "}" && len(p.path) > 0:
		p.path = p.path[:len(p.path)-1]
	case line != "":
		return errors.New(`want "section {", "key: value" or the "}" of an open section, each on a line of its own`)
	}
	return nil
}

func (p *parser) in(section string) bool { return strings.Join(p.path, ".") == section }

func (p *parser) set(key, value string) error {
	switch {
	case p.in("totem") && key == "cluster_name":
		p.Name = value
	case p.in("totem") && key == "ip_version":
		p.IPVersion = value
	case p.in("nodelist.node"):
		return p.setNode(&p.Nodes[len(p.Nodes)-1], key, value)
	}
	return nil
}

func (p *parser) setNode(n *Node, key, value string) error {
	if p.seen[key] {
		return fmt.Errorf("the node has %s twice", key)
	}
	p.seen[key] = true
	switch link := linkKey.FindStringSubmatch(key); {
	case link != nil:
		n.Links[link[1][0]-'0'] = value
	case key == "name":
		n.Name = value
	case key == "nodeid":
		id, err := strconv.ParseUint(value, 10, 32)
		if err != nil {
			return fmt.Errorf("nodeid %.20q is not a decimal number", value)
		}
		n.ID = uint32(id)
	}
	return nil
}
