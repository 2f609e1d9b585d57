package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// hour is how far back the incidents go.
const hour = time.Hour

// Incident is one failure of one machine, from its last sign of life until nothing of it is left to do, or one time
// without a master.
type Incident struct {
	ID string `json:"id"`
	// Node is the machine that failed, empty for the cluster as a whole.
	Node string `json:"node"`
	// Open: something is left to do. Bad: an operator has to do it.
	Open bool `json:"open"`
	Bad  bool `json:"bad"`
	// Title and Story are sentences.
	Title  string  `json:"title"`
	Story  string  `json:"story"`
	FromMs int64   `json:"from_ms"`
	Phases []Phase `json:"phases"`
	Steps  []Event `json:"steps"`
}

// Phase is a part of an incident. ToMs is 0 while it lasts.
type Phase struct {
	// Kind is fence, replay, away or outage.
	Kind   string `json:"kind"`
	FromMs int64  `json:"from_ms"`
	ToMs   int64  `json:"to_ms"`
}

// Event is one step of an incident.
type Event struct {
	AtMs int64  `json:"at_ms"`
	Text string `json:"text"`
	Bad  bool   `json:"bad"`
}

// incidents tells the story of each fence. It is made from the state only, which all lock servers have
// alike: a new master tells the same.
func incidents(best *gulmv1.StatusReply, fences []*gulmv1.Fence, events []*gulmv1.ClusterEvent) []Incident {
	nodes := map[string]*gulmv1.Node{}
	for _, n := range best.GetNodes() {
		nodes[n.GetName()] = n
	}
	of := map[string][]*gulmv1.ClusterEvent{}
	for _, e := range events {
		of[e.GetNode()] = append(of[e.GetNode()], e)
	}
	out := []Incident{}
	for _, f := range fences {
		out = append(out, incident(f, nodes[f.GetNode()], of[f.GetNode()], best.GetClusterLeaseMs() > 0))
	}
	return out
}

// newestFirst merges lists of incidents.
func newestFirst(lists ...[]Incident) []Incident {
	all := append([]Incident{}, slices.Concat(lists...)...)
	slices.SortStableFunc(all, func(a, b Incident) int { return cmp.Compare(b.FromMs, a.FromMs) })
	return all
}

// declared says why a node was declared failed, and by whom.
func declared(f *gulmv1.Fence) string {
	if f.GetOperator() == "" {
		return "Declared failed: " + f.GetReason()
	}
	return "Declared failed by " + f.GetOperator() + ": " + strings.TrimPrefix(f.GetReason(), "forced: ")
}

func incident(f *gulmv1.Fence, n *gulmv1.Node, events []*gulmv1.ClusterEvent, leasesOnly bool) Incident {
	node := f.GetNode()
	x := Incident{ID: fmt.Sprintf("%s-%d", node, f.GetIncarnation()), Node: node, FromMs: f.GetWantedMs()}
	x.Steps = append(x.Steps, Event{AtMs: f.GetWantedMs(), Text: declared(f)})
	x.Steps = append(x.Steps, failedAttempts(f)...)
	x.Phases = append(x.Phases, Phase{"fence", f.GetWantedMs(), f.GetSettledMs()})
	failed := node + " failed"
	if n.GetServer() {
		failed = "Lock server " + node + " failed"
	}

	if f.GetSettledMs() == 0 && n.GetNoAgents() && !n.GetAwaitsOperator() {
		x.Open, x.Title = true, failed+", and its leases have not ended yet"
		return x
	}
	if f.GetSettledMs() == 0 {
		x.Open, x.Bad = true, f.GetRounds() > 1
		x.Title = failed + " and is not fenced yet"
		if x.Bad {
			x.Title, x.Story = failed+" and cannot be fenced", "This is "+fenceRound(f)+". "
		}
		if n.GetLocks() > 0 {
			x.Story += "Its locks are retained until the fence succeeds."
		}
		return x
	}
	x.Steps = append(x.Steps, Event{AtMs: f.GetSettledMs(), Text: settled(f, leasesOnly)})
	x.Story = "Fenced after " + span(f.GetSettledMs()-f.GetWantedMs())
	if f.GetState() == gulmv1.FenceState_FENCE_STATE_LEASE_ENDED {
		x.Story = "Its leases expired without a fence"
	} else if leasesOnly {
		x.Story = "Its leases ended early"
	} else if f.GetSettledMs()-f.GetWantedMs() < 100 {
		x.Story = "Fenced at once"
	}

	replay := replayOf(f, events)
	x.Steps = append(x.Steps, replay.steps...)
	end := f.GetSettledMs()
	if replay.dirty > 0 || replay.endMs > 0 {
		x.Phases = append(x.Phases, Phase{"replay", end, replay.endMs})
		end = replay.endMs
	}
	back := returnOf(f, events)
	switch {
	case replay.dirty > 0 && replay.running:
		x.Open, x.Title = true, failed+"; its journal is being replayed"
	case replay.dirty > 0:
		x.Open, x.Title = true, failed+"; its journal waits to be replayed"
	case back == nil && n.GetIncarnation() <= f.GetIncarnation():
		x.Title = failed + " and is not back"
		x.Phases = append(x.Phases, Phase{"away", end, 0})
	default:
		x.Title = failed + " and is back"
	}
	if back != nil {
		x.Steps = append(x.Steps, Event{AtMs: back.GetStampMs(), Text: node + " logs in again"})
		x.Story += ", back after " + span(back.GetStampMs()-f.GetWantedMs())
		if end > 0 && end < back.GetStampMs() {
			x.Phases = append(x.Phases, Phase{"away", end, back.GetStampMs()})
		}
	}
	slices.SortStableFunc(x.Steps, func(a, b Event) int { return cmp.Compare(a.AtMs, b.AtMs) })
	x.Story += "."
	return x
}

// replay is what has become of the journals of a failed node.
type replay struct {
	steps []Event
	// dirty is how many are not replayed yet; running: one of them is being replayed.
	dirty   int
	running bool
	// endMs is when the last one was replayed, 0 if some are dirty.
	endMs int64
}

// replayOf finds the journals that a failed incarnation has left.
func replayOf(f *gulmv1.Fence, events []*gulmv1.ClusterEvent) (r replay) {
	for _, e := range events {
		if e.GetIncarnation() != f.GetIncarnation() {
			continue
		}
		journal := fmt.Sprintf("its journal %d in %s", e.GetJid(), e.GetLockspace())
		step := Event{AtMs: e.GetStampMs()}
		switch e.GetKind() {
		case "journal_dirty":
			r.dirty, r.endMs = r.dirty+1, 0
			continue
		case "journal_recovery":
			r.running = true
			step.Text = e.GetBy() + " begins to replay " + journal
		case "journal_recovered":
			r.dirty, r.running, r.endMs = max(0, r.dirty-1), false, e.GetStampMs()
			step.Text = e.GetBy() + " has replayed " + journal
		case "journal_failed":
			r.running, step.Bad = false, true
			step.Text = e.GetBy() + " could not replay " + journal + ": " + e.GetText()
		default:
			continue
		}
		r.steps = append(r.steps, step)
	}
	if r.dirty > 0 {
		r.endMs = 0
	}
	return r
}

// returnOf returns the first login after a failure, nil if there is none.
func returnOf(f *gulmv1.Fence, events []*gulmv1.ClusterEvent) *gulmv1.ClusterEvent {
	for _, e := range events {
		if e.GetKind() == "node_logged_in" && e.GetIncarnation() > f.GetIncarnation() {
			return e
		}
	}
	return nil
}

// settled says what ended a fence.
func settled(f *gulmv1.Fence, leasesOnly bool) string {
	switch f.GetState() {
	case gulmv1.FenceState_FENCE_STATE_ACKNOWLEDGED:
		return f.GetBy() + " confirmed that it is off"
	case gulmv1.FenceState_FENCE_STATE_LEASE_ENDED:
		return "Its leases expired"
	}
	if leasesOnly {
		return "Its leases ended by " + f.GetBy()
	}
	return "Fenced by " + f.GetBy()
}

// failedAttempts returns one step for each device that failed.
func failedAttempts(f *gulmv1.Fence) (out []Event) {
	count := map[string]int{}
	at := map[string]int{}
	for _, a := range f.GetAttempts() {
		if a.GetRunning() || a.GetOutcome() == "ok" {
			continue
		}
		device := a.GetDevice()
		if count[device]++; count[device] == 1 {
			at[device] = len(out)
			out = append(out, Event{AtMs: a.GetStartMs(), Bad: true})
		}
		times := ""
		if k := count[device]; k > 1 {
			times = fmt.Sprintf(" %d times lately", k)
		}
		out[at[device]].Text = "Fence device " + device + " failed" + times + ": " + diagnosis.Said(a)
	}
	return out
}

// span formats milliseconds for people.
func span(ms int64) string {
	switch s := ms / 1000; {
	case ms < 10_000:
		return fmt.Sprintf("%.1f s", float64(ms)/1000)
	case s < 60:
		return fmt.Sprintf("%d s", s)
	case s < 3600:
		return fmt.Sprintf("%d min %d s", s/60, s%60)
	default:
		return fmt.Sprintf("%d h %d min", s/3600, s/60%60)
	}
}
