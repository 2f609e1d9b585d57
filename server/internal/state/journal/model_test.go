package journal

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/statetest"
)

const (
	modelSpace    = 7
	modelJournals = 3
	modelNodes    = 4
)

// cluster is what is true of the machines, independent of the ledger.
type cluster struct {
	ledger  Ledger
	entries *retained.Table
	policy  retained.Policy
	index   uint64

	ids     [modelNodes]uint64   // incarnations so far
	running [modelNodes]*machine // nil for a node that is not logged in
	// failed may still be running: their fence has not succeeded, or, under PolicyManual, no
	// operator has acknowledged that they are gone.
	failed []*machine
	// left are the journals that were left dirty and whose locks are not released.
	left []leftJournal

	replays, released, acknowledged int
}

// machine is one incarnation of a node, with one session.
type machine struct {
	member.NodeID
	session   uint64
	fenced    bool
	mounts    bool // it has asked for a mount and not ended it
	spectator bool
	first     bool // it replays all journals
	own       int  // the journal that it has mounted, NoJID for none
	replays   []int
}

type leftJournal struct {
	session  uint64
	jid      int
	replayed bool
}

func newCluster(policy retained.Policy) *cluster {
	entries := &retained.Table{}
	return &cluster{ledger: New(entries), entries: entries, policy: policy}
}

// mayWrite reports whether a machine may be writing into a journal.
func (m *machine) mayWrite(jid int) bool {
	return m.own == jid || m.first || slices.Contains(m.replays, jid)
}

// endMount is for a machine that has stopped using the file system.
func (m *machine) endMount() {
	*m = machine{NodeID: m.NodeID, session: m.session, own: NoJID}
}

// pick chooses a number from 0 to n-1.
type pick func(n int) int

// steps are what can happen to the machine of a node that is logged in.
var steps = []func(c *cluster, m *machine, p pick) error{
	(*cluster).mount, (*cluster).mount, (*cluster).reportAllReplayed, (*cluster).reportAllReplayed,
	(*cluster).reportRecovered, (*cluster).reportRecovered, (*cluster).unmount, (*cluster).withdraw, (*cluster).fail,
}

// step lets something happen to a node, and checks the consequences.
func (c *cluster) step(node int, p pick) error {
	c.index++
	c.ledger.Begin(c.index, int64(c.index))
	name := string(rune('a' + node))
	m := c.running[node]
	var err error
	switch {
	case m != nil:
		err = steps[p(len(steps))](c, m, p)
	case c.waitsForFence(name):
		c.fence(name)
	default:
		c.logIn(node, name)
	}
	if err == nil && p(6) == 0 {
		c.acknowledge(name)
	}
	if err != nil {
		return fmt.Errorf("node %s: %w", name, err)
	}
	return c.settle()
}

func (c *cluster) logIn(node int, name string) {
	c.ids[node]++
	c.running[node] = &machine{NodeID: member.NodeID{Node: name, Incarnation: c.ids[node]}, session: c.index, own: NoJID}
}

func (c *cluster) waitsForFence(node string) bool {
	return slices.ContainsFunc(c.failed, func(m *machine) bool { return m.Node == node && !m.fenced })
}

// fence is for a fence that succeeded. Under PolicyManual that does not show that the machine
// has stopped.
func (c *cluster) fence(node string) {
	c.entries.FenceSucceeded(node)
	for _, m := range c.failed {
		m.fenced = m.fenced || m.Node == node
	}
	if c.policy != retained.PolicyManual {
		c.removeFailed(node)
	}
}

// acknowledge is for an operator who says that all earlier incarnations are gone.
func (c *cluster) acknowledge(node string) {
	if c.waitsForFence(node) {
		c.fence(node)
	}
	c.entries.Acknowledged(node)
	c.acknowledged += c.removeFailed(node)
}

func (c *cluster) removeFailed(node string) int {
	before := len(c.failed)
	c.failed = slices.DeleteFunc(c.failed, func(m *machine) bool { return m.Node == node })
	return before - len(c.failed)
}

func (c *cluster) mount(m *machine, p pick) error {
	spectator := p(6) == 0
	journaled := 0
	for _, o := range c.running {
		if o != nil && o.mounts && !o.spectator {
			journaled++
		}
	}
	want := reason.None
	switch {
	case m.mounts:
		want = reason.Mounted
	case !spectator && journaled >= modelJournals:
		want = reason.NoJournal
	}

	got, why := c.ledger.Mount(MountRequest{
		Lockspace: modelSpace, Session: m.session, NodeID: m.NodeID, Spectator: spectator, Journals: modelJournals,
	})
	if why == reason.None {
		m.mounts = true
		m.spectator = spectator
		m.own = got.JID
		m.first = got.State == First
	}
	return expect("mount", why, want)
}

func (c *cluster) reportAllReplayed(m *machine, _ pick) error {
	why := c.ledger.AllReplayed(modelSpace, m.session)
	err := expectIf("all journals replayed", why, m.first, reason.NotRecovering)
	if m.first {
		m.first = false
		c.markReplayed(func(int) bool { return true })
	}
	return err
}

// reportRecovered reports the replay of a journal, of one that the machine replays if there is
// any.
func (c *cluster) reportRecovered(m *machine, p pick) error {
	jid := p(modelJournals)
	if len(m.replays) > 0 {
		jid = m.replays[0]
	}
	failure := ""
	if p(4) == 0 {
		failure = "i/o error"
	}

	why := c.ledger.Recovered(modelSpace, m.session, jid, failure)
	err := expectIf("journal recovered", why, len(m.replays) > 0, reason.NotRecovering)
	if len(m.replays) > 0 {
		m.replays = m.replays[1:]
		c.markReplayed(func(replayed int) bool { return replayed == jid && failure == "" })
	}
	return err
}

func (c *cluster) markReplayed(match func(jid int) bool) {
	for i := range c.left {
		if match(c.left[i].jid) {
			c.left[i].replayed = true
		}
	}
}

func (c *cluster) unmount(m *machine, _ pick) error {
	err := expectIf("unmount", c.ledger.Unmount(modelSpace, m.session), m.mounts, reason.NotMounted)
	m.endMount()
	return err
}

func (c *cluster) withdraw(m *machine, _ pick) error {
	if _, mounted := c.ledger.Abandon(modelSpace, m.session, c.policy, false); mounted != m.mounts {
		return fmt.Errorf("withdrawal from a mount %v, want %v", mounted, m.mounts)
	}
	c.leaveJournal(m)
	m.endMount()
	return nil
}

// fail is for a silent node. Its machine may go on.
func (c *cluster) fail(m *machine, _ pick) error {
	failNode(&c.ledger, c.entries, m.NodeID, c.policy)
	c.leaveJournal(m)
	c.failed = append(c.failed, m)
	c.running[slices.Index(c.running[:], m)] = nil
	return nil
}

func (c *cluster) leaveJournal(m *machine) {
	if m.own != NoJID {
		c.left = append(c.left, leftJournal{session: m.session, jid: m.own})
	}
}

// settle releases what waits for nothing any more, tells the machines of their events, and
// checks that this is right.
func (c *cluster) settle() error {
	for _, e := range c.entries.All() {
		if e.Until != 0 || e.Replayer {
			continue
		}
		i := slices.Index(c.left, leftJournal{e.Session, e.JID, true})
		mayRun := func(m *machine) bool { return m.Node == e.Node && m.Incarnation >= e.Incarnation }
		if i < 0 || slices.ContainsFunc(c.failed, mayRun) {
			return fmt.Errorf("locks of %+v are released too early: left %+v", e, c.left)
		}
		c.left = slices.Delete(c.left, i, i+1)
		c.released++
	}
	c.entries.Remove(c.entries.Due())
	c.ledger.Assign()

	for _, e := range c.ledger.TakeEvents() {
		i := slices.IndexFunc(c.running[:], func(m *machine) bool { return m != nil && m.session == e.Session })
		if i < 0 || !c.running[i].mounts {
			return fmt.Errorf("%+v is for a session that mounts nothing", e)
		}
		m := c.running[i]
		if e.Kind == EventRecover {
			m.replays = append(m.replays, e.JID)
			c.replays++
		} else {
			m.own = e.JID
			m.first = e.First
		}
	}
	return c.check()
}

// check returns an error if two machines may write into one journal, or the ledger is
// inconsistent.
func (c *cluster) check() error {
	for jid := range modelJournals {
		var writers []member.NodeID
		for _, m := range slices.Concat(c.running[:], c.failed) {
			if m != nil && m.mayWrite(jid) {
				writers = append(writers, m.NodeID)
			}
		}
		if len(writers) > 1 {
			return fmt.Errorf("%v may write into journal %d", writers, jid)
		}
	}
	return checkAll(&c.ledger, c.entries)
}

// finish ends all mounts and failures and lets one node mount: that releases everything.
func (c *cluster) finish() error {
	for i, m := range c.running {
		if m != nil {
			c.ledger.Unmount(modelSpace, m.session)
			c.running[i] = nil
		}
		c.acknowledge(string(rune('a' + i)))
	}
	if err := c.settle(); err != nil {
		return err
	}

	c.index++
	c.logIn(0, "a")
	m := c.running[0]
	for _, do := range []func(*machine, pick) error{c.mount, c.reportAllReplayed, c.unmount} {
		if err := do(m, func(n int) int { return n - 1 }); err != nil {
			return err
		}
		if err := c.settle(); err != nil {
			return err
		}
	}
	if len(c.left) > 0 || len(c.entries.All()) > 0 || len(c.ledger.Spaces()) > 0 {
		return fmt.Errorf("never released: %+v, entries %+v, lockspaces %+v", c.left, c.entries.All(), c.ledger.Spaces())
	}
	return nil
}

func expect(request string, got, want reason.Reason) error {
	if got != want {
		return fmt.Errorf("%s: %v, want %v", request, got, want)
	}
	return nil
}

// expectIf expects a request to succeed if allowed, and otherwise to be refused.
func expectIf(request string, got reason.Reason, allowed bool, otherwise reason.Reason) error {
	if allowed {
		otherwise = reason.None
	}
	return expect(request, got, otherwise)
}

// play makes random steps and then ends everything.
func (c *cluster) play(p pick, n int) error {
	for range n {
		if err := c.step(p(modelNodes), p); err != nil {
			return fmt.Errorf("step %d: %w\n%+v\n%+v", c.index, err, c.ledger.Spaces(), c.entries.All())
		}
	}
	return c.finish()
}

// TestModel: in any order of events no two machines may write into one journal, and locks are
// released once, after the fence or the acknowledgement and the replay.
func TestModel(t *testing.T) {
	statetest.CheckProperty(t, proctest.FirstSeed(t, 1), 100, func(t *rapid.T) {
		p := func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "n") }
		if err := newCluster(retained.Policy(p(2))).play(p, rapid.IntRange(1, 200).Draw(t, "steps")); err != nil {
			t.Fatal(err)
		}
	})
}

// TestModel_bulk makes long runs from fixed seeds, and checks that they reach recoveries.
func TestModel_bulk(t *testing.T) {
	replays, released, acknowledged := 0, 0, 0
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < 160; seed++ {
		c := newCluster(retained.Policy(seed % 2))
		if err := c.play(rand.New(rand.NewPCG(seed, 3)).IntN, 400); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		replays += c.replays
		released += c.released
		acknowledged += c.acknowledged
	}
	t.Logf("%d replays, %d entries released, %d failures acknowledged", replays, released, acknowledged)
	if proctest.FixedSeeds() && (replays < 150 || released < 500 || acknowledged < 100) {
		t.Error("the runs reach too few recoveries")
	}
}

// checkAll checks the ledger and the entries, and that both are the same after a snapshot.
func checkAll(l *Ledger, entries *retained.Table) error {
	if err := entries.Check(); err != nil {
		return err
	}
	if err := l.Check(); err != nil {
		return err
	}

	var spaces []Space
	for _, p := range l.Spaces() {
		var read Space
		if err := record.Read(record.Append(nil, &p), &read); err != nil {
			return fmt.Errorf("its snapshot cannot be read: %w", err)
		}
		spaces = append(spaces, read)
	}
	restored := New(entries)
	if err := restored.Restore(spaces); err != nil {
		return fmt.Errorf("its snapshot is refused: %w", err)
	}
	if !reflect.DeepEqual(restored.Spaces(), l.Copy()) {
		return fmt.Errorf("its snapshot has other lockspaces: %+v", restored.Spaces())
	}
	return nil
}
