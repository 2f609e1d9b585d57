package logpos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// process has a record and one stream. Locks on files conflict within a process too, so a test can have several.
type process struct {
	*Record
	t      *testing.T
	stream *Stream
}

func start(t *testing.T, dirs ...string) *process {
	t.Helper()
	return startWith(t, Config{Dirs: dirs})
}

func startWith(t *testing.T, cfg Config) *process {
	t.Helper()
	r, err := Open(cfg)
	checktest.Err(t, err, nil)
	t.Cleanup(r.Close)
	return &process{Record: r, t: t}
}

// attach begins a stream to the master of a term in log 1, which has sent no index yet.
func (p *process) attach(term uint64) *process {
	p.t.Helper()
	p.stream = p.Stream()
	_, own := p.Seen()
	checktest.Err(p.t, p.Enter(own, Position{1, term, 0}), nil)
	return p.sees(fmt.Sprintf("attached {term: %d}", term))
}

func (p *process) sees(message string) *process {
	p.t.Helper()
	checktest.Err(p.t, note(p.t, p.stream, message), nil)
	return p
}

func (p *process) cover() *process {
	p.t.Helper()
	checktest.Err(p.t, p.stream.Cover(), nil)
	return p
}

func note(t *testing.T, s *Stream, message string) error {
	t.Helper()
	m := &gulmv1.SessionReply{}
	checktest.Err(t, prototext.Unmarshal([]byte(message), m), nil)
	return s.Note(m)
}

// describe returns each position as log/term/index.
func describe(seen *gulmv1.MachineSeen) string {
	var parts []string
	for _, p := range seen.GetPositions() {
		parts = append(parts, fmt.Sprintf("%d/%d/%d", p.GetLog(), p.GetTerm(), p.GetIndex()))
	}
	if seen.GetUnknown() {
		parts = append(parts, "unknown")
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

func (p *process) wantSeen(want string) {
	p.t.Helper()
	seen, _ := p.Seen()
	checktest.Equal(p.t, "seen", describe(seen), want)
}

// wantFiles checks what another process reads.
func wantFiles(t *testing.T, dir, want string) {
	t.Helper()
	p := start(t, dir)
	p.wantSeen(want)
	p.Close()
}

func TestSeen_CoversAllProcesses(t *testing.T) {
	dir := t.TempDir()
	a, b := start(t, dir), start(t, dir)
	a.wantSeen("")
	a.attach(1).sees("index: 5")
	b.attach(1).sees("index: 7")
	a.wantSeen("1/1/7")
	a.sees("replies {} newest_index: 9").sees("index: 8")
	b.wantSeen("1/1/9")
	a.Close()
	b.wantSeen("1/1/9")
	checktest.Equal(t, "newest", Newest(dir), Position{1, 1, 9})
	checktest.Err(t, note(t, a.stream, "replies {} index: 10"), live.ErrClosed)
}

// One process gets a late result of the former master, after the next one has checked the other process.
func TestSeen_LaterTermHidesNoOtherProcess(t *testing.T) {
	dir := t.TempDir()
	late := start(t, dir).attach(1).sees("index: 5")
	other := start(t, dir).attach(2).sees("index: 6")
	late.sees("replies {} index: 9")
	other.wantSeen("1/1/9 1/2/6")
}

func TestSeen_KeepsLogsApart(t *testing.T) {
	dir := t.TempDir()
	earlier := start(t, dir)
	checktest.Err(t, earlier.Enter(Position{}, Position{2, 1, 900}), nil)
	earlier.Close()
	p := start(t, dir).attach(1).sees("index: 5")
	p.wantSeen("1/1/5 2/1/900")
	p.cover().wantSeen("1/1/5")
}

func TestEnter_OnlyAfterACheck(t *testing.T) {
	p := start(t, t.TempDir()).attach(2).sees("index: 5")
	checktest.Err(t, note(t, p.Stream(), "attached {term: 3}"), errOtherTerm)

	_, checked := p.Seen()
	p.sees("replies {} index: 6")
	checktest.Err(t, p.Enter(checked, Position{1, 3, 7}), errOtherTerm)
	p.wantSeen("1/2/6")
	checktest.Err(t, p.Enter(checked, Position{1, 2, 7}), nil)
	checktest.Err(t, p.Enter(checked, Position{1, 2, 4}), nil)
	p.wantSeen("1/2/7")

	_, checked = p.Seen()
	checktest.Err(t, p.Enter(checked, Position{1, 1, 9}), errOtherTerm)
	checktest.Err(t, p.Enter(checked, Position{1, 3, 8}), nil)
	p.wantSeen("1/3/8")
}

// The daemon's session has seen less than one of its programs. A later loss may reach back between the two.
func TestEnter_KeepsTheIndex(t *testing.T) {
	p := start(t, t.TempDir()).attach(1).sees("index: 5")
	checktest.Err(t, note(t, p.Stream(), "attached {term: 1} replies {} index: 9"), nil)
	p.attach(2).wantSeen("1/2/9")
}

// A cluster that was bootstrapped again counts its terms from the start. A logout must still end.
func TestEnter_AnotherLog(t *testing.T) {
	p := start(t, t.TempDir()).attach(5).sees("index: 90")
	checktest.Err(t, p.Enter(Position{}, Position{2, 1, 3}), errOtherTerm)
	_, checked := p.Seen()
	checktest.Err(t, p.Enter(checked, Position{0, 1, 3}), errOtherTerm) // an older server does not name its log
	checktest.Err(t, p.Enter(checked, Position{2, 1, 3}), nil)
	p.wantSeen("2/1/3")
}

func TestNote_DropsResultsOfAnEarlierTerm(t *testing.T) {
	p := start(t, t.TempDir()).attach(1).sees("index: 5")
	former := p.stream
	p.attach(2)
	for _, message := range []string{"replies {}", "events {} newest_index: 9", "journals {}", "views {}", "index: 9"} {
		checktest.Err(t, note(t, former, message), errOtherTerm)
	}
	checktest.Err(t, note(t, former, "beat: 1"), nil)
	p.wantSeen("1/2/5")
}

func TestNote_ResultsWithoutAnIndexAreUnknown(t *testing.T) {
	dir := t.TempDir()
	p := start(t, dir).attach(1).sees("replies {}")
	wantFiles(t, dir, "1/1/0 unknown")
	checktest.Err(t, note(t, p.Stream(), "attached {term: 1} index: 4"), nil)
	wantFiles(t, dir, "1/1/4 unknown")
	p.sees("index: 5")
	wantFiles(t, dir, "1/1/5")

	p.sees("events {}").attach(1).sees("index: 6").cover()
	wantFiles(t, dir, "1/1/6")
}

// The first index of a stream may be older than what another stream has got meanwhile.
func TestCover_LeavesLaterResultsUnknown(t *testing.T) {
	p := start(t, t.TempDir()).attach(1)
	program := p.Stream()
	checktest.Err(t, note(t, program, "attached {term: 1} replies {}"), nil)
	p.sees("index: 5").cover().wantSeen("1/1/5 unknown")
	checktest.Err(t, note(t, program, "index: 6"), nil)
	p.wantSeen("1/1/6")
}

// call makes a call whose reply is already filled in, and returns the request that was sent.
func (p *process) call(req, reply any, meanwhile func() error) (sent any, err error) {
	err = p.Intercept(p.t.Context(), "", req, reply, nil, func(_ context.Context, _ string, req, _ any, _ *grpc.ClientConn, _ ...grpc.CallOption) error {
		sent = req
		return meanwhile()
	})
	return sent, err
}

func TestIntercept_LoginAndLogout(t *testing.T) {
	type request interface{ GetMachine() *gulmv1.MachineSeen }
	told := &gulmv1.LogPosition{Log: 1, Term: 2, Index: 8}
	for req, reply := range map[request]any{
		&gulmv1.LoginRequest{}:  &gulmv1.LoginReply{Position: told},
		&gulmv1.LogoutRequest{}: &gulmv1.LogoutReply{Position: told},
	} {
		dir := t.TempDir()
		p := startWith(t, Config{Dirs: []string{dir}, BootID: "boot", Hardware: "board"}).attach(1).sees("index: 5")
		_, err := p.call(req, reply, func() error { return context.Canceled })
		checktest.Err(t, err, context.Canceled)
		_, err = p.call(req, reply, func() error { return note(t, p.stream, "replies {} index: 6") })
		checktest.Err(t, err, errOtherTerm)
		wantFiles(t, dir, "1/1/6")

		sent, err := p.call(req, reply, func() error { return nil })
		checktest.Err(t, err, nil)
		wantFiles(t, dir, "1/2/8")
		machine := sent.(request).GetMachine()
		checktest.Equal(t, "sent", describe(machine)+" "+machine.GetBootId()+" "+machine.GetHardware(), "1/1/6 boot board")
		checktest.Equal(t, "the caller's request", req.GetMachine(), nil)
	}
}

func TestIntercept_ReplyWithoutAPosition(t *testing.T) {
	p := start(t, t.TempDir()).attach(1).sees("index: 5")
	for req, reply := range map[any]any{&gulmv1.LoginRequest{}: &gulmv1.LoginReply{}, &gulmv1.NodesRequest{}: &gulmv1.NodesReply{}} {
		_, err := p.call(req, reply, func() error { return nil })
		checktest.Err(t, err, nil)
	}
	p.wantSeen("1/1/5")
}
