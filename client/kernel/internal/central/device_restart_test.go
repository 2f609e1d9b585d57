//go:build e2e

package central

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
)

var tables = flag.String("tables", "", "directory to which the nodes of -devices write their lock tables, as table1, table2 ...")

// Requests for the program that passes the others on; see serve_device in deploy/ci/kernel/stories-restart.sh.
const (
	deviceFreeze  = 200 + iota // stops the node daemon
	deviceKill                 // kills it, and returns when it is gone
	deviceTable                // writes the kernel's lock table
	deviceReset                // resets the daemon's connections with the kernel, and ends deviceFreeze
	deviceHold                 // keeps the next daemon from starting
	deviceRelease              // ends that
)

// openDevices returns the nodes, with a number of users beside the first one.
func openDevices(t *testing.T, name string, users int) (all []*device) {
	for _, address := range nodeAddresses(t) {
		d := openDevice(t, address, name, 1+users)
		t.Cleanup(d.close)
		all = append(all, d)
	}
	return all
}

func (d *device) control(what uint8) { d.users[0].request(what, 0, 0, nil) }

// next returns the next result of a user.
func (u *deviceUser) next() int32 {
	u.t.Helper()
	select {
	case r := <-u.results:
		return r.status
	case <-time.After(deviceLimit):
		u.t.Fatalf("user %d: no result for lock %x", u.number, u.id)
		return 0
	}
}

// checkTables fails if the kernels have granted modes that conflict, and returns how many locks they hold. Nothing may be requested or
// unlocked meanwhile, since the tables are read one after the other. A kernel without CONFIG_DLM_DEBUG, such as
// User-Mode Linux, has no table: then the modes count that it has told its users.
func checkTables(t *testing.T, nodes []*device) int {
	t.Helper()
	const flagsField, requestedField, masterCopy = 6, 9, 0x10000
	var held []client.Mode
	var all string
	for i, d := range nodes {
		d.control(deviceTable)
		table, err := os.ReadFile(fmt.Sprint(*tables, "/table", i+1))
		if err != nil {
			t.Fatal(err)
		}
		if all += string(table); len(table) == 0 {
			for _, u := range d.users[1:] {
				held = append(held, u.sure)
			}
		}
		for line := range strings.Lines(string(table)) {
			f := strings.Fields(line)
			if len(f) <= requestedField || f[len(f)-1] != `"`+d.name+`"` {
				continue
			}
			var flags, status, granted, requested int
			if _, err := fmt.Sscanf(strings.Join(f[flagsField:requestedField+1], " "), "%x %d %d %d", &flags, &status, &granted, &requested); err != nil {
				t.Fatalf("%q: %v", line, err)
			}
			switch {
			case flags&masterCopy != 0 || granted == noMode:
			case status == isWaiting:
				t.Fatalf("a waiting lock with a mode: %s", line)
			case between(client.Mode(granted), client.Mode(requested)): // its grant may be on the way
				held = append(held, client.CR)
			default:
				held = append(held, client.Mode(granted))
			}
		}
	}
	for i, mode := range held {
		if slices.ContainsFunc(held[:i], func(other client.Mode) bool { return conflicts[mode][other] }) {
			t.Fatalf("the kernels hold %v:\n%s", held, all)
		}
	}
	return len(held)
}

// TestDevice_TryBetweenDaemons: a try from PR to CW that is made while no daemon runs is refused beside PR, and granted without it.
func TestDevice_TryBetweenDaemons(t *testing.T) {
	nodes := openDevices(t, "granted", 1)
	x, y := nodes[0].users[1], nodes[1].users[1]
	for _, u := range []*deviceUser{x, y} {
		if u.lock(client.PR, 0); u.next() != granted {
			t.Fatal("PR is not granted")
		}
	}
	x.control(deviceKill)
	x.convert(client.CW, flagNoQueue, nil)
	if r := x.next(); r != notGranted {
		t.Errorf("CW beside PR: result %d", r)
	}
	x.await()
	x.sure, y.sure = client.PR, client.PR
	if n := checkTables(t, nodes); n != 2 {
		t.Errorf("the tables have %d locks, want 2", n)
	}
	y.unlock(0, nil)
	y.next()
	x.convert(client.CW, flagNoQueue, nil)
	if r := x.next(); r != granted {
		t.Errorf("CW alone: result %d", r)
	}
}

// TestDevice_CancelBetweenDaemons: a program gives up on a new lock while no daemon runs, and requests it again. Linux panics then if its
// recovery has completed the cancel of the lookup.
func TestDevice_CancelBetweenDaemons(t *testing.T) {
	x := openDevices(t, "canceled", 1)[0].users[1]
	x.control(deviceKill)
	x.lock(client.PR, 0)
	x.cancel()
	r := x.next()
	if r == canceled { // else the next daemon was quicker than the cancel
		x.lock(client.PR, 0)
		r = x.next()
	}
	if r != granted {
		t.Errorf("result %d", r)
	}
}

// TestDevice_CancelWithoutModeBetweenDaemons: a recovery has queued a conversion from PR to CW, and its program cancels it while no daemon
// runs. Whatever the result, the program can unlock afterwards, and another node gets EX.
func TestDevice_CancelWithoutModeBetweenDaemons(t *testing.T) {
	nodes := openDevices(t, "modeless", 1)
	x, y := nodes[0].users[1], nodes[1].users[1]
	for _, u := range []*deviceUser{x, y} {
		if u.lock(client.PR, 0); u.next() != granted {
			t.Fatal("PR is not granted")
		}
	}
	for _, request := range []func(){func() { x.convert(client.CW, 0, nil) }, x.cancel} {
		x.control(deviceHold)
		x.control(deviceKill)
		request()
		x.control(deviceRelease)
		x.await()
	}
	y.unlock(0, nil)
	y.next()
	t.Log("result of the conversion:", x.next())
	if x.unlock(0, nil); t.Failed() || x.next() != unlocked {
		t.Fatal("the program cannot unlock")
	}
	if y.lock(client.EX, 0); y.next() != granted {
		t.Error("EX is not granted")
	}
}

// randomUser makes any request that its lock allows.
type randomUser struct {
	*deviceUser
	// has: it has a lock. holds: that was granted. waits: for a result. unlocks: for that of an unlock.
	has, holds, waits, unlocks bool
	// rests: it has canceled in this round. A recovery may give it a second result for that. canceled: it has
	// canceled the request that waits, which Linux allows once.
	rests, canceled bool
	// leads: mayLead was true for its request, which may have no reply yet.
	leads bool
	// mayLackMode: its conversion to PR or CW has waited through a recovery, which may have erased the granted mode.
	mayLackMode bool
	// isDoomed: the daemon of its node is about to be killed, and may lose what is sent now.
	isDoomed bool
}

// collect takes the results that are there.
func (u *randomUser) collect() {
	for len(u.results) > 0 {
		if r := <-u.results; u.waits {
			if r.status == granted {
				u.sure = u.requested
			}
			u.holds = r.status == granted || u.holds && r.status != unlocked
			u.has, u.waits, u.unlocks, u.canceled, u.leads = u.holds, false, false, false, false
			u.mayLackMode = false
		}
	}
}

func (u *randomUser) release() {
	u.waits, u.unlocks, u.sure = true, true, client.NL
	u.unlock(0, nil)
}

// mayLead reports whether a new lock may be the first one of its node. Linux does not survive a recovery that completes the cancel of that
// request, and a killed daemon may lose it; see "Restart of the process" in DESIGN.md.
func (u *randomUser) mayLead(all []*randomUser) bool {
	return !slices.ContainsFunc(all, func(o *randomUser) bool { return o.device == u.device && o.holds && !o.unlocks })
}

func (u *randomUser) act(rnd *rand.Rand, all []*randomUser) {
	flags := []uint32{0, 0, flagNoQueue}[rnd.IntN(3)]
	isReused := slices.ContainsFunc(all, func(o *randomUser) bool { return o != u && o.device == u.device && o.has && o.id == u.id })
	switch u.collect(); {
	case u.rests || u.canceled || u.unlocks || u.waits && (isReused || u.leads):
	case u.mayLackMode && u.isDoomed: // Linux mishandles a lost cancel; see "Restart of the process" in DESIGN.md
	case u.waits:
		u.rests, u.canceled = true, true
		u.send(deviceUnlock, 0, flagCancel, nil) // it fails if the lock has just ended
	case !u.has:
		u.has, u.waits, u.leads = true, true, u.mayLead(all)
		u.lock([]client.Mode{client.PR, client.PR, client.PR, client.CW, client.NL}[rnd.IntN(5)], flags)
	case rnd.IntN(8) == 0:
		u.release()
	default:
		mode := randomMode(rnd)
		if between(u.sure, mode) {
			u.sure = client.CR
		}
		u.waits, u.sure = true, min(u.sure, mode)
		u.convert(mode, flags, nil)
	}
}

// TestDevice_Restarts: node daemons are killed while conversions between PR and CW, tries and cancels are under way. The kernels' own tables
// never have modes that conflict, and every request ends.
func TestDevice_Restarts(t *testing.T) {
	each := 3
	if *inodes {
		each = 1
	}
	nodes := openDevices(t, "", each)
	var users []*randomUser
	for _, d := range nodes {
		for _, u := range d.users[1:] {
			users = append(users, &randomUser{deviceUser: u})
		}
	}
	seed := proctest.FirstSeed(t, 0)
	t.Log("seed", seed)
	rnd := rand.New(rand.NewPCG(seed, 0))
	act := func(n int) {
		for range n {
			users[rnd.IntN(len(users))].act(rnd, users)
		}
	}
	compared := 0
	for round := range 12 {
		for _, d := range nodes { // all locks have ended before the name changes
			d.name = deviceName("restarts", uint64(round/2))
		}
		victim := nodes[rnd.IntN(len(nodes))]
		for _, u := range users {
			u.isDoomed = u.device == victim
		}
		if *inodes {
			act(rnd.IntN(3))
		} else {
			act(10)
		}
		if rnd.IntN(2) == 0 { // what the kernel sends now is lost
			victim.control(deviceFreeze)
			act(5)
		}
		victim.control(deviceKill)
		for _, u := range users {
			u.isDoomed = false
		}
		act(5)
		for _, d := range nodes {
			d.await()
		}
		awaitUsers(t, nodes, users, func(u *randomUser) bool { return u.unlocks })
		compared += checkTables(t, nodes)
		for _, u := range users {
			u.collect()
			u.rests, u.leads = false, false
			if u.device == victim && u.holds && u.waits && (u.requested == client.PR || u.requested == client.CW) {
				u.mayLackMode = true
			}
		}
		if round%2 == 1 {
			awaitUsers(t, nodes, users, func(u *randomUser) bool {
				if u.has && !u.waits {
					u.release()
				}
				return u.has
			})
		}
	}
	if t.Logf("%d granted locks compared", compared); compared == 0 {
		t.Error("the tables were empty")
	}
}

// awaitUsers waits until no user is busy.
func awaitUsers(t *testing.T, nodes []*device, users []*randomUser, isBusy func(*randomUser) bool) {
	t.Helper()
	for end := time.Now().Add(deviceLimit); ; time.Sleep(10 * time.Millisecond) {
		var busy []string
		for _, u := range users {
			if u.collect(); isBusy(u) {
				busy = append(busy, fmt.Sprintf("%x on %v", u.id, u.conn.RemoteAddr()))
			}
		}
		if len(busy) == 0 {
			return
		}
		if time.Now().After(end) {
			checkTables(t, nodes)
			t.Fatalf("locks %v still wait; see the tables in %s", busy, *tables)
		}
	}
}
