package fence

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// maxGistLines is how many lines of an agent's output an alarm shows.
const maxGistLines = 3

var (
	// noise matches indented lines, which are the body of a usage text or of a traceback, and hints that follow any error.
	noise = regexp.MustCompile(`^\s|Please use '-h' for usage|Parse error: Ignoring unknown option|DeprecationWarning: `)
	// usage matches the first line of a usage text.
	usage = regexp.MustCompile(`(?i)^usage\b`)
	// complaint matches an error message that follows a usage text.
	complaint = regexp.MustCompile(`(?i)\b(error|failed|fatal)\b.*:|:.*\b(error|failed|fatal)\b`)
)

// gist collects the last lines of an output that may say why the agent has failed.
type gist struct {
	lines   []string
	inUsage bool
}

func (g *gist) add(line string) {
	g.inUsage = g.inUsage || usage.MatchString(line)
	if noise.MatchString(line) || g.inUsage && (strings.HasPrefix(line, "-") || !complaint.MatchString(line)) {
		return
	}
	if len(g.lines) == maxGistLines {
		g.lines = slices.Delete(g.lines, 0, 1)
	}
	g.lines = append(g.lines, line)
}

// why says in one line how a run has failed, with the agent's own reason.
func (a Attempt) why() string {
	var g gist
	for line := range strings.SplitSeq(a.Tail, "\n") {
		g.add(line)
	}
	text := fmt.Sprintf("%s: %s", a.Outcome, a.Reason)
	switch {
	case a.Tail == "":
		return text
	case len(g.lines) == 0:
		first, _, _ := strings.Cut(a.Tail, "\n")
		return text + ": " + strings.TrimSpace(first)
	}
	return text + ": " + strings.Join(g.lines, "; ")
}
