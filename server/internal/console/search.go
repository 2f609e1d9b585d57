package console

import (
	"bytes"
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// maxCollected bounds what one walk over the lock table collects. Jobs, nodes and exact names are found without it.
const maxCollected = 2000

// Found is the result of a search.
type Found struct {
	Hits []Hit `json:"hits"`
	// Partial: further locks may match.
	Partial bool `json:"partial"`
}

// Hit is a lock, a job, or a node, which has no Lockspace.
type Hit struct {
	Name
	Note string `json:"note"`

	rank rank
}

// rank says how well a hit matches, the best first.
type rank int

const (
	exact rank = iota
	otherCase
	prefix
	part
	byProcess
	byLockspace
	noMatch
)

// query is the text of a search.
type query struct{ text, lower string }

func (q query) rank(name string) rank {
	switch lower := strings.ToLower(name); {
	case name == q.text:
		return exact
	case lower == q.lower:
		return otherCase
	case strings.HasPrefix(lower, q.lower):
		return prefix
	case strings.Contains(lower, q.lower):
		return part
	}
	return noMatch
}

// find returns the nodes, jobs and locks whose names contain a text in any case, the jobs and nodes with such a process or
// announced value, and the locks in the lockspace of that name.
func (c *Config) find(ctx context.Context, p *Picture, wanted string) *Found {
	if raw, err := strconv.Unquote(wanted); err == nil && newName("", raw).Lock == wanted { // as the page shows it
		wanted = raw
	}
	q := query{wanted, strings.ToLower(wanted)}
	lower := []byte(q.lower)
	hits, partial := c.collect(ctx, func(lockspace string, name []byte, _ []uint64) (string, bool) {
		return "", bytes.Contains(bytes.ToLower(name), lower) || strings.EqualFold(lockspace, wanted)
	})
	resources, files := c.Named("", []byte(wanted), p.NowMs) // the walk may have ended before it came to them
	for _, r := range resources {
		hits = append(hits, Hit{Name: jobName(r.GetLockspace(), r.GetName())})
	}
	for _, f := range files {
		hits = append(hits, Hit{Name: nameOf(nil, f)})
	}
	for _, r := range p.Jobs.LastRuns {
		hits = append(hits, Hit{Name: r.Name})
	}
	for _, e := range p.Jobs.Killed {
		hits = append(hits, Hit{Name: e.Name})
	}
	for _, r := range p.Jobs.folded.Resources {
		hits = append(hits, Hit{Name: nameOf(r, nil)})
	}
	for _, n := range p.scene.best.GetNodes() {
		hits = append(hits, Hit{Name: nodeName(n)})
	}
	for i := range hits {
		hits[i].rank = q.rank(hits[i].raw)
		if strings.EqualFold(hits[i].Lockspace, wanted) {
			hits[i].rank = min(hits[i].rank, byLockspace)
		}
	}
	hits = slices.DeleteFunc(hits, func(h Hit) bool { return h.rank == noMatch })
	return &Found{Hits: sorted(append(hits, q.processes(p)...)), Partial: partial}
}

// processes returns the jobs whose process or announced value matches, and the nodes of other such processes.
func (q query) processes(p *Picture) (hits []Hit) {
	jobOf := map[uint64]*gulmv1.Resource{}
	for _, r := range p.Jobs.folded.Resources {
		for _, l := range r.GetLocks() {
			jobOf[l.GetSession()] = r
			if value := l.GetAnnounced(); q.rank(value) != noMatch {
				verb := "announces "
				if l.GetQueue() != gulmv1.Queue_QUEUE_GRANTED {
					verb = "will announce "
				}
				hits = append(hits, Hit{Name: nameOf(r, nil), Note: verb + value, rank: byProcess})
			}
		}
	}
	for _, n := range p.scene.best.GetNodes() {
		for _, x := range n.GetSessions() {
			if q.rank(process(x)) == noMatch {
				continue
			}
			hit := Hit{Name: nodeName(n), Note: process(x), rank: byProcess}
			if r := jobOf[x.GetSession()]; r != nil {
				hit.Name, hit.Note = nameOf(r, nil), hit.Note+" on "+n.GetName()
			}
			hits = append(hits, hit)
		}
	}
	return hits
}

// collect walks over the lock table, and returns the resources and files that match. It ends early with ctx or at maxCollected, and says so.
func (c *Config) collect(ctx context.Context, match func(lockspace string, name []byte, sessions []uint64) (note string, ok bool)) (hits []Hit, partial bool) {
	c.Walk(func(lockspace string, name []byte, sessions []uint64) bool {
		if partial = len(hits) == maxCollected || ctx.Err() != nil; partial {
			return false
		}
		if note, ok := match(lockspace, name, sessions); ok {
			hits = append(hits, Hit{Name: jobName(lockspace, name), Note: note})
		}
		return true
	})
	return hits, partial
}

// sorted returns the best hit for each name, the best first.
func sorted(hits []Hit) []Hit {
	slices.SortStableFunc(hits, func(a, b Hit) int { return cmp.Or(cmp.Compare(a.rank, b.rank), a.compare(b.Name)) })
	out, seen := []Hit{}, map[Name]bool{}
	for _, h := range hits {
		if !seen[h.Name] {
			out, seen[h.Name] = append(out, h), true
		}
	}
	return out
}

// jobName returns the name of a resource, or that of the job whose slot it is.
func jobName(lockspace string, resource []byte) Name {
	job, _ := names.SlotOf(string(resource))
	return newName(lockspace, job)
}

func nodeName(n *gulmv1.Node) Name {
	return Name{Lock: n.GetName(), Panel: nodePanelPrefix + url.PathEscape(n.GetName()), raw: n.GetName()}
}
