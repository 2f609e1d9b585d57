package state_test

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// TestMain makes rapid's sequences longer; its flags still win.
func TestMain(m *testing.M) {
	if err := flag.Set("rapid.steps", "60"); err != nil {
		panic(err)
	}
	if !proctest.Full() { // at full size the heap is too large to collect less often
		proctest.TuneForSimulation()
	}
	m.Run()
}

// cluster applies commands to one state, each at the next log index.
type cluster struct {
	testing.TB
	*state.State
	next uint64
}

// newCluster begins with a master of term 1.
func newCluster(t testing.TB, limits state.Limits) *cluster {
	t.Helper()
	c := &cluster{t, state.New(), 0}
	c.must(state.BeginTerm{Term: 1, Server: "s1", Limits: limits})
	return c
}

// do applies a command and checks the state afterwards, also if the command is refused.
func (c *cluster) do(command state.Command) state.Result {
	c.Helper()
	c.next++
	r := c.Apply(c.next, int64(c.next)*10, command)
	if err := loads(c.State); err != nil {
		c.Fatalf("after %T %+v: %v", command, command, err)
	}
	return r
}

// must applies a command that must not be refused.
func (c *cluster) must(command state.Command) state.Result {
	c.Helper()
	r := c.do(command)
	if r.Reason != reason.None {
		c.Fatalf("%T %+v is refused: %v", command, command, r.Reason)
	}
	return r
}

// survives checks that the state comes back from a snapshot as it is.
func (c *cluster) survives() {
	c.Helper()
	again, err := reread(c.State)
	if err == nil {
		err = same(c.State, again)
	}
	if err != nil {
		c.Fatal(err)
	}
}

func login(node, boot string, id byte) state.Login {
	return state.Login{LoginRequest: member.LoginRequest{
		Node: node, BootID: boot, LoginID: member.LoginID{id}, Process: "lockd", Hardware: "name=" + node,
	}}
}

// enter logs a node in and joins lockspace 1.
func (c *cluster) enter(node string) uint64 {
	c.Helper()
	session := c.must(login(node, "boot1", 1)).Login.Number
	c.ask(session, state.Request{Op: state.OpJoin, Name: []byte("gfs")})
	return session
}

// ask sends the next request of a session and returns its reply.
func (c *cluster) ask(session uint64, req state.Request) lock.Reply {
	c.Helper()
	reply, _ := c.send(session, req)
	return reply
}

// send is ask with everything else that the request brought about.
func (c *cluster) send(session uint64, req state.Request) (lock.Reply, state.Result) {
	c.Helper()
	req.Seq = c.Applied(session) + 1
	r := c.do(batch(group(session, 0, req)))
	if len(r.Replies) != 1 || r.Replies[0].Session != session || r.Replies[0].Seq != req.Seq {
		c.Fatalf("request %+v has replies %+v", req, r.Replies)
	}
	return r.Replies[0].Reply, r
}

// lockOn asks for lock 1 of a session, in lockspace 1.
func lockOn(name string, m lock.Mode) state.Request {
	return state.Request{Op: state.OpLock, Lock: 1, Lockspace: 1, Name: []byte(name), Mode: m}
}

func batch(groups ...state.Group) *state.Batch { return &state.Batch{Groups: groups} }

func group(session, confirmed uint64, requests ...state.Request) state.Group {
	return state.Group{Session: session, Confirmed: confirmed, Requests: requests}
}

// incarnation returns the newest incarnation of a node.
func (c *cluster) id(node string) member.NodeID { return nodeIDOf(c.State, node) }

func nodeIDOf(s *state.State, node string) member.NodeID {
	n, _ := s.Members().Node(node)
	return member.NodeID{Node: node, Incarnation: n.Incarnation}
}

// expire declares the present incarnation of a node dead.
func (c *cluster) expire(node string) member.NodeID {
	c.Helper()
	l := c.id(node)
	c.must(state.Expire{Term: c.Term(), NodeID: l, Seen: c.next, Reason: "silent"})
	return l
}

// fence reports that the fence of an expired node has succeeded.
func (c *cluster) fence(node string) state.Result {
	c.Helper()
	return c.must(state.FenceSucceeded{Term: c.Term(), NodeID: c.id(node), By: "power/apc"})
}

// picture is a state as values, which can be compared, printed, changed and restored.
type picture struct {
	Image     state.Image
	Resources []lock.ResourceState
	Locks     uint64
}

func pictureOf(s *state.State) picture {
	c := s.Clone()
	p := picture{Image: c.Image(), Locks: c.Locks().Digest()}
	for f := range c.Locks().Ranges().Walk() {
		own := *f
		ownSlices(reflect.ValueOf(&own).Elem())
		for i := range own.Waits {
			own.Waits[i].Wait = 0 // a place in this replica's memory
		}
		p.Image.RangeFiles = append(p.Image.RangeFiles, own)
	}
	for r := range c.Locks().Walk {
		own := *r
		ownSlices(reflect.ValueOf(&own).Elem())
		p.Resources = append(p.Resources, own)
	}
	ownSlices(reflect.ValueOf(&p.Image).Elem())

	slices.SortFunc(p.Image.RangeFiles, func(a, b byterange.FileState) int {
		return cmp.Or(cmp.Compare(a.Lockspace, b.Lockspace), bytes.Compare(a.Name, b.Name), cmp.Compare(fmt.Sprint(a.Flock), fmt.Sprint(b.Flock)))
	})
	slices.SortFunc(p.Resources, func(a, b lock.ResourceState) int {
		return cmp.Or(cmp.Compare(a.Lockspace, b.Lockspace), bytes.Compare(a.Name, b.Name))
	})
	return p
}

// ownSlices copies the slices in a value, at every depth, so that it shares nothing. Empty
// ones become nil, or states that are the same would compare as different.
func ownSlices(v reflect.Value) {
	switch v.Kind() {
	case reflect.Slice:
		own := reflect.Zero(v.Type())
		if v.Len() > 0 {
			own = reflect.AppendSlice(own, v)
		}
		v.Set(own)
		for i := range v.Len() {
			ownSlices(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			ownSlices(v.Field(i))
		}
	default:
	}
}

// restored rebuilds the state, which shares nothing with the picture.
func (p *picture) restored() (*state.State, error) {
	img := p.Image
	ownSlices(reflect.ValueOf(&img).Elem())
	return state.FromImage(img, func(yield func(*lock.ResourceState) bool) {
		for i := range p.Resources {
			if !yield(&p.Resources[i]) {
				return
			}
		}
	})
}

// same compares two states in everything there is.
func same(a, b *state.State) error {
	if a.Digest() != b.Digest() || a.Index() != b.Index() {
		return fmt.Errorf("digest %x at index %d, and %x at %d", a.Digest(), a.Index(), b.Digest(), b.Index())
	}
	p, q := pictureOf(a), pictureOf(b)
	if !reflect.DeepEqual(p, q) {
		return fmt.Errorf("states differ: %s", gocmp.Diff(p, q))
	}
	return nil
}

// reread writes a state as a snapshot and reads it again.
func reread(s *state.State) (*state.State, error) {
	var b bytes.Buffer
	if err := codec.WriteSnapshot(&b, s.Clone()); err != nil {
		return nil, err
	}
	return codec.ReadSnapshot(&b)
}

// loads checks a state, and that a server could start from it: restoring rejects more than Check does.
func loads(s *state.State) error {
	if err := s.Check(); err != nil {
		return err
	}
	img := s.Clone().Image()
	for f := range s.Locks().Ranges().Walk() {
		own := *f
		ownSlices(reflect.ValueOf(&own).Elem())
		img.RangeFiles = append(img.RangeFiles, own)
	}
	_, err := state.FromImage(img, s.Locks().Walk)
	return err
}

// decoded sends a command through the log.
func decoded(c state.Command) (state.Command, error) {
	_, again, err := codec.Decode(codec.Encode(1, c))
	return again, err
}

// beside has, for each mode, the modes that may be held beside it, as in the DLM's table.
var beside = [...]string{
	lock.NL: "NL CR CW PR PW EX",
	lock.CR: "NL CR CW PR PW",
	lock.CW: "NL CR CW",
	lock.PR: "NL CR PR",
	lock.PW: "NL CR",
	lock.EX: "NL",
}

func compatible(a, b lock.Mode) bool { return strings.Contains(beside[a], b.String()) }

// resourceOf returns the resource of this name in the first lockspace, and false if there is none.
func resourceOf(t *lock.Table, name []byte) (found lock.ResourceState, ok bool) {
	for r := range t.Walk {
		if r.Lockspace == 1 && string(r.Name) == string(name) {
			found, ok = *r, true
			found.Locks = slices.Clone(r.Locks)
			break
		}
	}
	return found, ok
}

// rejects applies a command that must be rejected.
func (c *cluster) rejects(command state.Command, want reason.Reason) {
	c.Helper()
	if got := c.do(command).Reason; got != want {
		c.Fatalf("%T %+v: %q, want %q", command, command, got, want)
	}
}

// expect sends a request in lockspace 1, and checks why it is rejected, or with reason.None that it is not.
func (c *cluster) expect(session uint64, req state.Request, want reason.Reason) lock.Reply {
	c.Helper()
	req.Lockspace = 1
	reply := c.ask(session, req)
	if reply.Reason != want {
		c.Fatalf("session %d, %+v: %q, want %q", session, req, reply.Reason, want)
	}
	return reply
}

// restart replaces the state by its snapshot.
func (c *cluster) restart() {
	c.Helper()
	var err error
	if c.State, err = reread(c.State); err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) nodeOf(name string) member.Node {
	n, _ := c.Members().Node(name)
	return n
}

// leaveOrphan lets another session of a node take a persistent lock in lockspace 1, and log out.
func (c *cluster) leaveOrphan(node string, shutdown bool) {
	c.Helper()
	session, req := c.must(login(node, "boot1", 9)).Login.Number, lockOn(node, lock.EX)
	req.Flags = lock.Persistent
	c.expect(session, state.Request{Op: state.OpJoin, Name: []byte("gfs")}, reason.None)
	c.expect(session, req, reason.None)
	c.must(state.Logout{Session: session, Shutdown: shutdown})
}
