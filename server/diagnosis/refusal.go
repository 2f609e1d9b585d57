package diagnosis

import (
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// The fixed parts of a sentence in StatusReply.refusals. Tools of other releases look for them too.
const (
	refusalPrefix    = "lock servers "
	refusalSeparator = " refuse each other: "
)

// RefusalText returns the sentence of StatusReply.refusals for two servers. It is the same in either order.
func RefusalText(a, b, why string) string {
	return refusalPrefix + min(a, b) + " and " + max(a, b) + refusalSeparator + why
}

// cutRefusal splits a RefusalText into "A and B" and the reason. It returns false for another text.
func cutRefusal(text string) (pair, why string, ok bool) {
	return strings.Cut(strings.TrimPrefix(text, refusalPrefix), refusalSeparator)
}

// refusal says why two servers do not talk.
type refusal struct {
	text string
	// one and other are in order. Like why, they are empty if the text of an older server has an unknown form.
	one, other, why string
}

// refusalsOf reads the sentences only of a server that sends no fields.
func refusalsOf(s *gulmv1.StatusReply) (all []refusal) {
	for peer, why := range s.GetRefusalReasons() {
		own := s.GetServer()
		all = append(all, refusal{RefusalText(own, peer, why), min(own, peer), max(own, peer), why})
	}
	if len(all) > 0 {
		return all
	}
	for _, text := range s.GetRefusals() {
		r := refusal{text: text}
		if pair, why, ok := cutRefusal(text); ok {
			r.one, r.other, _ = strings.Cut(pair, " and ")
			r.why = why
		}
		all = append(all, r)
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
