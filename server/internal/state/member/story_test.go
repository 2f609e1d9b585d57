package member

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/statetest"
)

// TestStory plays testdata/story. Each file begins with an empty registry.
//
//	at INDEX                          of the log, for what follows; the clock shows it times 10
//	login NODE BOOT ID [PROCESS] [max=N] [flags=N] [replaces=INCARNATION]   on the machine of that name
//	on MACHINE NODE BOOT ID [PROCESS] ...                                   the same on another machine
//	logout SESSION
//	saw NODE                          it took part in the command at the index
//	expire NODE INCARNATION WHY [seen=INDEX]
//	begin NODE INCARNATION            its fence methods are tried from the first one on
//	start NODE INCARNATION METHOD DEVICE
//	attempt NODE INCARNATION METHOD DEVICE OUTCOME [late=1]
//	release NODE INCARNATION
//	see NODE ALIVE DEVICE PRINT POWER
//	manual NODE OPERATOR BY
//	power NODE INCARNATION            the fence succeeded because it lost its power
//	operator NODE INCARNATION NAME    expired it by force
//	prove NODE INCARNATION BY         acknowledge NODE INCARNATION BY
//	lease-ended NODE INCARNATION BY
//	confirm NODE INCARNATION BY       an operator acknowledges it after its fence has ended
//	show                              pending
//
// WORD*N stands for WORD N times, - for nothing.
func TestStory(t *testing.T) {
	statetest.RunStories(t, "testdata/story/*.txt", func() func(string) (string, error) {
		p := &player{index: 1}
		return p.do
	})
}

// player carries out the commands of one story.
type player struct {
	registry Registry
	index    uint64
}

// arity is how many words each command needs.
var arity = map[string]int{
	"at": 1, "login": 3, "on": 4, "logout": 1, "saw": 1, "expire": 3, "begin": 2, "attempt": 5, "prove": 3, "acknowledge": 3, "lease-ended": 3, "confirm": 3,
	"show": 0, "pending": 0, "start": 4, "release": 2, "see": 5, "manual": 3,
	"power": 2, "operator": 3,
}

// do runs one line, checks what must always hold, and returns the answer.
func (p *player) do(line string) (string, error) {
	numbers := map[string]uint64{"seen": p.index}
	var words []string
	for _, word := range strings.Fields(line) {
		w, times, repeated := strings.Cut(word, "*")
		key, value, named := strings.Cut(word, "=")
		n, err := strconv.ParseUint(times+value, 10, 64)
		switch {
		case (repeated || named) && err != nil:
			return "", err
		case repeated:
			word = strings.Repeat(w, int(n))
		case named:
			numbers[key] = n
			continue
		case word == "-":
			word = ""
		}
		words = append(words, word)
	}
	verb, words := words[0], words[1:]
	if n, ok := arity[verb]; !ok || len(words) < n {
		return "", fmt.Errorf("no such command, or too few words")
	}
	before := p.registry.Clone()
	answer, err := p.run(verb, words, numbers)
	if err == nil {
		err = sound(&p.registry)
	}
	if err == nil {
		err = moved(&before, &p.registry)
	}
	return answer, err
}

func (p *player) run(verb string, words []string, numbers map[string]uint64) (string, error) {
	r, stamp := &p.registry, int64(p.index)*10
	switch verb {
	case "show":
		return show(r), nil
	case "pending":
		return fmt.Sprintln(r.Pending()), nil
	case "saw":
		r.SawNode(words[0], p.index)
		return "", nil
	case "login", "on":
		machine := words[0]
		if verb == "on" {
			words = words[1:]
		}
		req := LoginRequest{Node: words[0], BootID: words[1], Hardware: "name=" + machine}
		copy(req.LoginID[:], words[2])
		if len(words) > 3 {
			req.Process = words[3]
		}
		req.Watchdog, req.WatchdogUse = names.DecodeWatchdog(int64(numbers["watchdog"])), WatchdogUse(numbers["use"])
		req.Flags, req.Replaces = SessionFlags(numbers["flags"]), numbers["replaces"]
		if l, ok := r.Rebooted(req); ok {
			return fmt.Sprintf("proves that %s/%d is gone\n", l.Node, l.Incarnation), nil
		}
		session, why := r.Login(req, p.index, stamp, numbers["max"])
		if why != reason.None {
			return refused(why), nil
		}
		return fmt.Sprintf("session %d, incarnation %d\n", session.Number, session.Incarnation), nil
	case "at", "logout":
		n, err := strconv.ParseUint(words[0], 10, 64)
		if verb == "at" {
			p.index = n
			return "", err
		}
		if why := r.Logout(n, stamp); why != reason.None {
			return refused(why), err
		}
		return "done\n", err
	}
	if verb == "manual" {
		return done(r.NoteManual(words[0], ManualFence{Operator: words[1], By: words[2], Fenced: words[2] != "", Stamp: stamp})), nil
	}
	incarnation, err := strconv.ParseUint(words[1], 10, 64)
	if err == nil && verb == "see" {
		o := Outlet{Device: words[2], Print: words[3], Power: words[4], Stamp: stamp}
		return done(r.SeeOutlets(words[0], incarnation, []Outlet{o})), nil
	}
	if err != nil {
		return "", err
	}
	return p.ledger(verb, NodeID{words[0], incarnation}, words[2:], numbers), nil
}

func done(why reason.Reason) string {
	if why != reason.None {
		return refused(why)
	}
	return "done\n"
}

func (p *player) ledger(verb string, l NodeID, words []string, numbers map[string]uint64) string {
	r, stamp := &p.registry, int64(p.index)*10
	var (
		sessions []uint64
		why      reason.Reason
	)
	switch verb {
	case "expire":
		sessions, why = r.Expire(l, numbers["seen"], words[0], stamp)
	case "begin":
		why = r.BeginFence(l)
	case "power":
		r.NotePower(l)
	case "operator":
		r.NoteOperator(l, words[0])
	case "attempt":
		why = r.NoteAttempt(l, Attempt{Method: words[0], Device: words[1], Outcome: words[2], Start: stamp, Duration: 5, Late: numbers["late"] != 0})
	case "start":
		why = r.StartAttempt(l, Attempt{Method: words[0], Device: words[1], Start: stamp})
	case "release":
		why = r.Release(l)
	case "prove":
		sessions, why = r.SettleFence(l, FenceSucceeded, words[0], stamp)
	case "lease-ended":
		sessions, why = r.SettleFence(l, FenceLeaseEnded, words[0], stamp)
	case "confirm":
		why = r.NoteAcknowledgement(l, words[0])
	case "acknowledge":
		sessions, why = r.SettleFence(l, FenceAcknowledged, words[0], stamp)
	}
	switch {
	case why != reason.None:
		return refused(why)
	case len(sessions) > 0:
		return fmt.Sprintf("done, sessions %v\n", sessions)
	}
	return "done\n"
}

func refused(why reason.Reason) string { return fmt.Sprintf("refused %v\n", why) }

func show(r *Registry) string {
	var b strings.Builder
	for _, n := range r.Nodes() {
		fmt.Fprintf(&b, "%.10s: %v since %d, incarnation %d, boot %.10s, seen %d\n", n.Name, n.State, n.Since, n.Incarnation, n.BootID, n.Seen)
		if f := n.Fence; f.State != FenceNone {
			fmt.Fprintf(&b, "  fence of %d: %s, because %.20s(%d), %d to %d, rounds %d, by %.20s\n", f.Incarnation,
				[]string{"", "wanted", "succeeded", "acknowledged", "lease ended"}[f.State], f.Reason, len(f.Reason), f.Wanted, f.Settled, f.Rounds, f.By)
		}
		if f := n.Fence; f.Power || f.Operator != "" {
			fmt.Fprintf(&b, "  power %v, operator %q\n", f.Power, f.Operator)
		}
		for _, a := range n.Fence.Attempts {
			fmt.Fprintf(&b, "  %d: %.20s/%s %s%s%s\n", a.Start, a.Method, a.Device, a.Outcome, textIf(a.Open, "(open)"), textIf(a.Late, ", late"))
		}
		showLedger(&b, &n)
	}
	for _, x := range r.Sessions() {
		fmt.Fprintf(&b, "session %d: %.10s/%d %q", x.Number, x.Node, x.Incarnation, x.Process)
		if x.Watchdog.IsSet() {
			fmt.Fprintf(&b, ", watchdog %d%s", x.Watchdog.Encode(), textIf(x.FeedsIdle, " unless idle"))
		}
		if x.Flags != 0 {
			fmt.Fprintf(&b, ", flags %d", x.Flags)
		}
		if x.Expired {
			b.WriteString(", expired")
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// textIf returns a text if a condition holds, "" otherwise.
func textIf(holds bool, s string) string {
	if holds {
		return s
	}
	return ""
}

func showLedger(b *strings.Builder, n *Node) {
	l := &n.Ledger
	if n.Fence.Late || l.Held {
		fmt.Fprintf(b, "  late%s%s\n", textIf(n.Fence.Cut, ", cut"), textIf(l.Held, ", held"))
	}
	for _, f := range l.Past {
		fmt.Fprintf(b, "  past fence of %d: by %s, %d attempts\n", f.Incarnation, f.By, len(f.Attempts))
	}
	for _, o := range l.Outlets {
		fmt.Fprintf(b, "  outlet %s %s: %s at %d%s%s\n", o.Device, o.Print, o.Power, o.Stamp, textIf(o.On, ", trusted"), textIf(o.Wrong, ", wrong"))
	}
	for _, m := range l.Manual {
		fmt.Fprintf(b, "  by hand: %s at %d, incarnation %d, by %q\n", m.Operator, m.Stamp, m.Incarnation, m.By)
	}
}
