package dlm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"path"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// world has simulated machines with a kernel's DLM each, and the views of their lockspaces. It reports what a real
// kernel does not forgive.
type world struct {
	t  *testing.T
	mu sync.Mutex
	// machines by number of the node: the present boot of each.
	machines map[int]*testMachine
	groups   map[string]*group
	// networks is how many addresses each node has.
	networks int
	// fenceTime is how long a fence takes.
	fenceTime time.Duration
	// broken are the pairs of nodes without a path between them, the lower number first.
	broken map[[2]int]bool
	// filtered are the pairs of nodes of which the first cannot open a connection to the second. Pings pass.
	filtered map[[2]int]bool
	// pingsPass: a broken path lets pings through.
	pingsPass bool
	// closed: the kernels have no connections while they are stopped.
	closed bool
	// onStart is called with mu held before a kernel is started; it may be nil.
	onStart func()
	// masterAt is until when Nodes waits for a master.
	masterAt time.Time
	// level2: every change of the members interrupts a view that is starting.
	level2 bool
	// lag returns how long a kernel's thread takes to read a start. It is called with mu held, and may be nil.
	lag func(*testMachine) time.Duration
	// slotless is the lockspace whose user recovers failed members by their node ID, if any.
	slotless string
	// onBoot is called with mu held for each further boot; it may be nil.
	onBoot func(*testMachine)
}

func newWorld(t *testing.T, nodes int) *world {
	w := &world{t: t, machines: map[int]*testMachine{}, groups: map[string]*group{}, fenceTime: time.Second, networks: 1, broken: map[[2]int]bool{}}
	w.filtered = map[[2]int]bool{}
	for n := 1; n <= nodes; n++ {
		w.boot(n)
	}
	return w
}

// testMachine is one boot of a node.
type testMachine struct {
	w           *world
	number      int
	incarnation uint64
	// logouts counts those of the node daemon that have kept the incarnation, as on the machine of a lock server.
	logouts uint64
	dead    bool
	runDir  string
	daemon  *Controller
	logged  proctest.Log

	files  map[string]string
	dirs   map[string]bool
	seq    int
	seqs   map[int]int // of comms/N, by its name
	peers  map[int]int // the same by its file nodeid, which is how the kernel finds it
	fresh  map[string]bool
	spaces map[string]*dlm
	log    []string
	queue  []Event
	arrive chan struct{}
	pings  pings
	// uses and answers are what the daemon has told the servers.
	uses    map[string]string
	oldGFS2 bool
	storage map[string]*gulmv1.KernelStorage
	answers []*gulmv1.KernelLocks
	serves  bool // byte ranges of files
	// refused is the error with which the next mount fails.
	refused string
	// abandons are the stages at which its next recoveries fail.
	abandons []stage
	// minor is the second number of the version of Linux 6.
	minor int
	// oldDaemon: its daemon acts like one of release 22a83ccc, which checks no path and knows slots by the status only.
	oldDaemon bool
	// survivesOops: its next daemon has PanicOnOops off.
	survivesOops bool
}

// dlm is a lockspace of a simulated kernel.
type dlm struct {
	asked   string // what event_done is to answer
	answers chan string
	running bool
	starts  int
	status  uint64
	members map[int]*joined
	slots   bool
	used    bool  // a recovery has finished: it may have a journal
	left    bool  // cleanly
	failed  []int // reported to the file system, by node
	list    []int // of the newest start
	// withdrawn: it leaves without writing back its journal.
	withdrawn bool
	// releaseRecover are the members for which that file was written since the last start.
	releaseRecover []int
	// gone are the members whose entry was removed since the last start.
	gone []int
	// unread is the start that the kernel's thread has not read yet, or nil.
	unread *startArgs
	// recovery is the number of the start that the thread works on, 0 while it is idle.
	recovery int
}

// joined is a member as another kernel has added it.
type joined struct {
	seq         int // of its entry in comms
	testMachine *testMachine
	dlm         *dlm
	slot        bool // it has been given one
}

func (w *world) boot(number int) *testMachine {
	w.mu.Lock()
	defer w.mu.Unlock()
	incarnation := uint64(1)
	if old := w.machines[number]; old != nil {
		incarnation = old.incarnation + 1
	}
	m := &testMachine{
		w: w, number: number, incarnation: incarnation, runDir: proctest.MemoryDir(w.t), files: map[string]string{}, dirs: map[string]bool{dlmConfig: true, lockspaces: true, path.Clean(sctp): true},
		seqs: map[int]int{}, peers: map[int]int{}, fresh: map[string]bool{}, spaces: map[string]*dlm{}, arrive: make(chan struct{}, 1),
	}
	m.files[cluster+"/log_info"] = "1"
	if old := w.machines[number]; old != nil {
		m.minor = old.minor
	}
	if w.onBoot != nil {
		w.onBoot(m)
	}
	w.machines[number] = m
	return m
}

// process is a process of the node daemon, which may be killed at any write to the kernel.
type process struct {
	*testMachine
	writes atomic.Int64 // until it is killed
}

var errKilled = errors.New("killed")

func (p *process) kill(write func() error) error {
	switch left := p.writes.Add(-1); {
	case left < 0:
		return errKilled
	case left == 0:
		_ = write()
		return errKilled
	}
	return write()
}

func (p *process) WriteFile(path, value string) error {
	return p.kill(func() error { return p.testMachine.WriteFile(path, value) })
}

func (p *process) Mkdir(path string) error {
	return p.kill(func() error { return p.testMachine.Mkdir(path) })
}

func (p *process) Rmdir(path string) error {
	return p.kill(func() error { return p.testMachine.Rmdir(path) })
}

// start starts the node daemon.
func (m *testMachine) start() { m.startFor(math.MaxInt64) }

// startFor starts a node daemon that is killed at a write to the kernel.
func (m *testMachine) startFor(writes int64) {
	m.w.t.Helper()
	p := &process{testMachine: m}
	p.writes.Store(writes)
	m.startOn(p)
}

// startOn starts a node daemon that reaches the machine's kernel through k.
func (m *testMachine) startOn(k Kernel) {
	m.w.t.Helper()
	c, err := New(Config{
		Cluster: "c", Node: fmt.Sprint("n", m.number), RunDir: m.runDir, Kernel: k, Log: slog.New(slog.NewTextHandler(io.MultiWriter(m.w.t.Output(), &m.logged), nil)).With("node", m.number),
		Waits: &nodewait.List{}, PanicOnOops: !m.survivesOops,
	})
	if err != nil {
		m.w.t.Fatal(err)
	}
	m.change(func() { m.daemon = c })
	c.Start(m)
}

// crash ends the machine. The views learn it, and its fence.
func (m *testMachine) crash() {
	m.w.mu.Lock()
	m.dead = true
	for _, g := range m.w.groups {
		g.fail(m)
	}
	daemon := m.daemon
	m.w.mu.Unlock()
	daemon.Close()
	if err := daemon.Err(); err != nil && strings.Contains(err.Error(), "journals of "+m.w.slotless+":") {
		m.w.t.Errorf("node %d asks for its fence without need: %v", m.number, err)
	}
}

// mount joins a lockspace, and returns when the kernel has recovered.
func (m *testMachine) mount(name string) {
	m.ask(name, "online")
	for began := time.Now(); !m.mounted(name); {
		if time.Since(began) > time.Minute {
			m.w.t.Errorf("node %d: %s does not recover", m.number, name)
			return
		}
		time.Sleep(time.Millisecond)
	}
}

func (m *testMachine) mounted(name string) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return m.dead || m.spaces[name] == nil || m.spaces[name].status&recovered != 0
}

func (m *testMachine) umount(name string) { m.ask(name, "offline") }

// isDead reports whether the machine has crashed.
func (m *testMachine) isDead() bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return m.dead
}

// ask sends a uevent and waits for event_done.
func (m *testMachine) ask(name, action string) {
	what := map[string]string{"online": "joining", "offline": "leaving"}[action]
	m.w.mu.Lock()
	if what == "joining" {
		m.spaces[name] = &dlm{members: map[int]*joined{}, answers: make(chan string, 8)}
		m.dirs[lockspaces+"/"+name] = true
	}
	d := m.spaces[name]
	d.asked = what
	m.log = append(m.log, fmt.Sprintf("dlm: %s: %s the lockspace group...", name, what))
	m.w.t.Logf("%s node %d asks: %s %s", time.Now().Format("05.000"), m.number, what, name)
	e := Event{Action: action, Path: "/kernel/dlm/" + name}
	if d.withdrawn && m.minor >= 19 {
		e.Env = []string{"RELEASE_RECOVER=1"}
	}
	m.queue = append(m.queue, e)
	m.w.mu.Unlock()
	select {
	case m.arrive <- struct{}{}:
	default:
	}

	m.awaitAnswer(d, what, name)
}

// awaitAnswer waits for event_done.
func (m *testMachine) awaitAnswer(d *dlm, what, name string) {
	excused := false // the path may be repaired while the join is being canceled
	for answered, began := false, time.Now(); !answered; {
		excused = excused || m.w.blocksJoin(m.number, time.Since(began))
		if time.Since(began) > time.Minute {
			m.w.t.Errorf("node %d: %s %s is not answered", m.number, what, name)
			return
		}
		select {
		case answer := <-d.answers:
			if answer != "0" && answer != m.refused && !excused && !m.w.blocksJoin(m.number, time.Since(began)) {
				m.w.t.Errorf("node %d: %s %s is refused: %s", m.number, what, name, answer)
			}
			answered = true
		case <-time.After(time.Second):
			m.w.mu.Lock()
			answered = m.dead
			m.w.mu.Unlock()
		}
	}
}

func (m *testMachine) Incarnation() uint64 { return m.incarnation }

func (m *testMachine) Session() uint64 { return m.incarnation<<8 + m.logouts }

func (m *testMachine) Expiry() time.Duration { return expiry }

func (m *testMachine) Nodes(context.Context) (all []client.NodeInfo, err error) {
	var wait time.Duration
	m.change(func() { wait = time.Until(m.w.masterAt) })
	time.Sleep(wait)
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	for n, other := range m.w.machines {
		state := client.NodeLoggedIn
		if other.dead {
			state = client.NodeFenced
		}
		all = append(all, client.NodeInfo{Name: fmt.Sprint("n", n), Number: n, Addresses: m.w.addresses(n), Incarnation: other.incarnation, State: state})
	}
	return all, nil
}

// addresses returns those of a node. The caller holds mu.
func (w *world) addresses(node int) (all []string) {
	for i := range w.networks {
		all = append(all, fmt.Sprintf("10.%d.0.%d", i, node))
	}
	return all
}

func (m *testMachine) KernelDLM() machine.KernelDLM {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if m.w.networks > 1 {
		return machine.DLMOverSCTP
	}
	return machine.DLMOverTCP
}

func (m *testMachine) LoadSCTP() error { return nil }

func (m *testMachine) ReadFile(p string) (string, error) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if name, ok := strings.CutSuffix(strings.TrimPrefix(p, lockspaces+"/"), "/recover_status"); ok && m.spaces[name] != nil {
		return strconv.FormatUint(m.spaces[name].status, 16), nil
	}
	text, ok := m.files[p]
	if path.Base(p) == "release_recover" {
		text, ok = "0", m.minor >= 18 && m.dirs[path.Dir(p)]
	}
	if p == "/proc/net/tcp" && !ok {
		return m.connections(), nil
	}
	if !ok || m.oldDaemon && p == cluster+"/log_info" {
		return "", fs.ErrNotExist
	}
	return text, nil
}

func (m *testMachine) ReadDir(p string) (names []string, err error) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if !m.dirs[p] {
		return nil, fs.ErrNotExist
	}
	for dir := range m.dirs {
		if path.Dir(dir) == p {
			names = append(names, path.Base(dir))
		}
	}
	sort.Strings(names)
	return names, nil
}

func (m *testMachine) Mkdir(p string) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if m.dirs[p] {
		return fs.ErrExist
	}
	if !m.dirs[path.Dir(p)] {
		return fs.ErrNotExist
	}
	m.dirs[p], m.fresh[p] = true, true
	switch {
	case p == cluster:
		m.dirs[comms], m.dirs[cluster+"/spaces"] = true, true
	case path.Dir(p) == comms:
		n, _ := strconv.Atoi(path.Base(p))
		m.seq++
		m.seqs[n] = m.seq
	case path.Dir(p) == cluster+"/spaces":
		m.dirs[p+"/nodes"] = true
	}
	return nil
}

func (m *testMachine) Rmdir(p string) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if !m.dirs[p] {
		return fs.ErrNotExist
	}
	for dir := range m.dirs {
		if path.Dir(dir) == p && path.Base(dir) != "nodes" || path.Dir(dir) == p+"/nodes" {
			m.w.t.Errorf("rmdir %s: not empty", p)
		}
	}
	delete(m.dirs, p)
	delete(m.dirs, p+"/nodes")
	delete(m.files, p+"/addr")
	if path.Dir(p) == comms {
		n, _ := strconv.Atoi(path.Base(p))
		delete(m.peers, n)
	}
	if d := m.spaces[path.Base(path.Dir(path.Dir(p)))]; d != nil {
		n, _ := strconv.Atoi(path.Base(p))
		d.gone = append(d.gone, n)
	}
	return nil
}

func (m *testMachine) WriteFile(p, value string) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	dir, key := path.Split(p)
	dir = path.Clean(dir)
	if !m.dirs[dir] || key == "release_recover" && m.minor < 18 {
		return fs.ErrNotExist
	}
	if key == "nodeid" && m.minor >= 13 { // the name of the directory counts
		value = path.Base(dir)
	}
	if path.Dir(dir) == lockspaces {
		m.tell(path.Base(dir), key, value)
		return nil
	}
	number, _ := strconv.Atoi(path.Base(dir))
	switch {
	case path.Dir(dir) == comms && key == "nodeid" && value == path.Base(dir):
		m.peers[number] = m.seqs[number]
	case path.Dir(dir) == comms && key == "nodeid":
		delete(m.peers, number)
	case key == "release_recover":
		d := m.spaces[path.Base(path.Dir(path.Dir(dir)))]
		d.releaseRecover = append(d.releaseRecover, number)
	case p == cluster+"/protocol" && len(m.spaces) > 0:
		return syscall.EBUSY
	case key == "addr":
		value = m.files[p] + value // each write adds one
	}
	m.files[p] = value
	return nil
}

func (m *testMachine) Log() ([]string, error) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return slices.Clone(m.log), nil
}

// Events implements Kernel. What comes while no daemon runs is lost.
func (m *testMachine) Events(ctx context.Context, handle func(Event)) error {
	m.w.mu.Lock()
	m.queue = nil
	m.w.mu.Unlock()
	handle(Event{})
	for {
		select {
		case <-m.arrive:
		case <-ctx.Done():
			return ctx.Err()
		}
		m.w.mu.Lock()
		events := m.queue
		m.queue = nil
		m.w.mu.Unlock()
		for _, e := range events {
			handle(e)
		}
	}
}
