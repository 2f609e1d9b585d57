package journal

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/statetest"
)

// TestStory plays testdata/story. Each file begins with an empty ledger, in the lockspace
// "gfs" under PolicyFence.
//
//	in LOCKSPACE                       for the commands that follow
//	policy manual                      for entries that are made from now on
//	boot NODE...                       begins an incarnation with its first process
//	process NODE.WORD                  begins another process of that incarnation
//	mount PROCESS [journals=N] [spectator]     3 journals without a number
//	replayed PROCESS                   the first mounter reports that all journals are replayed
//	recovered PROCESS JID [FAILURE]    a replayer reports that it is done, or has failed
//	unmount PROCESS
//	withdraw PROCESS                   from its mount, or from a lockspace without journals
//	logout PROCESS [orphans]           ends without an unmount; orphans: leaves persistent locks
//	expire NODE                        the node failed
//	fence NODE                         its fence succeeded
//	acknowledge NODE                   an operator acknowledged the failure
//	changed PROCESS                    events that are sent to a session that has seen none
//	show
//
// The first process of a node has the node's name.
func TestStory(t *testing.T) {
	statetest.RunStories(t, "testdata/story/*.txt", func() func(string) (string, error) {
		entries := &retained.Table{}
		p := &player{ledger: New(entries), entries: entries, space: "gfs", ids: map[string]member.NodeID{}}
		return p.do
	})
}

// player carries out the commands of one story, as package state does for the whole state.
type player struct {
	ledger    Ledger
	entries   *retained.Table
	index     uint64
	policy    retained.Policy
	space     string
	spaces    []string                 // by lockspace number, from 1
	ids       map[string]member.NodeID // by node
	processes []process                // by session number, from 1
}

type process struct {
	name string
	id   member.NodeID
}

// do carries out one command and returns what it answers, what is released, and the events.
func (p *player) do(command string) (string, error) {
	p.index++
	p.ledger.Begin(p.index, int64(p.index)*10)
	words := strings.Fields(command)
	answer, err := p.run(words[0], words[1:])
	if err != nil {
		return "", err
	}

	answer = append(answer, p.release()...)
	for _, e := range p.ledger.TakeEvents() {
		answer = append(answer, p.event(e))
	}
	p.ledger.TakeNotes()
	if err := checkAll(&p.ledger, p.entries); err != nil {
		return "", err
	}
	return strings.Join(append(answer, ""), "\n"), nil
}

// release removes the entries that wait for nothing any more, hands out journals, and names
// the owners of the released locks.
func (p *player) release() []string {
	var out []string
	for _, e := range p.entries.All() {
		if e.Until == 0 && !e.Replayer {
			out = append(out, fmt.Sprintf("released: locks of %s%s", p.owner(&e), p.in(e.Lockspace)))
		}
	}
	p.entries.Remove(p.entries.Due())
	p.ledger.Assign()
	return out
}

func (p *player) run(verb string, words []string) ([]string, error) {
	switch {
	case verb == "show":
		return p.show(), nil
	case len(words) == 0:
		return nil, fmt.Errorf("missing argument")
	case verb == "in":
		p.space = words[0]
		return nil, nil
	case verb == "policy":
		p.policy = retained.PolicyManual
		return nil, nil
	case verb == "boot":
		for _, node := range words {
			p.ids[node] = member.NodeID{Node: node, Incarnation: p.ids[node].Incarnation + 1}
			p.processes = append(p.processes, process{node, p.ids[node]})
		}
		return nil, nil
	case verb == "process":
		node, _, _ := strings.Cut(words[0], ".")
		p.processes = append(p.processes, process{words[0], p.ids[node]})
		return nil, nil
	}

	session := p.session(words[0])
	if session == 0 {
		return nil, fmt.Errorf("unknown process %s", words[0])
	}
	switch verb {
	case "expire", "fence", "acknowledge":
		p.decide(verb, p.ids[words[0]])
		return nil, nil
	}
	return p.request(verb, session, words[1:])
}

// session returns the newest session of a process, 0 if it has none.
func (p *player) session(name string) uint64 {
	for i := len(p.processes); i > 0; i-- {
		if p.processes[i-1].name == name {
			return uint64(i)
		}
	}
	return 0
}

// lockspace returns the number of the present one.
func (p *player) lockspace() uint32 {
	if !slices.Contains(p.spaces, p.space) {
		p.spaces = append(p.spaces, p.space)
	}
	return uint32(slices.Index(p.spaces, p.space) + 1)
}

// decide carries out what the master decides about a node.
func (p *player) decide(verb string, id member.NodeID) {
	switch verb {
	case "expire":
		failNode(&p.ledger, p.entries, id, p.policy)
	case "fence":
		p.entries.FenceSucceeded(id.Node)
	case "acknowledge":
		p.entries.Acknowledged(id.Node)
	}
}

// failNode ends the mounts of a failed incarnation. All entries of the node then wait for its
// fence or an operator.
func failNode(l *Ledger, entries *retained.Table, id member.NodeID, policy retained.Policy) {
	for _, m := range l.Mounts(func(m *Mount) bool { return m.NodeID == id }) {
		l.Abandon(m.Lockspace, m.Session, policy, true)
	}
	entries.Fail(id.Node, func(lockspace uint32) int { return l.JournalOf(lockspace, id) })
}

// request carries out the request of a session.
func (p *player) request(verb string, session uint64, words []string) ([]string, error) {
	l, space := &p.ledger, p.lockspace()
	switch verb {
	case "mount":
		return p.mount(session, words)
	case "replayed":
		return refused(l.AllReplayed(space, session)), nil
	case "recovered":
		jid, err := strconv.Atoi(words[0])
		return refused(l.Recovered(space, session, jid, strings.Join(words[1:], " "))), err
	case "unmount":
		return refused(l.Unmount(space, session)), nil
	case "withdraw":
		return refused(p.withdraw(session)), nil
	case "logout":
		for _, m := range l.Mounts(func(m *Mount) bool { return m.Session == session }) {
			l.Abandon(m.Lockspace, session, p.policy, false)
		}
		if len(words) > 0 {
			p.leave(session, retained.Adoption)
		}
		return nil, nil
	case "changed":
		var out []string
		for _, e := range l.Changed(session, 0, nil) {
			out = append(out, p.event(e))
		}
		return append(out, fmt.Sprintf("may pass retained locks: %v", l.MayRecover(space, session))), nil
	}
	return nil, fmt.Errorf("unknown command")
}

func (p *player) withdraw(session uint64) reason.Reason {
	if _, journals := p.ledger.Space(p.lockspace()); !journals {
		p.leave(session, retained.Drop)
		return reason.None
	}
	if _, mounted := p.ledger.Abandon(p.lockspace(), session, p.policy, false); !mounted {
		return reason.NotMounted
	}
	return reason.None
}

// leave adds an entry for locks that have nothing to do with a journal.
func (p *player) leave(session uint64, until retained.Condition) {
	p.entries.Add(retained.Entry{
		Lockspace: p.lockspace(), Policy: p.policy, NodeID: p.processes[session-1].id, Session: session,
		JID: retained.NoJournal, Until: until,
	})
}

func (p *player) mount(session uint64, words []string) ([]string, error) {
	who := p.processes[session-1]
	req := MountRequest{Lockspace: p.lockspace(), Session: session, NodeID: who.id, Journals: 3}
	for _, word := range words {
		value, numbered := strings.CutPrefix(word, "journals=")
		n, err := strconv.Atoi(value)
		switch {
		case word == "spectator":
			req.Spectator = true
			req.Journals = 0
		case numbered && err == nil:
			req.Journals = n
		default:
			return nil, fmt.Errorf("unknown option %s", word)
		}
	}

	m, why := p.ledger.Mount(req)
	switch {
	case why != reason.None:
		return refused(why), nil
	case m.State == Waiting:
		return []string{who.name + ": mount waits"}, nil
	}
	return []string{mounted(who.name, m.JID, m.State == First)}, nil
}

func refused(why reason.Reason) []string {
	if why == reason.None {
		return nil
	}
	return []string{fmt.Sprintf("refused %v", why)}
}
