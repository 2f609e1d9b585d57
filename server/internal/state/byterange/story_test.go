package byterange

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/proto/goldentest"
	"lock_gulmd/server/internal/state/reason"
)

// TestStory plays the files of testdata. Each begins with an empty table; an indented line is what
// the command before it answers.
//
//	lock OWNER FILE RANGE KIND [ID [fair]]   waits as ID if one is given
//	flock OWNER FILE KIND [ID]
//	unlock OWNER FILE [RANGE]                without a range a lock of flock
//	test OWNER FILE RANGE KIND [LIMIT]
//	cancel SESSION ID...
//	close OWNER [FILE]
//	retain SESSION ENTRY                     release ENTRY...
//	room N                                   for the following commands
//	show FILE
//
// An OWNER is SESSION/NUMBER, a RANGE is FIRST-LAST, or FIRST- to infinity.
func TestStory(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no stories: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			data, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			goldentest.Check(t, file, tell(t, string(data)))
		})
	}
}

// tell plays a story and returns it with the answers that were given.
func tell(t *testing.T, script string) string {
	t.Helper()
	var out strings.Builder
	s := &story{at: Step{Room: -1}}
	for line := range strings.Lines(script) {
		if strings.HasPrefix(line, "    ") {
			continue
		}
		out.WriteString(line)
		if s.words = strings.Fields(line); len(s.words) == 0 || s.words[0][0] == '#' {
			continue
		}

		s.at.Grants = nil
		answer := s.run(s.next())
		if err := s.Check(s.at.Token); err != nil || len(s.words) > 0 {
			t.Fatalf("%s: %v, left: %q", line, err, s.words)
		}
		for _, g := range s.at.Grants {
			answer += fmt.Sprintf("%s granted as %d\n", showOwner(g.Owner), g.ID)
		}
		for line := range strings.Lines(answer) {
			out.WriteString("    " + line)
		}
	}
	return out.String()
}

type story struct {
	Table
	at    Step
	words []string
}

func (s *story) next() string {
	if len(s.words) == 0 {
		return ""
	}
	word := s.words[0]
	s.words = s.words[1:]
	return word
}

func parse(word string) uint64 {
	if word == "" {
		return 0
	}
	n, err := strconv.ParseUint(word, 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

func (s *story) number() uint64 { return parse(s.next()) }

func (s *story) owner() Owner {
	session, number, _ := strings.Cut(s.next(), "/")
	return Owner{Session: parse(session), Number: parse(number)}
}

func (s *story) span() Span {
	first, last, _ := strings.Cut(s.next(), "-")
	if last == "" {
		last = strconv.Itoa(Max)
	}
	return Span{Start: parse(first), End: parse(last)}
}

func (s *story) file() File { return File{Lockspace: 1, Name: []byte(s.next())} }

func (s *story) kind() Kind {
	if s.next() == "write" {
		return Write
	}
	return Read
}

func (s *story) run(command string) string {
	switch command {
	case "lock", "flock":
		req := Request{Owner: s.owner(), File: s.file()}
		if req.File.Flock = command == "flock"; !req.File.Flock {
			req.Span = s.span()
		}
		req.Kind, req.ID = s.kind(), s.number()
		req.Wait, req.Fair = req.ID != 0, s.next() == "fair"
		return showReply(s.Lock(&s.at, req))
	case "unlock":
		o, f := s.owner(), s.file()
		f.Flock = len(s.words) == 0
		span := s.span()
		return showReason("unlocked", s.Unlock(&s.at, o, f, span.Start, span.End))
	case "test":
		return s.test()
	case "cancel":
		session, ids := s.number(), []uint64{}
		for len(s.words) > 0 {
			ids = append(ids, s.number())
		}
		return fmt.Sprintln(s.Cancel(&s.at, session, ids...), "cancelled")
	case "close":
		if o := s.owner(); len(s.words) > 0 {
			s.CloseFile(&s.at, o, s.file())
		} else {
			s.CloseOwner(&s.at, o, nil)
		}
	case "retain":
		return fmt.Sprintln(s.Retain(&s.at, s.number(), uint32(s.number()), nil), "retained")
	case "release":
		var entries []uint32
		for len(s.words) > 0 {
			entries = append(entries, uint32(s.number()))
		}
		return fmt.Sprintln(s.Release(&s.at, entries, nil), "released")
	case "room":
		s.at.Room = int(s.number())
	case "show":
		return s.show(s.next())
	default:
		panic("no command " + command)
	}
	return ""
}

func showReason(done string, why reason.Reason) string {
	if why != reason.None {
		return fmt.Sprintf("refused %v\n", why)
	}
	return done + "\n"
}

func showReply(r Reply) string {
	return showReason([...]string{Granted: "granted", Queued: "queued"}[r.Outcome%3], r.Reason)
}

func showOwner(o Owner) string {
	if o.Entry != 0 {
		return fmt.Sprintf("%d/%d (entry %d)", o.Session, o.Number, o.Entry)
	}
	return fmt.Sprintf("%d/%d", o.Session, o.Number)
}

func showSpan(s Span) string {
	last := ""
	if s.End < Max {
		last = strconv.FormatUint(s.End, 10)
	}
	return fmt.Sprintf("%d-%s %s", s.Start, last, [...]string{"read", "write"}[s.Kind])
}

func (s *story) test() string {
	o, f, span := s.owner(), s.file(), s.span()
	span.Kind = s.kind()
	found, more := s.Test(o, f, span, Page{Limit: int(s.number())})
	answer := ""
	for _, c := range found {
		answer += showOwner(c.Owner) + " holds " + showSpan(c.Span) + "\n"
	}
	if more {
		answer += "and more\n"
	}
	if answer == "" {
		return "free\n"
	}
	return answer
}

// show lists what is held in a file and what waits there, with all that blocks it.
func (s *story) show(name string) string {
	answer := ""
	for f := range s.Walk() {
		if string(f.Name) != name {
			continue
		}
		for _, r := range f.Ranges {
			answer += showOwner(r.Owner) + " holds " + showSpan(r.Span) + "\n"
		}
		for _, w := range f.Waits {
			var by []string
			for c := range s.Blockers(w.Wait) {
				by = append(by, showOwner(c.Owner))
				if c.ID != 0 {
					by[0] += ", whose turn comes first"
				}
			}
			answer += fmt.Sprintf("%s wants %s, blocked by %s\n", showOwner(w.Owner), showSpan(w.Span), strings.Join(by, ", "))
		}
	}
	if answer == "" {
		return "nothing\n"
	}
	return answer
}
