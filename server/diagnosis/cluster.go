package diagnosis

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Answer is the status that one lock server reported, or why it did not.
type Answer struct {
	// Name is the one that the server gave, or else the configured one.
	Name, Address string
	Status        *gulmv1.StatusReply // nil if there is an error
	Err           error
	// Through is the lock server through which it was reached, empty if directly.
	Through string
	// Brief: Status lacks the nodes and lockspaces.
	Brief bool
}

// Cluster has the answers of all lock servers. Use New.
type Cluster struct {
	Answers []Answer // in rank order
	// Best is the answer that knows most, nil if there is none. It is never a brief one.
	Best *gulmv1.StatusReply
	// Serving is the master's answer, nil if no server serves with quorum.
	Serving *gulmv1.StatusReply
	// Contradictions are those between the answers.
	Contradictions []string
	// Own are the certificates that only the caller knows: an operator's, and the CA under the ID CAName. The caller may set them.
	Own []CertificateEnd
}

// New judges the answers. contradictions are those that the caller has found itself.
func New(answers []Answer, contradictions ...string) *Cluster {
	c := &Cluster{Answers: slices.Clone(answers), Contradictions: contradictions}
	c.chooseBest()
	c.Contradictions = append(c.Contradictions, c.differentMasters()...)
	return c
}

// chooseBest sets Best to the answer of the master, or else of the server that has applied most of the log,
// and sorts the answers by rank.
func (c *Cluster) chooseBest() {
	weight := func(s *gulmv1.StatusReply) int {
		switch {
		case s.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER && s.GetQuorate():
			return 2
		case s.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER:
			return 1
		}
		return 0
	}
	compare := func(a, b *gulmv1.StatusReply) int {
		return cmp.Or(
			cmp.Compare(weight(a), weight(b)),
			cmp.Compare(a.GetTerm(), b.GetTerm()),
			cmp.Compare(a.GetAppliedIndex(), b.GetAppliedIndex()),
		)
	}
	for _, a := range c.Answers {
		if a.Status != nil && !a.Brief && (c.Best == nil || compare(a.Status, c.Best) > 0) {
			c.Best = a.Status
		}
	}
	if c.Best != nil && weight(c.Best) == 2 {
		c.Serving = c.Best
	}

	rank := func(a Answer) int {
		i := slices.IndexFunc(c.Best.GetServers(), func(s *gulmv1.ServerStatus) bool { return s.GetName() == a.Name })
		if i < 0 {
			return len(c.Best.GetServers())
		}
		return i
	}
	slices.SortStableFunc(c.Answers, func(a, b Answer) int { return cmp.Compare(rank(a), rank(b)) })
}

// differentMasters returns how the answers contradict each other about the master.
func (c *Cluster) differentMasters() (out []string) {
	var masters []string
	named := map[uint64]sides{} // by term: the servers that name each master
	for _, a := range c.Answers {
		s := a.Status
		if s.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER {
			masters = append(masters, fmt.Sprintf("%s (term %d)", s.GetServer(), s.GetTerm()))
		}
		if s.GetMaster() != "" && !c.HasFullDisk(a.Name) { // a full disk cannot store the term of a new master
			addSide(named, s.GetTerm(), s.GetMaster(), s.GetServer())
		}
	}

	if len(masters) > 1 {
		out = append(out, fmt.Sprintf("%d servers claim to be master: %s; only the one with the highest term can commit anything",
			len(masters), strings.Join(masters, ", ")))
	}
	for _, term := range slices.Sorted(maps.Keys(named)) {
		if len(named[term]) > 1 {
			out = append(out, fmt.Sprintf("servers name different masters in term %d: %s", term, named[term].join("%s (according to %s)")))
		}
	}
	return out
}

// DifferingStates returns differences between the states of servers that have applied the same log. Under load
// the index and the digest of an answer may be from different moments, so only a difference that stays counts.
func DifferingStates(answers []Answer) (out []string) {
	digests := map[uint64]sides{} // by applied index: the servers with each digest
	for _, a := range answers {
		if s := a.Status; s != nil {
			addSide(digests, s.GetAppliedIndex(), fmt.Sprintf("%016x", s.GetDigest()), s.GetServer())
		}
	}
	for _, index := range slices.Sorted(maps.Keys(digests)) {
		if len(digests[index]) > 1 {
			out = append(out, fmt.Sprintf("states differ at index %d: digest %s; the one that differs from the others must not serve: stop it and check its log",
				index, digests[index].join("%s on %s")))
		}
	}
	return out
}

// sides has the servers that agree on each value.
type sides map[string][]string

func addSide(all map[uint64]sides, at uint64, value, server string) {
	if all[at] == nil {
		all[at] = sides{}
	}
	all[at][value] = append(all[at][value], server)
}

// join formats each value with its servers, sorted by value.
func (s sides) join(format string) string {
	var list []string
	for _, value := range slices.Sorted(maps.Keys(s)) {
		list = append(list, fmt.Sprintf(format, value, strings.Join(s[value], ", ")))
	}
	return strings.Join(list, ", ")
}

// Reported returns what the best answer has about a server, nil if nothing.
func (c *Cluster) Reported(name string) *gulmv1.ServerStatus {
	for _, s := range c.Best.GetServers() {
		if s.GetName() == name {
			return s
		}
	}
	return nil
}

// takesPart reports whether a server counts for the majority of the serving master. Of a server that
// cannot be reached from here, the master's word counts, unless nothing listens there.
func (c *Cluster) takesPart(a *Answer) bool {
	known := c.Reported(a.Name)
	catchesUp := slices.ContainsFunc(ofKind(c.Serving.GetWaits(), KindCatchingUp), func(w *gulmv1.Wait) bool { return w.GetServer() == a.Name })
	switch {
	case known.GetNoVote() || catchesUp || c.HasFullDisk(a.Name):
		return false
	case a.Status != nil:
		isHeard := known == nil || known.GetReachable()
		return isHeard && a.Status.GetQuorate() && a.Status.GetMaster() == c.Serving.GetServer()
	}
	return known.GetReachable() && !known.GetLoggedOut() && !errors.Is(a.Err, syscall.ECONNREFUSED)
}

// Quorum returns how many lock servers must take part: a majority of those that have a vote. The configuration
// may have more, such as one that was added and has not started yet.
func (c *Cluster) Quorum() int {
	voters := 0
	for _, s := range c.Serving.GetServers() {
		if !s.GetNoVote() {
			voters++
		}
	}
	if voters == 0 || c.Reported(c.Serving.GetServer()) == nil { // a master that is to be removed is not listed, and still votes
		return int(c.Best.GetQuorum())
	}
	return voters/2 + 1
}

// Missing returns the servers that do not take part although a master serves.
func (c *Cluster) Missing() []*Answer {
	var out []*Answer
	for i := range c.Answers {
		if c.Serving != nil && !c.takesPart(&c.Answers[i]) {
			out = append(out, &c.Answers[i])
		}
	}
	return out
}

// Impaired returns the lock servers that take part, but on which a failover cannot rely: they are slow or stay
// behind, or others cannot connect to them.
func (c *Cluster) Impaired() (names []string) {
	records := ofKind(c.Waits(), KindDiskSlow, KindNetworkSlow, KindLagging, KindClientPort)
	for _, a := range c.Answers {
		if slices.ContainsFunc(records, func(w *gulmv1.Wait) bool { return w.GetServer() == a.Name }) && c.takesPart(&a) {
			names = append(names, a.Name)
		}
	}
	return names
}

// Spare returns how many lock servers may still fail without harm. Impaired ones do not count.
func (c *Cluster) Spare() int {
	if c.Serving == nil {
		return 0
	}
	return max(0, len(c.Answers)-len(c.Missing())-len(c.Impaired())-c.Quorum())
}

// Disagreement names the lock servers that have the master's state, those that have another, and those that do not tell.
type Disagreement struct{ Same, Different, Silent []string }

// String says which servers a decision waits for.
func (d Disagreement) String() string {
	said := "state of " + strings.Join(d.Same, ", ")
	if len(d.Different) > 0 {
		said += " differs from that of " + strings.Join(d.Different, ", ")
	}
	if len(d.Silent) > 0 {
		said += "; " + strings.Join(d.Silent, ", ") + ` must answer, or be replaced with "gulm_tool server replace NAME"`
	}
	return said
}
