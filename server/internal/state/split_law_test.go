package state_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/view"
)

// answers is what several commands brought about, one after the other.
type answers struct {
	state.Result // of the only one that is no batch
	Replies      []state.Reply
	Events       []lock.Event
	Waits        []lock.WaitEnd
	Journals     []journal.Event
	Views        []view.Event
	Notes        []state.Note
	Watched      bool
	// Order has a letter for each reply and event, by kind.
	Order string
}

func (a *answers) add(r state.Result) {
	for _, reply := range r.Replies { // a repeated one shares its lists
		reply.Reply.Conflicts = slices.Clone(reply.Reply.Conflicts)
		a.Replies = append(a.Replies, reply)
	}
	a.Events = append(a.Events, r.Events...)
	a.Waits = append(a.Waits, r.Waits...)
	a.Journals = append(a.Journals, r.Journals...)
	a.Views = append(a.Views, r.Views...)
	a.Notes = append(a.Notes, r.Notes...)
	a.Watched = r.Watched
	var from state.Mark
	for _, to := range append(r.Marks, state.Mark{Replies: len(r.Replies), Events: len(r.Events), Journals: len(r.Journals), Views: len(r.Views)}) {
		a.Order += strings.Repeat("r", to.Replies-from.Replies) + strings.Repeat("e", to.Events-from.Events) +
			strings.Repeat("j", to.Journals-from.Journals) + strings.Repeat("v", to.Views-from.Views)
		from = to
	}
	r.Marks = nil
	r.Replies, r.Events, r.Waits, r.Journals, r.Views, r.Notes, r.Watched = nil, nil, nil, nil, nil, nil, false
	a.Result = r
}

// splitRun plays one log three times: entries whole; in parts that stand at the index of the
// entry; and in parts that are entries themselves.
type splitRun struct {
	*chooser
	whole, parts, fine *state.State
	// last is the index of the last part of each entry in the fine log, entryOf the entry of
	// each of its indexes.
	last, entryOf renaming
	// open are the parts of an entry that is not complete, with their answers in both logs;
	// it will have up to room parts.
	open     []state.Command
	answered [2]answers
	room     int
	reached  map[string]int
}

// add applies a command as part of the open entry, or of the next one if it cannot belong
// to that.
func (s *splitRun) add(c state.Command) error {
	_, batched := c.(*state.Batch)
	if len(s.open) > 0 && (!batched || len(s.open) >= s.room) {
		if err := s.end(); err != nil {
			return err
		}
	}
	at := s.parts.Index()
	if len(s.open) == 0 {
		s.room = 1 + s.pick(12)
		at++
	}

	r := s.parts.Apply(at, int64(at)*10, c)
	note(s.reached, c, r)
	if d, ok := c.(state.Deny); ok && len(d.Cycle) > 0 && r.Reason == reason.None {
		s.reached["deadlocks that were ended"]++
	}
	s.answered[0].add(r)
	there := s.fine.Index() + 1
	s.answered[1].add(s.fine.Apply(there, int64(at)*10, s.translated(c)))
	s.entryOf[there] = at
	s.last[at] = there
	s.open = append(s.open, c)
	if batched {
		return nil
	}
	return s.end()
}

// translated is a command as it would stand in the fine log.
func (s *splitRun) translated(c state.Command) state.Command {
	switch c := c.(type) {
	case state.Expire:
		c.Seen = s.last[c.Seen]
		return c
	case state.EndSession:
		c.Seen = s.last[c.Seen]
		return c
	case state.Deny:
		entry := c.Since
		c.Since = s.last[entry]
		s.fine.Locks().Watch(0, func(w lock.Watching) bool {
			if uint64(w.Session) == c.Session && w.ID == c.Lock && s.entryOf[w.Since] == entry && entry != 0 {
				c.Since = w.Since
			}
			return true
		})
		return c
	}
	return c
}

// end plays the open entry as a whole and compares.
func (s *splitRun) end() error {
	at := s.parts.Index()
	c := s.open[0]
	if _, ok := c.(*state.Batch); ok {
		all := &state.Batch{}
		for _, part := range s.open {
			all.Groups = append(all.Groups, part.(*state.Batch).Groups...)
		}
		c = all
	}

	var want answers
	want.add(s.whole.Apply(at, int64(at)*10, c))
	for i, how := range []string{"in parts", "in parts at indexes of their own"} {
		if !reflect.DeepEqual(want, s.answered[i]) {
			return fmt.Errorf("entry %d %s is answered otherwise: %+v\n%s", at, how, c, cmp.Diff(want, s.answered[i]))
		}
	}
	if len(s.open) > 1 {
		s.reached["entries of several parts"]++
	}
	s.open = nil
	s.answered = [2]answers{}
	if err := s.compare(at%8 == 0); err != nil {
		return fmt.Errorf("entry %d %+v: %w", at, c, err)
	}
	return nil
}

// compare compares the three states; thoroughly by looking at everything.
func (s *splitRun) compare(thoroughly bool) error {
	want := s.whole.Locks().Digest()
	if got := s.parts.Locks().Digest(); got != want {
		return fmt.Errorf("digest %x whole, %x in parts", want, got)
	}
	if !thoroughly {
		return nil
	}

	whole, parts, fine := pictureOf(s.whole), pictureOf(s.parts), pictureOf(s.fine)
	parts.Image.Digest = whole.Image.Digest // of the answers by entry
	if !reflect.DeepEqual(whole, parts) {
		return fmt.Errorf("in parts: %s", cmp.Diff(whole, parts))
	}
	s.entryOf.apply(&fine, indexes)
	if err := fine.sameAs(&whole); err != nil {
		return fmt.Errorf("in parts at indexes of their own, under those of the entries: %w", err)
	}
	return nil
}

// sameAs checks that a picture whose labels were replaced is a possible state, and the same as
// another one in all but the digest of the answers.
func (p *picture) sameAs(want *picture) error {
	s, err := p.restored()
	if err != nil {
		return err
	}
	p.Image.Digest = want.Image.Digest
	p.Locks = s.Locks().Digest()
	if !reflect.DeepEqual(want, p) {
		return fmt.Errorf("states differ: %s", cmp.Diff(want, p))
	}
	return s.Check()
}

// TestLaw_split: how requests are gathered into entries of the log changes nothing. Requests
// at one index have the same answers, events and digest in one batch and in many. At indexes
// of their own the state differs in nothing but these: the digest is the same again once each
// stands for the entry that it was part of.
func TestLaw_split(t *testing.T) {
	const seeds, entries = 20, 300
	reached := map[string]int{}
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < uint64(seeds); seed++ {
		s := &splitRun{
			chooser: newChooser(seeded(700 + seed)), whole: state.New(), parts: state.New(), fine: state.New(),
			last: renaming{0: 0}, entryOf: renaming{0: 0}, reached: reached,
		}
		err := s.add(state.BeginTerm{Term: 1, Server: "s1"})
		for err == nil && s.parts.Index() < entries {
			err = s.add(s.command(s.parts))
		}
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	t.Logf("%v", reached)
	everyRequest(t, reached)
	if several, ended := reached["entries of several parts"], reached["deadlocks that were ended"]; proctest.FixedSeeds() && (several < seeds*entries/8 || ended == 0) {
		t.Errorf("only %d entries have several parts, only %d deadlocks were ended", several, ended)
	}
}
