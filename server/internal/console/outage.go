package console

import (
	"fmt"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
)

// outages tells of the last hour's elections and of the times without grants, also of one that still lasts.
func outages(c *diagnosis.Cluster, p *Picture) (out []Incident) {
	lengths := outageLengths(c.Answers)
	before := ""
	for _, e := range p.events {
		var x Incident
		switch e.GetKind() {
		case state.MasterElected.String():
			x, before = election(e, before, lengths[e.GetText()]), e.GetNode()
		case state.DoubtOpened.String():
			x = Incident{Title: "Grants stopped, since log entries may be lost", FromMs: e.GetStampMs()}
		case state.DoubtClosed.String():
			x = Incident{Title: "Locks are granted again", FromMs: e.GetStampMs()}
		default:
			continue
		}
		if p.NowMs-e.GetStampMs() < hour.Milliseconds() {
			x.ID, x.Steps = fmt.Sprintf("%s %d", e.GetKind(), e.GetIndex()), append(x.Steps, Event{AtMs: e.GetStampMs(), Text: e.GetDescription()})
			out = append(out, x)
		}
	}
	if c.Serving == nil && p.Unknown == "" {
		out = append(out, presentOutage(c.Answers, p.NowMs))
	}
	return out
}

// outageLengths returns for how many milliseconds there was no master before each election, by the text of its event. The
// shortest measurement counts: a server that was cut off has seen no master for longer than the cluster had none.
func outageLengths(answers []diagnosis.Answer) map[string]int64 {
	lengths := map[string]int64{}
	for _, a := range answers {
		for term, ms := range a.Status.GetOutageMs() {
			key := fmt.Sprintf("term %d", term)
			if known, ok := lengths[key]; !ok || ms < known {
				lengths[key] = ms
			}
		}
	}
	return lengths
}

// election describes the beginning of a term. before is the master of the previous one, and length that of the outage between
// them; either is zero if it is not known.
func election(e *gulmv1.ClusterEvent, before string, length int64) Incident {
	x := Incident{Title: e.GetNode() + " was elected master", FromMs: e.GetStampMs() - length}
	if before == e.GetNode() {
		x.Title += " again"
	} else if before != "" {
		x.Title += " in place of " + before
	}
	x.Phases = []Phase{{"outage", x.FromMs, e.GetStampMs()}}
	if length > 0 {
		x.Story = fmt.Sprintf("There was no master for about %s.", wholeSeconds(length))
		x.Steps = []Event{{AtMs: x.FromMs, Text: "The previous master was last seen"}}
	} else if before != "" {
		x.Story = "No running lock server has seen for how long there was no master."
	}
	return x
}

// presentOutage describes a time without a master that has not ended.
func presentOutage(answers []diagnosis.Answer, now int64) Incident {
	from := now
	for _, a := range answers {
		for _, w := range a.Status.GetWaits() {
			if kind := diagnosis.Kind(w.GetKind()); kind == diagnosis.KindQuorum || kind == diagnosis.KindTakeover {
				from = min(from, now-w.GetAgeMs())
			}
		}
	}
	return Incident{
		ID: "outage", Open: true, Bad: true, Title: "There is no master", Story: "No locks are granted.", FromMs: from,
		Phases: []Phase{{"outage", from, 0}}, Steps: []Event{{AtMs: from, Text: "The lock servers began to wait for a master", Bad: true}},
	}
}

// wholeSeconds is span for a time that was measured once per second.
func wholeSeconds(ms int64) string {
	if ms < 10_000 {
		return fmt.Sprintf("%d s", max(1, (ms+500)/1000))
	}
	return span(ms)
}
