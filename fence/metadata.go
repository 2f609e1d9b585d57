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

	// name is what the agent calls itself.
	name string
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
	// Deprecated: the agent has a newer name for it.
	Deprecated bool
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
		Name    string   `xml:"name,attr"`
		Actions []struct {
			Name      string `xml:"name,attr"`
			OnTarget  string `xml:"on_target,attr"`
			Automatic string `xml:"automatic,attr"`
		} `xml:"actions>action"`
		Params []struct {
			Name       string `xml:"name,attr"`
			Required   string `xml:"required,attr"`
			Deprecated string `xml:"deprecated,attr"`
			Getopt     struct {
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

	m := Metadata{name: agent.Name}
	for _, a := range agent.Actions {
		m.Actions = append(m.Actions, a.Name)
		m.Unfences = m.Unfences || a.Name == actionOn && (a.OnTarget == "1" || a.Automatic == "1")
	}
	for _, p := range agent.Params {
		param := MetadataParam{Name: p.Name, Type: p.Content.Type, Required: p.Required == "1" && p.Content.Default == nil}
		param.Deprecated = p.Deprecated == "1"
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
			if name := filepath.Base(file); r.Installed(name) == nil { // not Pacemaker's fence_watchdog
				names = append(names, name)
			}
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
	m, a := rd.readMetadata(ctx, "", Step{Agent: agent, Timeout: rd.describeLimit(Step{})})
	if len(m.Actions) == 0 {
		last := a.Tail[strings.LastIndexByte(a.Tail, '\n')+1:]
		return m, fmt.Errorf("%w: %s", ErrNoMetadata, cmp.Or(last, a.Reason, "no answer"))
	}
	return m, nil
}

// description is the result of asking an agent for its metadata.
type description struct {
	Attempt
	// limit is the timeout of that run.
	limit time.Duration
}

// describeLimit returns how long the agent of a step may take for metadata on which no proof depends.
func (rd *round) describeLimit(s Step) time.Duration {
	return min(describeLimit, rd.runner.timeout(), cmp.Or(s.Timeout, describeLimit))
}

// describe returns the metadata of the step's agent, and how the run for it has ended. An agent that has
// printed none is asked again in the same round only if it may now take longer than it was allowed to.
func (rd *round) describe(ctx context.Context, method string, s Step) (Metadata, Attempt) {
	if m, ok := rd.runner.recall(s.Agent); ok {
		return m, Attempt{Outcome: OutcomeOK}
	}
	limit := cmp.Or(s.Timeout, rd.runner.timeout())
	if d, ok := rd.silent[s.Agent]; ok && (d.Outcome != OutcomeTimedOut || limit <= d.limit) {
		d.Method, d.Device = method, s.Device
		return Metadata{}, d.Attempt
	}

	text := &capped{limit: maxMetadata}
	lines, _ := s.input(rd.plan.Node, actionMetadata) // it has no parameters that could be wrong
	j := job{method: method, step: s, action: actionMetadata, input: lines, stdout: text}
	a, _ := rd.runner.runJob(ctx, rd.plan.Node, j)
	a.Late = false
	if m := parseMetadata(text.Bytes()); a.Outcome.OK() && len(m.Actions) > 0 {
		rd.runner.remember(s.Agent, m)
		return m, a
	}
	if a.Tail == "" && a.Outcome == OutcomeFailed { // old agents complain on standard output
		out := newSink(rd.runner.redactor(j), 0, func(string) {})
		_, _ = out.Write(text.Bytes())
		a.Tail, _ = out.close()
	}
	if rd.silent == nil {
		rd.silent = map[string]description{}
	}
	if a.Outcome != OutcomeCancelled {
		rd.silent[s.Agent] = description{a, limit}
	}
	return Metadata{}, a
}

// readMetadata is describe, but an agent that has exited by itself without metadata counts as a success.
func (rd *round) readMetadata(ctx context.Context, method string, s Step) (Metadata, Attempt) {
	m, a := rd.describe(ctx, method, s)
	if a.Outcome == OutcomeFailed {
		a = Attempt{Outcome: OutcomeOK, Tail: a.Tail}
	}
	return m, a
}

// inputMetadata returns the metadata that decides the input and the timeout of a step, if there is any.
func (rd *round) inputMetadata(ctx context.Context, method string, s Step) Metadata {
	if s.Command || s.needsWatchdog() { // the one has no input, the other is our own
		return Metadata{}
	}
	s.Timeout = rd.describeLimit(s)
	m, _ := rd.describe(ctx, method, s)
	return m
}
