package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Corosync is what a corosync.conf says about the machines.
type Corosync struct {
	// Name is totem.cluster_name, IPVersion totem.ip_version; empty if they are not set.
	Name, IPVersion string
	Nodes           []CorosyncNode
	// Token is the effective token timeout, as in runtime.config.totem.token.
	Token time.Duration
	// Consensus is the effective consensus timeout. corosync evicts a silent node after Token plus Consensus.
	Consensus time.Duration
}

// CorosyncNode is one entry of the node list.
type CorosyncNode struct {
	// Line is where it begins.
	Line int
	// Name is empty, and ID is 0, if the entry has none.
	Name string
	ID   uint32
	// Links are its addresses or host names, by the number of the link; empty where one is not set.
	Links [8]string
}

const (
	// defaultToken and defaultCoefficient are those of corosync.conf(5) in version 3.1, in milliseconds.
	defaultToken, defaultCoefficient = 3000, 650
	// maxNodes is far above what corosync supports. A Node is much larger than the shortest text for one.
	maxNodes = 10_000
	maxDepth = 16
)

// nodeKeys are the keys of a node that are read; first those of Links, in order.
var nodeKeys = [...]string{"ring0_addr", "ring1_addr", "ring2_addr", "ring3_addr", "ring4_addr", "ring5_addr", "ring6_addr", "ring7_addr", "name", "nodeid"}

// parser is a position in the file.
type parser struct {
	Corosync
	token, coefficient, consensus uint32 // milliseconds

	path []string // the open sections
	line int
	seen [len(nodeKeys)]bool // the keys of the last node
}

// parseCorosync reads the text of a file. Errors name the line, and do not quote it: the file may have a key.
func parseCorosync(data []byte) (*Corosync, error) {
	text := string(data)
	if strings.Contains(text, "\x00") {
		return nil, errors.New("it is not text: save it as UTF-8")
	}
	p := &parser{coefficient: defaultCoefficient}
	for line := range strings.Lines(strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")) {
		p.line++
		if err := p.read(strings.TrimSpace(withoutComment(line))); err != nil {
			return nil, fmt.Errorf("line %d: %w", p.line, err)
		}
	}
	switch {
	case len(p.path) > 0:
		return nil, fmt.Errorf("the section %.100s is not closed", p.path[len(p.path)-1])
	case len(p.Nodes) == 0:
		return nil, errors.New("it has no nodelist with nodes: name the machines on the command line")
	}
	ms := int64(cmp.Or(p.token, defaultToken)) + int64(max(len(p.Nodes)-2, 0))*int64(p.coefficient)
	p.Token = time.Duration(min(ms, math.MaxUint32)) * time.Millisecond
	p.Consensus = cmp.Or(time.Duration(p.consensus)*time.Millisecond, (p.Token * 6 / 5).Truncate(time.Millisecond))
	return &p.Corosync, nil
}

func withoutComment(line string) string {
	for i := range len(line) {
		if line[i] == '#' && (i == 0 || line[i-1] <= ' ') {
			return line[:i]
		}
	}
	return line
}

func (p *parser) read(line string) error {
	if line == "" {
		return nil
	}
	rest := strings.TrimLeftFunc(line, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("_.-", r) })
	name := line[:len(line)-len(rest)]
	switch rest = strings.TrimSpace(rest); {
	case name != "" && rest == "{" && len(p.path) < maxDepth:
		return p.open(name)
	case name != "" && strings.HasPrefix(rest, ":"):
		return p.set(name, strings.Trim(strings.TrimSpace(rest[1:]), `"'`))
	case line == "}" && len(p.path) > 0:
		p.path = p.path[:len(p.path)-1]
		return nil
	}
	return errors.New(`want "section {", "key: value" or the "}" of an open section, each on a line of its own`)
}

func (p *parser) open(section string) error {
	p.path = append(p.path, section)
	switch {
	case section != "node":
	case !p.in("nodelist", "node"):
		return errors.New("this node is not directly in nodelist: is a } missing?")
	case len(p.Nodes) == maxNodes:
		return fmt.Errorf("there are more than %d nodes", maxNodes)
	default:
		p.Nodes = append(p.Nodes, CorosyncNode{Line: p.line})
		clear(p.seen[:])
	}
	return nil
}

func (p *parser) in(sections ...string) bool { return slices.Equal(p.path, sections) }

func (p *parser) set(key, value string) (err error) {
	switch {
	case p.in("nodelist", "node"):
		err = p.setNode(&p.Nodes[len(p.Nodes)-1], key, value)
	case !p.in("totem"):
	case key == "cluster_name":
		p.Name = value
	case key == "ip_version":
		p.IPVersion = value
	case key == "token":
		p.token, err = corosyncNumber(key, value)
	case key == "consensus":
		p.consensus, err = corosyncNumber(key, value)
	case key == "token_coefficient":
		p.coefficient, err = corosyncNumber(key, value)
	}
	return err
}

func (p *parser) setNode(n *CorosyncNode, key, value string) (err error) {
	at := slices.Index(nodeKeys[:], key)
	switch {
	case at < 0:
		return nil
	case p.seen[at]:
		return fmt.Errorf("the node has %s twice", key)
	case key == "name":
		n.Name = value
	case key == "nodeid":
		n.ID, err = corosyncNumber(key, value)
	default:
		n.Links[at] = value
	}
	p.seen[at] = true
	return err
}

func corosyncNumber(key, value string) (uint32, error) {
	n, err := strconv.ParseUint(value, 10, 32)
	if err != nil {
		return 0, fmt.Errorf("%s %.20q is not a decimal number", key, value)
	}
	return uint32(n), nil
}
