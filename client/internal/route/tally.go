package route

import (
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/proto/gulmerr"
)

// tally concludes from the answers of one round where the master is.
type tally struct {
	*Locator
	asked   []string
	answers map[string]answer
}

// add counts an answer. An error does not replace a reply.
func (t *tally) add(a answer) {
	if a.err == nil {
		t.noteCluster(a.reply)
		t.Learn(a.reply.GetServers()...)
	}
	if a.err == nil || !t.answered(a.addr) {
		t.answers[a.addr] = a
	}
}

func (t *tally) answered(addr string) bool { return t.answers[addr].reply != nil }

func (t *tally) anyAnswered() bool { return slices.ContainsFunc(t.asked, t.answered) }

// unheard reports whether a server was asked in vain. However many others name it, that does not show that the node reaches it.
func (t *tally) unheard(addr string) bool { return slices.Contains(t.asked, addr) && !t.answered(addr) }

// votes returns how many servers name each master.
func (t *tally) votes() map[string]int {
	votes := map[string]int{}
	for _, a := range t.answers {
		if master := t.masterOf(a.located); master != "" {
			votes[master]++
		}
	}
	return votes
}

// certain returns the way if no answer after the newest one is needed.
func (t *tally) certain(newest answer, avoid string) (Way, bool) {
	if newest.isMaster() && newest.addr != avoid {
		// Behind another address than its own may be another server next time.
		return Way{newest.addr, newest.reply.GetMaster().GetAddress() != newest.addr}, true
	}
	votes := t.votes()
	master := mostVotes(votes, "")
	return Way{Addr: master}, votes[master] > len(t.asked)/2 && !t.unheard(master)
}

// best returns the most promising way at the end of the round.
func (t *tally) best(avoid string) (Way, error) {
	master := mostVotes(t.votes(), avoid)
	if master == "" {
		return Way{}, t.failure()
	}
	if !t.unheard(master) {
		return Way{Addr: master}, nil
	}
	var knowing, reaching []string
	for addr, a := range t.answers {
		if t.masterOf(a.located) != master {
			continue
		}
		knowing = append(knowing, addr)
		if !a.reply.GetCannotForward() {
			reaching = append(reaching, addr)
		}
	}
	if len(reaching) > 0 {
		return Way{anyBut(reaching, avoid), true}, nil
	}
	return Way{anyBut(knowing, avoid), true}, nil
}

// failure says what each server has answered instead of naming a master.
func (t *tally) failure() error {
	var results []string
	for _, addr := range slices.Sorted(slices.Values(t.asked)) {
		switch a, ended := t.answers[addr]; {
		case !ended:
			results = append(results, addr+": no answer in time")
		case a.err != nil:
			results = append(results, fmt.Sprintf("%s: %v", addr, a.err))
		default:
			results = append(results, addr+": "+roleName(a.reply.GetRole()))
		}
	}
	if t.anyAnswered() {
		return gulmerr.New(gulmerr.ErrNoQuorum, "no server knows a master (%s)", strings.Join(results, "; "))
	}
	return gulmerr.New(gulmerr.ErrUnavailable, "no server answers (%s)", strings.Join(results, "; "))
}
