package diagnosis

import (
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// RefusalText returns the sentence of StatusReply.refusals for two servers. It is the same in either order.
func RefusalText(a, b, why string) string {
	return "lock servers " + min(a, b) + " and " + max(a, b) + " refuse each other: " + why
}

// refusal says why two servers do not talk.
type refusal struct {
	text string
	// one and other are in order.
	one, other, why string
}

func refusalsOf(s *gulmv1.StatusReply) (all []refusal) {
	for peer, why := range s.GetRefusalReasons() {
		own := s.GetServer()
		all = append(all, refusal{RefusalText(own, peer, why), min(own, peer), max(own, peer), why})
	}
	return all
}

// Refusals returns why servers refuse each other, as all of them report it. They report it for some
// seconds longer, so it does not count once both take part.
func (c *Cluster) Refusals() (texts []string) {
	for _, r := range c.refusals() {
		texts = append(texts, r.text)
	}
	return texts
}

func (c *Cluster) refusals() (all []refusal) {
	if c.Serving != nil && len(c.Missing()) == 0 {
		return nil
	}
	for _, a := range c.Answers {
		all = append(all, refusalsOf(a.Status)...)
	}
	slices.SortFunc(all, func(a, b refusal) int { return strings.Compare(a.text, b.text) })
	return slices.DeleteFunc(slices.Compact(all), c.isOver)
}

// isOver reports whether both servers of a refusal take part.
func (c *Cluster) isOver(r refusal) bool {
	takesPart := func(name string) bool {
		return slices.ContainsFunc(c.Answers, func(a Answer) bool { return a.Name == name && c.takesPart(&a) })
	}
	return c.Serving != nil && takesPart(r.one) && takesPart(r.other)
}
