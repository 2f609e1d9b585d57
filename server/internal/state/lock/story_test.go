package lock

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/statetest"
)

// TestStory plays testdata/story. Each file begins with an empty table.
//
//	open S... [node=N] [inc=N]    sessions; each is its own node, in incarnation 1, unless said otherwise
//	join S NAME [policy=N] [lease=MS] [least=MS] [exclusive] [existing] [length=N] [keep] [fair]
//	leave S LOCKSPACE [force]     close S                         release-earlier S/ID LOCKSPACE
//	lock S/ID RESOURCE MODE [FLAG...]
//	convert S/ID MODE [FLAG...] [value=TEXT]      unlock S/ID [FLAG...] [value=TEXT]
//	cancel S/ID                   deny S/ID deadlock|timeout [since=INDEX]
//	query S/ID RESOURCE MODE
//	range S/ID FILE FIRST-LAST read|write [FLAG...]               range-unlock S FILE FIRST-LAST
//	range-test S FILE FIRST-LAST read|write                       range-close S [FILE]
//
//	fail NODE [inc=N] [jid=N]     the incarnation failed, jid being its journal in lockspace 1
//	fenced NODE                   acknowledged NODE             lease-ended NODE LOCKSPACE
//	replayed LOCKSPACE JID        all-replayed LOCKSPACE
//	withdraw S LOCKSPACE [MASK] [jid=N]           drop LOCKSPACE [MASK] [node=N]
//	purge NODE [from=S]           end-recovery S LOCKSPACE
//	freeze                        thaw
//
//	limits [locks=N] [resources=N] [lockspaces=N] [bypass=N]
//	level N                       raises the level, which is 1 at first
//	at INDEX                      of the log, for what follows
//	changed S SEEN                what session S is told that has seen SEEN
//	show RESOURCE                 spaces     counts     retained
//	watched                       requests with an owner or a timeout that wait, newest first
//	waits RESOURCE                what blocks each request there
//	deadlocks                     resolve: deny the victim of each deadlock until there is none
//
// Requests may have owner=N and timeout=MS. FLAG is a flag's name in lower case; try, callback
// and quiet are short for noqueue, noqueuebast and nocallbacks; flags=HEX is any. A NAME or
// RESOURCE may be quoted as in Go, or be WORD*N for WORD N times. A mode may be a number. The
// lockspace is 1 unless "in N" says otherwise. A value is shown without the zeros at its end.
func TestStory(t *testing.T) {
	tally := storyTally{}
	all := statetest.RunStories(t, "testdata/story/*.txt", func() func(string) (string, error) {
		p := &player{table: newTable(), tally: tally}
		p.table.Begin(1, 0)
		return p.do
	})
	if all {
		tally.wantAll(t)
	}
}

// player plays one story.
type player struct {
	table *Table
	tally storyTally
}

// do runs one line. It returns the reply or the display, and then what other sessions are told.
func (p *player) do(line string) (string, error) {
	c, err := parseCommand(line)
	if err != nil {
		return "", err
	}
	answer := p.run(c)
	if c.err != nil {
		return "", c.err
	}
	return answer + showEvents("  ", p.table.TakeEvents()), deepCheck(p.table)
}

func (p *player) run(c *command) string {
	if do := displays[c.verb]; do != nil {
		return do(p.table, c)
	}
	if do := changes[c.verb]; do != nil {
		return do(p.table, c)
	}
	do := requests[c.verb]
	if do == nil {
		c.err = fmt.Errorf("no such command")
		return ""
	}
	before := p.heldMode(c)
	r := do(p.table, c)
	p.tally.note(c, before, r)
	return showReply(r)
}

// requests are what sessions ask.
var requests = map[string]func(*Table, *command) Reply{
	"join": func(t *Table, c *command) Reply {
		return t.Join(c.session(), JoinRequest{
			Name: []byte(c.word(1)), Policy: retained.Policy(c.options["policy"]), Lease: uint32(c.options["lease"]),
			MinLease: uint32(c.options["least"]), ValueLen: uint8(c.options["length"]), Exclusive: c.has("exclusive"),
			Existing: c.has("existing"), KeepValues: c.has("keep"), FairRanges: c.has("fair"),
		})
	},
	"leave": func(t *Table, c *command) Reply { return t.Leave(c.session(), uint32(c.number(1)), c.has("force")) },
	"release-earlier": func(t *Table, c *command) Reply {
		return t.ReleaseEarlier(c.session(), uint32(c.number(1)), c.id())
	},
	"lock": func(t *Table, c *command) Reply {
		return t.Lock(c.session(), LockRequest{
			ID: c.id(), Lockspace: c.space, Name: []byte(c.word(1)), Mode: c.mode(2), Flags: c.flags, WaitOptions: c.waitOptions(),
		})
	},
	"convert": func(t *Table, c *command) Reply {
		return t.Convert(c.session(), ConvertRequest{ID: c.id(), Mode: c.mode(1), Flags: c.flags, Value: c.value, WaitOptions: c.waitOptions()})
	},
	"unlock": func(t *Table, c *command) Reply {
		return t.Unlock(c.session(), UnlockRequest{ID: c.id(), Flags: c.flags, Value: c.value})
	},
	"cancel": func(t *Table, c *command) Reply { return t.Cancel(c.session(), c.id()) },
	"inuse":  func(t *Table, c *command) Reply { return t.InUse(c.session(), c.id()) },
	"query": func(t *Table, c *command) Reply {
		return t.Query(c.session(), QueryRequest{
			Lockspace: c.space, Name: []byte(c.word(1)), Mode: c.mode(2), ID: c.id(), Owner: c.options["owner"],
		})
	},
	"range":        func(t *Table, c *command) Reply { return t.RangeLock(c.session(), c.rangeRequest()) },
	"range-unlock": func(t *Table, c *command) Reply { return t.RangeUnlock(c.session(), c.rangeRequest()) },
	"range-test":   func(t *Table, c *command) Reply { return t.RangeTest(c.session(), c.rangeRequest()) },
	"range-close":  func(t *Table, c *command) Reply { return t.RangeClose(c.session(), c.rangeRequest()) },
}

// changes are what happens to sessions, and what the master decides.
var changes = map[string]func(*Table, *command) string{
	"open": func(t *Table, c *command) string {
		for i, word := range c.words {
			node := word
			if n := c.options["node"]; n != 0 {
				node = fmt.Sprint(n)
			}
			t.Open(Session(c.number(i)), member.NodeID{Node: node, Incarnation: c.incarnation()})
		}
		return ""
	},
	"close": func(t *Table, c *command) string { t.Close(c.session()); return "" },
	"deny": func(t *Table, c *command) string {
		why := map[string]reason.Reason{"deadlock": reason.Deadlock, "timeout": reason.TimedOut}[c.word(1)]
		if !t.Deny(Denial{Session: c.session(), ID: c.id(), Reason: why, Since: c.options["since"]}) {
			return "no such wait\n"
		}
		return "denied\n"
	},
	"fail": func(t *Table, c *command) string {
		t.Fail(member.NodeID{Node: c.word(0), Incarnation: c.incarnation()}, func(lockspace uint32) int {
			if lockspace == 1 {
				return c.journal()
			}
			return retained.NoJournal
		})
		return ""
	},
	"fenced": func(t *Table, c *command) string {
		return t.after(func(r *retained.Table) { r.FenceSucceeded(c.word(0)) })
	},
	"acknowledged": func(t *Table, c *command) string {
		return t.after(func(r *retained.Table) { r.Acknowledged(c.word(0)) })
	},
	"lease-ended": func(t *Table, c *command) string {
		return t.after(func(r *retained.Table) { r.LeaseEnded(c.word(0), uint32(c.number(1))) })
	},
	"replayed": func(t *Table, c *command) string {
		return t.after(func(r *retained.Table) { r.JournalReplayed(uint32(c.number(0)), int(c.number(1))) })
	},
	"all-replayed": func(t *Table, c *command) string {
		return t.after(func(r *retained.Table) { r.AllReplayed(uint32(c.number(0))) })
	},
	"freeze": func(t *Table, _ *command) string { return t.after(func(r *retained.Table) { r.Frozen = true }) },
	"thaw":   func(t *Table, _ *command) string { return t.after(func(r *retained.Table) { r.Thaw(1 << 32) }) },
	"withdraw": func(t *Table, c *command) string {
		return fmt.Sprintf("%d retained\n", t.Withdraw(c.session(), uint32(c.number(1)), []byte(c.optional(2)), c.journal()))
	},
	"drop": func(t *Table, c *command) string {
		node := ""
		if n := c.options["node"]; n != 0 {
			node = fmt.Sprint(n)
		}
		return fmt.Sprintf("%d released\n", t.Drop(uint32(c.number(0)), node, []byte(c.optional(1))))
	},
	"purge": func(t *Table, c *command) string {
		return fmt.Sprintf("%d released\n", t.Purge(c.word(0), Session(c.options["from"])))
	},
	"end-recovery": func(t *Table, c *command) string {
		t.EndRecovery(c.session(), uint32(c.number(1)), reason.NotRecovering)
		return ""
	},
	"limits": func(t *Table, c *command) string {
		t.SetLimits(Limits{c.options["locks"], c.options["resources"], c.options["lockspaces"], c.options["bypass"]})
		return ""
	},
	"level": func(t *Table, c *command) string { t.RaiseLevel(uint32(c.number(0))); return "" },
	"at":    func(t *Table, c *command) string { t.Begin(c.number(0), int64(c.number(0))*10); return "" },
}

// rangeRequest takes FILE, FIRST-LAST and the kind, as far as they are there.
func (c *command) rangeRequest() RangeRequest {
	req := RangeRequest{
		ID: c.id(), Lockspace: c.space, Name: []byte(c.optional(1)), Owner: c.options["owner"], Timeout: uint32(c.options["timeout"]),
		Flags: c.flags,
	}
	for _, word := range c.words[min(2, len(c.words)):] {
		first, last, isSpan := strings.Cut(word, "-")
		switch {
		case isSpan:
			req.Start = c.parse(first)
			req.End = byterange.Max
			if last != "" {
				req.End = c.parse(last)
			}
		case word == "write":
			req.Kind = byterange.Write
		case word != "read":
			c.err = fmt.Errorf("%q is neither a range nor a kind", word)
		}
	}
	return req
}

// command is one line, taken apart. What is wrong with it is noted in err.
type command struct {
	verb    string
	words   []string // that are no options
	flags   Flags
	space   uint32
	value   []byte
	options map[string]uint64
	err     error
}

// flagWords are the names of the flags.
var flagWords = map[string]Flags{
	"try": NoQueue, "callback": NoQueueBast, "quiet": NoCallbacks, "valblk": ValBlk, "quecvt": QueCvt, "ivvalblk": IvValBlk,
	"convdeadlk": ConvDeadlk, "persistent": Persistent, "nodlckwt": NoDlckWt, "expedite": Expedite, "headque": HeadQue,
	"noorder": NoOrder, "orphan": Orphan, "altpr": AltPR, "altcw": AltCW, "forceunlock": ForceUnlock, "recovery": Recovery,
	"flock": RangeFlock, "cached": Cached,
}

func parseCommand(line string) (*command, error) {
	words, err := splitWords(line)
	if err != nil {
		return nil, err
	}
	c := &command{verb: words[0], space: 1, options: map[string]uint64{}}
	for i := 1; i < len(words); i++ {
		key, value, isOption := strings.Cut(words[i], "=")
		switch {
		case flagWords[words[i]] != 0:
			c.flags |= flagWords[words[i]]
		case strings.Contains(" exclusive existing keep fair force ", " "+words[i]+" "):
			c.options[words[i]] = 1
		case words[i] == "in" && i+1 < len(words):
			i++
			c.space = uint32(c.parse(words[i]))
		case key == "value" && isOption:
			c.value = []byte(value)
		case isOption:
			c.options[key] = c.parse(value)
		default:
			c.words = append(c.words, words[i])
		}
	}
	c.flags |= Flags(c.options["flags"])
	if c.options["timeout"] != 0 {
		c.flags |= Timeout
	}
	return c, c.err
}

func (c *command) has(option string) bool { return c.options[option] != 0 }

func (c *command) incarnation() uint64 { return max(c.options["inc"], 1) }

func (c *command) waitOptions() WaitOptions {
	return WaitOptions{Owner: c.options["owner"], Timeout: uint32(c.options["timeout"])}
}

func (c *command) journal() int {
	if jid, ok := c.options["jid"]; ok {
		return int(jid)
	}
	return retained.NoJournal
}

func (c *command) optional(i int) string {
	if i < len(c.words) {
		return c.words[i]
	}
	return ""
}

func (c *command) word(i int) string {
	if i >= len(c.words) {
		c.err = fmt.Errorf("too few words")
	}
	return c.optional(i)
}

func (c *command) parse(word string) uint64 {
	n, err := strconv.ParseUint(word, 0, 64)
	if err != nil {
		c.err = err
	}
	return n
}

func (c *command) number(i int) uint64 { return c.parse(c.word(i)) }

// session and id take the first word apart: S/ID or S.
func (c *command) session() Session {
	s, _, _ := strings.Cut(c.word(0), "/")
	return Session(c.parse(s))
}

func (c *command) id() ID {
	if _, id, ok := strings.Cut(c.word(0), "/"); ok {
		return ID(c.parse(id))
	}
	return 0
}

func (c *command) mode(i int) Mode {
	m, err := parseMode(c.word(i))
	if err != nil {
		c.err = err
	}
	return m
}

// parseMode reads the name of a mode, or a number, which need be no mode.
func parseMode(word string) (Mode, error) {
	if i := slices.Index(modeNames[:], word); i >= 0 {
		return Mode(i), nil
	}
	n, err := strconv.ParseUint(word, 10, 8)
	return Mode(n), err
}

// splitWords splits at blanks, undoes quotes and repeats WORD*N.
func splitWords(line string) ([]string, error) {
	var words []string
	for rest := strings.TrimSpace(line); rest != ""; rest = strings.TrimSpace(rest) {
		if quoted, err := strconv.QuotedPrefix(rest); err == nil {
			word, err := strconv.Unquote(quoted)
			if err != nil {
				return nil, err
			}
			words = append(words, word)
			rest = rest[len(quoted):]
			continue
		}

		word, _, _ := strings.Cut(rest, " ")
		rest = rest[len(word):]
		if w, times, ok := strings.Cut(word, "*"); ok {
			n, err := strconv.Atoi(times)
			if err != nil {
				return nil, err
			}
			word = strings.Repeat(w, n)
		}
		words = append(words, word)
	}
	return words, nil
}
