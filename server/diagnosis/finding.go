package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// finding is one instance of a kind, before its rule is applied.
type finding struct {
	kind                    Kind
	node, lockspace, server string
	// sinceMs is when it began, and age for how long it has lasted; each is 0 if it is not known. Only the age
	// decides about the level, since it does not depend on two clocks.
	sinceMs int64
	age     time.Duration
	// details are sentences about this instance.
	details []string
	// values are pairs of further placeholders and their values.
	values []string
	// remedy and steps replace those of the rule, unless they are empty.
	remedy string
	steps  []Step
	// further follow the steps. They have no placeholders, since their commands contain names that users have chosen.
	further []Step
	// reports belong to the first step.
	reports []Report
	// harmless: no lock waits for it, so it is a warning at most.
	harmless bool
	// machines are those that its remedy is about, if it has neither node nor server.
	machines []string
	// endsAtStart: the failed machine was only a lock server, so starting that server makes its fence unnecessary.
	endsAtStart bool
	// fenceIsDue: the servers are about to fence the machine, which would undo a start of its lock server.
	fenceIsDue bool
	// yields: other findings say what to do with all its machines, so it has no remedy.
	yields bool
}

// maxDetails is how many sentences of one finding are shown.
const maxDetails = 5

// rule returns the rule of the finding's kind, as far as it applies to this instance.
func (f *finding) rule() rule {
	r := rules[f.kind]
	if r.rise != nil && f.age >= r.rise.after {
		r.level, r.what, r.remedy = r.rise.level, cmp.Or(r.rise.what, r.what), r.rise.remedy
	}
	if f.harmless {
		r.level = min(r.level, Warning)
	}
	r.remedy = cmp.Or(f.remedy, r.remedy)
	if f.steps != nil {
		r.steps = f.steps
	}
	if r.editsConfig {
		r.steps = append(slices.Clip(r.steps), applyConfig)
	}
	if f.yields {
		r.remedy, r.effect, r.steps = "", "", nil
	}
	return r
}

// problem fills in the texts of a rule.
func (f *finding) problem(r rule) Problem {
	// A replacer makes one pass, so a value that looks like a placeholder stays as it is.
	pairs := append([]string{"{node}", f.node, "{lockspace}", f.lockspace, "{server}", f.server, "{age}", duration(f.age)}, f.values...)
	pairs = append(pairs, "{verb}", "start") // a default: the first pair of a placeholder wins
	words := strings.NewReplacer(slices.Clone(pairs)...)
	for i := 1; i < len(pairs); i += 2 {
		pairs[i] = text.Operands(pairs[i]) // in a command a placeholder is the last word
	}
	shell := strings.NewReplacer(pairs...)

	details := f.details
	if more := len(details) - maxDetails; more > 0 {
		details = append(details[:maxDetails:maxDetails], fmt.Sprintf("and %d more", more))
	}
	p := Problem{
		Kind: f.kind, Level: r.level, Service: r.service, Node: f.node, SinceMs: f.sinceMs,
		What: words.Replace(r.what), Remedy: words.Replace(r.remedy), Effect: strings.TrimSpace(sentences(details) + " " + r.effect),
	}
	for _, s := range r.steps {
		p.Steps = append(p.Steps, Step{Text: words.Replace(s.Text), Command: shell.Replace(s.Command)})
	}
	p.Steps = append(p.Steps, f.further...)
	if len(p.Steps) > 0 {
		p.Steps[0].Reports = f.reports
	}
	return p
}

// duration returns "40 seconds", "25 minutes".
func duration(d time.Duration) string {
	if d < 2*time.Minute {
		return Count(int(d.Seconds()), "second", "seconds")
	}
	return Count(int(d.Minutes()), "minute", "minutes")
}

// Waits returns the records of the server that knows most, and those that the others have about themselves.
func (c *Cluster) Waits() []*gulmv1.Wait {
	all := slices.DeleteFunc(slices.Clone(c.Best.GetWaits()), c.isSecondHand)
	for _, a := range c.Answers {
		if a.Status == c.Best {
			continue
		}
		for _, w := range a.Status.GetWaits() {
			if w.GetServer() == a.Name {
				all = append(all, w)
			}
		}
	}
	return all
}

// addWaits adds a finding for every record that no derived finding explains. Records of one kind about the same
// thing share a finding.
func (c *Cluster) addWaits(derived []finding, now time.Time) []finding {
	type key struct {
		kind                    Kind
		node, lockspace, server string
	}
	all, places := slices.Clone(derived), map[key]int{}
	for _, w := range c.Waits() {
		k, age := key{Kind(w.GetKind()).known(), w.GetNode(), w.GetLockspace(), w.GetServer()}, ageOf(w)
		if rules[k.kind].level == Well || k.kind == KindNodeStorage { // the method storage covers those
			continue
		}
		switch { // a machine may have rebooted by itself, whatever its outlet has last reported
		case k.kind == KindMachineOff && c.serverRuns(k.node):
			continue
		case k.kind == KindPowerOnFailed && c.serverRuns(k.node):
			k.kind = KindFeedOff
		}
		if i := slices.IndexFunc(derived, func(f finding) bool { return f.node == k.node && slices.Contains(rules[f.kind].explains, k.kind) }); i >= 0 {
			if k.kind == all[i].kind {
				all[i].age = max(all[i].age, age)
			}
			continue
		}
		if _, found := places[k]; !found {
			places[k] = len(all)
			all = append(all, finding{kind: k.kind, node: k.node, lockspace: k.lockspace, server: k.server})
		}
		f := &all[places[k]]
		if !isSaid(all, k.node, w.GetText()) {
			f.details = append(f.details, w.GetText())
		}
		f.addEndJob(w)
		if age > f.age {
			f.age, f.sinceMs = age, now.Add(-age).UnixMilli()
		}
	}
	return all
}

// isSaid reports whether a finding about a node, or about none, has shown a text: several servers report the same cause.
func isSaid(all []finding, node, text string) bool {
	return slices.ContainsFunc(all, func(f finding) bool {
		return f.node == node && slices.Contains(f.details[:min(len(f.details), maxDetails)], text)
	})
}

// reasons returns the refusals with each reason once, after the pairs of servers that it separates. Those
// that the record of an empty data directory states are left to it, if skipRecords is set.
func (c *Cluster) reasons(skipRecords bool) (out []string) {
	var order []string
	pairs, records := sides{}, ofKind(c.Waits(), KindEmptyDirectory)
	for _, r := range c.refusals() {
		pair, why := r.one+" and "+r.other, r.why
		switch {
		case why == "":
			out = append(out, r.text)
		case skipRecords && slices.ContainsFunc(records, func(w *gulmv1.Wait) bool { return strings.Contains(w.GetText(), why) }):
		case pairs[why] == nil:
			order, pairs[why] = append(order, why), []string{pair}
		default:
			pairs[why] = append(pairs[why], pair)
		}
	}
	for _, why := range order {
		out = append(out, "between "+strings.Join(pairs[why], ", ")+": "+why)
	}
	return out
}

// distinct returns the texts of records, without those that repeat an earlier one, even with another server's name.
func distinct(all []*gulmv1.Wait) (texts []string) {
	for i, w := range all {
		alike := slices.ContainsFunc(all[:i], func(first *gulmv1.Wait) bool {
			return strings.ReplaceAll(first.GetText(), first.GetServer(), w.GetServer()) == w.GetText()
		})
		switch {
		case slices.Contains(texts, w.GetText()):
		case alike:
			texts = append(texts, "The same applies to "+w.GetServer())
		default:
			texts = append(texts, w.GetText())
		}
	}
	return texts
}

func ageOf(w *gulmv1.Wait) time.Duration { return time.Duration(w.GetAgeMs()) * time.Millisecond }

// ofKind returns those of the records that have one of the kinds.
func ofKind(all []*gulmv1.Wait, kinds ...Kind) []*gulmv1.Wait {
	return slices.DeleteFunc(slices.Clone(all), func(w *gulmv1.Wait) bool { return !slices.Contains(kinds, Kind(w.GetKind())) })
}
