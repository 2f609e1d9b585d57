package console

import (
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// nodePanelPrefix begins the panel of a node, and its name follows as in the path of a URL.
const nodePanelPrefix = "node/"

// How many items of a list an answer has.
const (
	longList  = 50
	shortList = 10
)

// Answer is all that one reader's page shows. Its lists are cut.
type Answer struct {
	Picture
	// Cuts has the lists that are not whole, by name.
	Cuts  map[string]Cut `json:"cuts"`
	Found *Found         `json:"found"`
	Lock  *LockPanel     `json:"lock"`
	Node  *NodePanel     `json:"node"`

	request url.Values
}

// Cut says which part of a list an answer has: at most Size items, from the one with the index From.
type Cut struct {
	From  int `json:"from"`
	Size  int `json:"size"`
	Total int `json:"total"`
}

// answer returns what a request asks for. Its parameter q is the text of a search, panel is a Name.Panel, and from.LIST is the
// first item of a list. What is not understood is ignored.
func (c *Config) answer(ctx context.Context, p *Picture, request url.Values) *Answer {
	a := &Answer{Picture: *p, Cuts: map[string]Cut{}, request: request}
	others := p.Problems[1:] // the headline is never left out
	cut(a, "problems", &others, shortList)
	a.Problems = slices.Concat(p.Problems[:1], others)
	cut(a, "nodes", &a.Nodes, longList)
	cut(a, "jobs", &a.Jobs.Locks, longList)
	cut(a, "last_runs", &a.Jobs.LastRuns, shortList)
	cut(a, "killed", &a.Jobs.Killed, shortList)
	cut(a, "incidents", &a.Incidents, shortList)
	cut(a, "causes", &a.Waits.Causes, shortList)
	a.Waits.Causes = slices.Clone(a.Waits.Causes) // all readers share the picture
	for i := range a.Waits.Causes {
		cut(a, "cause "+a.Waits.Causes[i].ID, &a.Waits.Causes[i].Places, shortList)
	}

	if wanted := request.Get("q"); wanted != "" {
		a.Found = c.find(ctx, p, wanted)
		cut(a, "found", &a.Found.Hits, shortList)
	}
	panel := request.Get("panel")
	if name, ok := parseName(panel); ok {
		a.Lock = c.lockPanel(p, name)
		cut(a, "panel.held", &a.Lock.Held, longList)
		cut(a, "panel.queue", &a.Lock.Queue, longList)
		cut(a, "panel.history", &a.Lock.History, shortList)
	}
	if escaped, ok := strings.CutPrefix(panel, nodePanelPrefix); ok {
		name, _ := url.PathUnescape(escaped) // no node has the empty name
		a.Node = c.nodePanel(ctx, p, name)
	}
	if a.Node != nil {
		cut(a, "panel.jobs", &a.Node.Jobs, longList)
		cut(a, "panel.programs", &a.Node.Programs, longList)
		cut(a, "panel.others", &a.Node.Others, longList)
	}
	return a
}

// cut leaves of a list the part that the reader has asked for. If the list has become shorter, that is its last part.
func cut[T any](a *Answer, name string, list *[]T, size int) {
	total := len(*list)
	if total <= size {
		return
	}
	from, _ := strconv.Atoi(a.request.Get("from." + name)) // 0 without a number
	from = min(max(from, 0), total-1) / size * size
	a.Cuts[name], *list = Cut{From: from, Size: size, Total: total}, (*list)[from:min(from+size, total)]
}
