package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"lock_gulmd/proto/identity"
)

// Level is how urgent a problem is. Problems are listed from the highest level down.
type Level uint8

const (
	// Well: there is no problem.
	Well Level = iota
	// Handled: the servers or nodes solve it; it needs patience only.
	Handled
	// Warning: everything works, but the next failure will be worse than it must be.
	Warning
	// Stopped: locks are not granted until an operator has done something.
	Stopped
)

// levelWords are the levels in JSON.
var levelWords = [...]string{"well", "handled", "warning", "stopped"}

// Word returns the name of a level in JSON and in metrics.
func (l Level) Word() string { return levelWords[l] }

// MarshalText returns the word for a level.
func (l Level) MarshalText() ([]byte, error) { return []byte(levelWords[l]), nil }

// UnmarshalText reads the word for a level.
func (l *Level) UnmarshalText(text []byte) error {
	i := slices.Index(levelWords[:], string(text))
	if i < 0 {
		return fmt.Errorf("unknown level %q", text)
	}
	*l = Level(i)
	return nil
}

// Service is how the cluster as a whole serves, apart from single nodes.
type Service uint8

// The service from best to worst.
const (
	Redundant    Service = iota // with all lock servers
	NotRedundant                // a lock server is missing, or contradicts the others
	NotServing                  // no lock is granted
)

// Problem is something that is wrong, or that all is well.
type Problem struct {
	Level Level `json:"level"`
	// Kind is empty if all is well, and in the entry that counts the problems which are not listed.
	Kind Kind `json:"kind"`
	// Service is what the problem leaves of the service.
	Service Service `json:"-"`
	// Title is one sentence: what is wrong, and what to do.
	Title string `json:"title"`
	// What and Remedy are its two halves; a problem that passes by itself, or with the remedy of another, may have no Remedy.
	What   string `json:"-"`
	Remedy string `json:"-"`
	// Effect says in sentences what follows from it; may be empty.
	Effect string `json:"effect"`
	// Node is the one that has the problem, empty for lock servers and the cluster.
	Node string `json:"node"`
	// SinceMs is when it began, in milliseconds since 1970; 0 if that is not known.
	SinceMs int64 `json:"since_ms"`
	// Steps are what to do, or ways to choose from.
	Steps []Step `json:"steps"`
}

// Step is one thing to do.
type Step struct {
	Text string `json:"text"`
	// Command is for a shell; may be empty.
	Command string `json:"command"`
	// Reports are what devices said, by name.
	Reports []Report `json:"reports"`
}

// Report is what one device said last.
type Report struct {
	Name string `json:"name"`
	Text string `json:"text"`
}

const (
	// maxProblems is how many are listed, and maxNames how many names a sentence has.
	maxProblems = 20
	maxNames    = 5
)

// All returns every problem at a time, the worst first; none if all is well. Their titles are not set.
func (c *Cluster) All(now time.Time) []Problem {
	var found []finding
	if c.Serving == nil {
		found = append(found, c.noMaster())
	}
	found = append(found, c.pause()...)
	found = slices.Concat(found, c.movedMachines(), c.missingServers())
	for _, n := range c.Best.GetNodes() {
		found = append(found, c.failedNode(n, now)...)
	}
	if len(c.Contradictions) > 0 {
		found = append(found, finding{kind: KindContradiction, details: c.Contradictions})
	}
	found = slices.Concat(found, c.storage(now), c.journals(now), c.silentNodes(now), c.unknownServers(), c.revocations(), c.warnings(now))
	found = c.addWaits(found, now)
	found = slices.Concat(found, c.failedConnections(now), c.absentNodes(found), c.allDrained())
	c.chooseRemedies(found)

	var all []Problem
	for _, f := range found {
		p := f.problem(c.ruleOf(&f))
		if c.Serving == nil && c.UnreachedMaster() == "" && p.Node != "" {
			p.Level, p.Remedy, p.Steps = Handled, "", nil
			p.Effect = "This is the last known state, and continues when locks are granted again."
		}
		all = append(all, p)
	}
	slices.SortStableFunc(all, func(a, b Problem) int { return cmp.Compare(b.urgency(), a.urgency()) })
	return all
}

// urgency orders problems by level. Within a level, what stops the whole cluster comes first, and what has no remedy last.
func (p *Problem) urgency() int {
	switch {
	case p.Service == NotServing:
		return 3*int(p.Level) + 2
	case p.Remedy != "":
		return 3*int(p.Level) + 1
	}
	return 3 * int(p.Level)
}

// Problems returns the problems at a time, the worst first; at least one, which says so if all is well.
func (c *Cluster) Problems(now time.Time) []Problem { return c.ProblemsUpTo(now, maxProblems) }

// ProblemsUpTo is Problems for a list of another length. One further entry counts those beyond the limit.
func (c *Cluster) ProblemsUpTo(now time.Time, limit int) []Problem {
	all := c.All(now)
	shortenAbsent(all)
	if len(all) == 0 {
		all = append(all, c.well())
	}
	if len(all) > limit {
		rest := all[limit:]
		worst := slices.MaxFunc(rest, func(a, b Problem) int { return cmp.Compare(a.Service, b.Service) })
		all = append(all[:limit], Problem{
			Level: rest[0].Level, Service: worst.Service, What: Count(len(rest), "more problem", "more problems"), Remedy: "solve these first",
		})
	}
	for i := range all {
		p := &all[i]
		p.Title = strings.TrimSuffix(p.What+": "+p.Remedy, ": ") + "."
		p.Steps = append([]Step{}, p.Steps...) // an empty list in JSON
		for k := range p.Steps {
			p.Steps[k].Reports = append([]Report{}, p.Steps[k].Reports...)
		}
	}
	return all
}

// well says that nothing is wrong, and what could fail without harm.
func (c *Cluster) well() Problem {
	nodes := c.census()
	spare := "Locks are granted. " + nodes.summary()
	switch n := c.Spare(); {
	case len(c.Answers) == 1:
		spare += "A single lock server has no redundancy."
	case n == 1:
		spare += "Quorum survives 1 server failure."
	default:
		spare += fmt.Sprintf("Quorum survives %d server failures.", n)
	}
	if lease := time.Duration(c.Serving.GetClusterLeaseMs()) * time.Millisecond; lease > 0 {
		spare += fmt.Sprintf(" The cluster has leases only, of up to %v: no machine is fenced.", lease)
	}
	p := Problem{Level: Well, What: "All is well", Effect: spare}
	if untested := len(c.untestedNodes()); untested > 0 {
		p.What = "The cluster works, but new connections from " + Count(untested, "node", "nodes") + " are not tested"
	}
	if len(c.Best.GetFailedJobs()) > 0 {
		p.What = "The cluster works, but jobs have failed"
	}
	if len(c.Best.GetKilledJobNodes()) > 0 {
		p.What = "The cluster works, but jobs were interrupted"
	}
	if absent := nodes.absent(); absent > 0 {
		p.What = "The cluster works, but " + Count(absent, "node is", "nodes are") + " absent"
	}
	return p
}

// warnings are about what works now and will fail later.
func (c *Cluster) warnings(now time.Time) (all []finding) {
	for _, n := range c.Best.GetNodes() {
		for _, s := range n.GetSessions() {
			for _, t := range s.GetTroubles() {
				all = append(all, finding{
					kind: KindProbe, node: n.GetName(), sinceMs: t.GetSinceMs(), values: []string{"{probe}", t.GetProbe()}, details: []string{t.GetError()},
				})
			}
		}
	}
	if nodes := c.Best.GetFaultyFences(); len(nodes) > 0 {
		all = append(all, finding{kind: KindFenceDevice, values: []string{"{nodes}", list(nodes, "and")}})
	}
	if ends := c.EndingCertificates(now); len(ends) > 0 {
		var names []string
		for _, e := range ends {
			names = append(names, e.ID+" on "+time.UnixMilli(e.EndsMs).UTC().Format(time.DateOnly))
		}
		f := finding{kind: KindCertificate, details: []string{"Expiring: " + list(names, "and")}}
		if slices.ContainsFunc(ends, func(e CertificateEnd) bool { return e.ID == CAName }) {
			f.details, f.steps = append(f.details, "No certificate can outlast the CA"), renewCA
		}
		all = append(all, f)
	}
	return all
}

// CAName is the CertificateEnd.ID of the CA.
const CAName = "ca"

// CertificateEnd is when a certificate ends.
type CertificateEnd struct {
	ID     string // as in certificates
	EndsMs int64  // unix milliseconds
}

// EndingCertificates returns the certificates that end soon or have ended, the first one first.
func (c *Cluster) EndingCertificates(now time.Time) []CertificateEnd {
	all := slices.Clone(c.Own)
	for _, a := range c.Answers {
		all = append(all, CertificateEnd{identity.Server.String() + "/" + a.Name, a.Status.GetCertificateEndsMs()})
	}
	for _, n := range c.Best.GetNodes() {
		if presenceOf(n) != visitor {
			all = append(all, CertificateEnd{identity.Node.String() + "/" + n.GetName(), n.GetCertificateEndsMs()})
		}
	}

	soon := now.Add(identity.WarnBefore).UnixMilli()
	all = slices.DeleteFunc(all, func(e CertificateEnd) bool { return e.EndsMs == 0 || e.EndsMs >= soon })
	slices.SortStableFunc(all, func(a, b CertificateEnd) int { return cmp.Compare(a.EndsMs/1000, b.EndsMs/1000) })
	return all
}

// list joins names, as in "lk1, lk2 or lk3". Of many it has the first ones and their number.
func list(names []string, last string) string {
	if len(names) > maxNames+1 {
		return fmt.Sprintf("%s and %d others", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " " + last + " " + names[len(names)-1]
}

// some says which of the servers are needed.
func some(names []string, needed int) string {
	switch needed {
	case len(names):
		return list(names, "and")
	case 1:
		return list(names, "or")
	}
	return fmt.Sprintf("%d of %s", needed, list(names, "and"))
}

func servers(names []string) string {
	if len(names) == 1 {
		return "Lock server " + names[0] + " is"
	}
	return "Lock servers " + list(names, "and") + " are"
}

func itOrThem(names []string) string {
	if len(names) == 1 {
		return "it"
	}
	return "them"
}

// Count returns "1 lock", "2 locks".
func Count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

func sentences(texts []string) string {
	var out []string
	for _, text := range texts {
		out = append(out, sentence(text))
	}
	return strings.Join(out, " ")
}

// sentence gives a text a capital letter and a full stop.
func sentence(text string) string {
	if text == "" {
		return ""
	}
	first, size := utf8.DecodeRuneInString(text)
	return string(unicode.ToUpper(first)) + strings.TrimRight(text[size:], ".") + "."
}
