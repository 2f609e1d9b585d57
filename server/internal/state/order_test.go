package state_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// play carries out the events of one scenario.
type play struct {
	*cluster
	policy   retained.Policy
	mode     lock.Mode // in which node a takes its locks
	sessions map[string]uint64
	lastID   lock.ID
	locks    map[lock.ID]string
}

// TestOrders plays each scenario under each of its policies, with locks in every mode that
// claims something.
func TestOrders(t *testing.T) {
	for block := range strings.SplitSeq(strings.TrimSpace(eventOrders), "\n\n") {
		lines := strings.Split(block, "\n")
		title := cells(lines[0])
		for column := 1; column < len(title); column++ {
			policy := retained.Policy(slices.Index([]string{"fence", "manual", "lease"}, title[column]))
			t.Run(title[0]+"/"+title[column], func(t *testing.T) {
				for mode := lock.CR; mode <= lock.EX; mode++ {
					p := &play{newCluster(t, state.Limits{}), policy, mode, map[string]uint64{}, 0, map[lock.ID]string{}}
					for _, line := range lines[1:] {
						row := cells(line)
						got := p.event(row[0])
						if len(row) > 1 && got != row[column] {
							t.Errorf("%v held, %q brings %q, want %q", mode, row[0], got, row[column])
						}
						if mode == lock.EX {
							p.survives()
						}
					}
				}
			})
		}
	}
}

func cells(line string) []string {
	row := strings.Split(line, "|")
	for i := range row {
		row[i] = strings.TrimSpace(row[i])
	}
	return row
}

// event carries out "a, b mount", "a locks x", "a fails" and so on, and says what it brought.
func (p *play) event(text string) string {
	p.Helper()
	words := strings.Fields(text)
	verb := slices.IndexFunc(words, func(w string) bool { return !strings.HasSuffix(w, ",") }) + 1
	if verb > 1 {
		for _, who := range words[:verb] {
			p.event(strings.TrimSuffix(who, ",") + " " + strings.Join(words[verb:], " ") + "s")
		}
		return ""
	}
	who, rest := words[0], append(words[2:], "", "")

	var r state.Result
	switch words[1] {
	case "fails":
		r = p.do(state.Expire{Term: 1, NodeID: p.id(who), Seen: p.next, Reason: "silent"})
	case "fenced":
		r = p.do(state.FenceSucceeded{Term: 1, NodeID: p.id(who), By: "power/apc"})
	case "acknowledged":
		id := p.id(who)
		if n, err := strconv.ParseUint(rest[0], 10, 64); err == nil {
			id.Incarnation = n
		}
		r = p.do(state.FenceAcknowledged{Term: 1, NodeID: id, Operator: "root"})
	case "lease-ended":
		r = p.do(state.LeaseEnded{Term: 1, NodeID: p.id(who), Silent: 10})
	case "ends":
		r = p.do(state.Logout{Session: p.sessions[who]})
	default:
		return p.request(who, words[1], rest[0], rest[1])
	}
	if r.Reason != reason.None {
		return r.Reason.String()
	}
	return p.told("", r)
}

// join logs a process in, if it is not, and joins a lockspace.
func (p *play) join(who, space string) uint32 {
	p.Helper()
	node, id := who[:1], byte(len(who))
	if s, ok := p.Members().Session(p.sessions[who]); !ok || s.Expired {
		n, _ := p.Members().Node(node)
		boot := n.BootID
		if n.State != member.LoggedIn {
			boot = fmt.Sprint("boot", n.Incarnation+1)
		}
		p.sessions[who] = p.must(login(node, boot, id)).Login.Number
	}
	policy := p.policy
	if i := slices.Index([]string{"fs", "vm", "app"}, space); i >= 0 {
		policy = retained.Policy(i)
	}
	req := state.Request{Op: state.OpJoin, Name: []byte(space), Policy: policy}
	if policy == retained.PolicyLease {
		req.Lease = 10
	}
	return p.ask(p.sessions[who], req).Number
}

// request sends a request of a process. Lock names may begin with a lockspace: app/x.
func (p *play) request(who, verb, what, how string) string {
	p.Helper()
	space, name, found := strings.Cut(what, "/")
	if !found {
		space, name = "gfs", what
	}
	req := state.Request{Lockspace: p.join(who, space), Name: []byte(name)}
	mode := lock.EX
	if who[0] == 'a' {
		mode = p.mode
	}
	for m := lock.NL; m <= lock.EX; m++ {
		if how == m.String() {
			mode = m
		}
	}

	switch verb {
	case "joins":
		return "-"
	case "mounts":
		req.Op, req.Name, req.Journals = state.OpMount, nil, 4
	case "replayed":
		req.Op, req.Name = state.OpMounted, nil
		if jid, err := strconv.Atoi(name); err == nil {
			req.Op, req.JID = state.OpRecovered, uint32(jid)
		}
	case "cannot-replay":
		jid, _ := strconv.Atoi(name)
		req.Op, req.Name, req.JID, req.Value = state.OpRecovered, nil, uint32(jid), []byte("i/o error")
	case "unmounts":
		req.Op = state.OpUnmount
	case "withdraws":
		req.Op = state.OpWithdraw
	case "drops":
		req.Op, req.Name = state.OpDrop, nil
		if name != "all" {
			req.Node = []byte(name)
		}
	case "locks", "tries", "passes", "recovers":
		p.lastID++
		p.locks[p.lastID] = what
		req.Op, req.Lock, req.Mode = state.OpLock, p.lastID, mode
		if how == "persistently" {
			req.Flags = lock.Persistent
		}
		if name[0] == 'r' {
			req.Op, req.Mode, req.Range = state.OpRangeLock, lock.EX, state.Range{Owner: 7, End: 9}
		}
	default:
		p.Fatalf("unknown event %q", verb)
	}
	return p.answer(who, verb, &req)
}

// answer sends the request. What is only tried is given back.
func (p *play) answer(who, verb string, req *state.Request) string {
	p.Helper()
	switch verb {
	case "tries":
		req.Flags |= lock.NoQueue
	case "passes":
		req.Flags |= lock.NoQueue | lock.Recovery
	case "recovers":
		req.Flags |= lock.Recovery
	}
	reply, r := p.send(p.sessions[who], *req)
	said := ""
	switch reply.Outcome {
	case lock.Refused:
		return reply.Reason.String()
	case lock.Queued:
		said = "waits"
	case lock.Granted:
		said = "granted"
		if verb == "tries" || verb == "passes" {
			p.ask(p.sessions[who], state.Request{Op: state.OpUnlock, Lock: req.Lock})
		}
	case lock.Mounted:
		said = fmt.Sprint("journal ", reply.Number)
		if reply.Status == lock.FirstMounter {
			said += " first"
		}
	case lock.Unlocked:
		said = fmt.Sprint(reply.Number)
	}
	return p.told(said, r)
}

// told adds to an answer what sessions were told: "b has x", "b replays 1".
func (p *play) told(said string, r state.Result) string {
	var all []string
	if said != "" {
		all = append(all, said)
	}
	name := func(session uint64) string {
		for who, s := range p.sessions {
			if s == session {
				return who
			}
		}
		return "?"
	}
	for _, e := range r.Events {
		switch who := name(uint64(e.Session)); e.Kind {
		case lock.EventGranted:
			all = append(all, who+" has "+p.locks[e.Lock])
		case lock.EventDenied:
			all = append(all, who+" is denied "+p.locks[e.Lock])
		default:
		}
	}
	for _, e := range r.Journals {
		what := map[bool]string{true: " replays ", false: " mounts "}[e.Kind == journal.EventRecover]
		if e.First {
			what = " mounts first "
		}
		all = append(all, name(e.Session)+what+strconv.Itoa(e.JID))
	}
	if len(all) == 0 {
		return "-"
	}
	return strings.Join(all, ", ")
}
