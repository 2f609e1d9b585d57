package fence

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// maxMetadata bounds the metadata that is read from an agent, in bytes; the
// longest of the well-known agents is about a tenth of it.
const maxMetadata = 512 << 10

// describeLimit bounds how long an agent may take to print its metadata if nothing
// depends on it.
const describeLimit = 10 * time.Second

// Errors of Describe.
var (
	// ErrNotInstalled means that the agent's program is not there, or cannot be run.
	ErrNotInstalled = errors.New("not installed")
	// ErrNoMetadata means that the agent says nothing about itself.
	ErrNoMetadata = errors.New("no metadata")
)

// Metadata is what an agent says about itself. The zero value stands for an agent that
// says nothing.
type Metadata struct {
	// Actions are the names of the actions that it takes.
	Actions []string
	// Params are the parameters that it takes, under their old and new names.
	Params []MetadataParam
	// Unfences: its action on is to be run on the node itself, or whenever the node starts, as for storage.
	Unfences bool
}

// MetadataParam is one parameter of an agent.
type MetadataParam struct {
	// Name is the key on standard input.
	Name string
	// Option is the switch on the command line. Parameters with the same one are two
	// names of one thing.
	Option string
	// Required: the agent refuses to run without it, and has no default.
	Required bool
	// Type is boolean, integer, second, select or string.
	Type string
	// Default is the value without the parameter, empty if there is none.
	Default string
	// Values are the only ones that it takes; empty for any.
	Values []string
}

// has reports whether the agent takes an action.
func (m Metadata) has(action string) bool { return slices.Contains(m.Actions, action) }

// longOption finds the switch in the text of a getopt element, such as "-n, --plug=[id]".
var longOption = regexp.MustCompile(`--([A-Za-z0-9_.-]+)`)

// parseMetadata reads the text that an agent prints for the action metadata. It returns
// the zero value if that is not the metadata of an agent.
func parseMetadata(text []byte) Metadata {
	var agent struct {
		XMLName xml.Name `xml:"resource-agent"`
		Actions []struct {
			Name      string `xml:"name,attr"`
			OnTarget  string `xml:"on_target,attr"`
			Automatic string `xml:"automatic,attr"`
		} `xml:"actions>action"`
		Params []struct {
			Name     string `xml:"name,attr"`
			Required string `xml:"required,attr"`
			Getopt   struct {
				Mixed string `xml:"mixed,attr"`
			} `xml:"getopt"`
			Content struct {
				Type    string  `xml:"type,attr"`
				Default *string `xml:"default,attr"`
				Options []struct {
					Value string `xml:"value,attr"`
				} `xml:"option"`
			} `xml:"content"`
		} `xml:"parameters>parameter"`
	}
	if err := xml.Unmarshal(text, &agent); err != nil {
		return Metadata{}
	}

	var m Metadata
	for _, a := range agent.Actions {
		m.Actions = append(m.Actions, a.Name)
		m.Unfences = m.Unfences || a.Name == actionOn && (a.OnTarget == "1" || a.Automatic == "1")
	}
	for _, p := range agent.Params {
		param := MetadataParam{Name: p.Name, Type: p.Content.Type, Required: p.Required == "1" && p.Content.Default == nil}
		if p.Content.Default != nil {
			param.Default = *p.Content.Default
		}
		if found := longOption.FindStringSubmatch(p.Getopt.Mixed); found != nil {
			param.Option = found[1]
		}
		for _, o := range p.Content.Options {
			param.Values = append(param.Values, o.Value)
		}
		m.Params = append(m.Params, param)
	}
	return m
}

// program is a version of an agent's program.
type program struct {
	path string
	size int64
	time time.Time
}

// programOf returns the present version of an agent's program; ok is false if it is not
// installed.
func (r *Runner) programOf(agent string) (p program, ok bool) {
	path, err := lookPath(r.path(), agent)
	if err != nil {
		return p, false
	}
	info, err := os.Stat(path)
	if err != nil {
		return p, false
	}
	return program{path: path, size: info.Size(), time: info.ModTime()}, true
}

// recall returns the metadata that this version of an agent printed before.
func (r *Runner) recall(agent string) (m Metadata, ok bool) {
	p, installed := r.programOf(agent)
	if !installed {
		return m, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	m, ok = r.metadata[p]
	return m, ok
}

// remember keeps the metadata of the present version of an agent.
func (r *Runner) remember(agent string, m Metadata) {
	p, installed := r.programOf(agent)
	if !installed {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.metadata == nil {
		r.metadata = map[program]Metadata{}
	}
	r.metadata[p] = m
}

// Installed returns nil if the program of an agent is there and can be run, else an error
// that wraps ErrNotInstalled.
func (r *Runner) Installed(agent string) error {
	if _, err := lookPath(r.path(), agent); err != nil {
		return fmt.Errorf("%w: %w", ErrNotInstalled, err)
	}
	return nil
}

// Agents returns the names of the fence agents that are installed, in no order.
func (r *Runner) Agents() []string {
	var names []string
	for _, dir := range filepath.SplitList(r.path()) {
		found, _ := filepath.Glob(filepath.Join(dir, "fence_*"))
		for _, file := range found {
			names = append(names, filepath.Base(file))
		}
	}
	return names
}

// Describe returns what an agent says about itself. The error wraps ErrNotInstalled or
// ErrNoMetadata.
func (r *Runner) Describe(ctx context.Context, agent string) (Metadata, error) {
	if err := r.Installed(agent); err != nil {
		return Metadata{}, err
	}
	rd := &round{runner: r, report: &Report{}}
	m, a := rd.readMetadata(ctx, "", Step{Agent: agent, Timeout: min(describeLimit, r.timeout())})
	if len(m.Actions) == 0 {
		last := a.Tail[strings.LastIndexByte(a.Tail, '\n')+1:]
		return m, fmt.Errorf("%w: %s", ErrNoMetadata, cmp.Or(last, a.Reason, "no answer"))
	}
	return m, nil
}
