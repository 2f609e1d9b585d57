//go:build e2e

package central

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/ranges"
)

var (
	devices = flag.String("devices", "", "addresses where nodes pass requests on to the DLM of their kernel, separated by commas")
	inodes  = flag.Bool("inodes", false, "use the names of inodes in ever new ranges, which dlm_master = servers delegates")
)

func nodeAddresses(t *testing.T) []string {
	if *devices == "" {
		t.Skip("needs nodes with real kernels: deploy/ci/kernel.sh agree granted")
	}
	return strings.Split(*devices, ",")
}

// deviceName returns the name of a resource, with -inodes that of an inode of OCFS2 in a range of its own.
func deviceName(prefix string, number uint64) string {
	if *inodes {
		return fmt.Sprintf("M000000%016x%.5s000", (1000*uint64(len(prefix))+number)*ranges.RangeInodes, prefix)
	}
	return fmt.Sprint(prefix, number)
}

// TestDevice_Agrees: random sequences of requests have the same results with real kernels as in the lock engine, whether they manage the
// locks or the lock servers.
func TestDevice_Agrees(t *testing.T) {
	addresses := nodeAddresses(t)
	sequences, requests, users := uint64(10), 200, 3
	if *inodes { // a lock is local until a second one is requested in its range
		sequences, requests, users = 100, 10, 1
	}
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed < first+sequences; seed++ {
		t.Log("seed", seed)
		var nodes [][]requester
		var all []*device
		for _, address := range addresses {
			d := openDevice(t, address, deviceName("agree", seed), 4)
			all = append(all, d)
			nodes = append(nodes, []requester{d.users[1], d.users[2], d.users[3]}[:users])
		}
		s := newSequence(t, rand.New(rand.NewPCG(seed, 0)), nodes...)
		s.wait = func(by *user, isAll func() bool) {
			d := by.requester.(*deviceUser).device
			if d.await(); by.waits && *inodes { // its request counts only once the other node has reported its lock
				d.awaitOn(d.name)
			}
			for end := time.Now().Add(20 * time.Second); !isAll() && time.Now().Before(end); {
				time.Sleep(time.Millisecond)
			}
			for _, d := range all {
				if d.hasSecondStep {
					d.hasSecondStep = false
					d.await()
					d.await()
				}
			}
		}
		s.run(requests)
		for _, d := range all {
			d.close()
		}
	}
}

// Requests and results have the layout of linux/dlm_device.h. A result without a length is the one of the system call.
const (
	deviceRequestBytes = 184
	deviceResultBytes  = 104

	deviceLock    = 1
	deviceUnlock  = 2
	flagConvert   = 0x4
	flagExpedite  = 0x400
	deviceVersion = 6
)

// device passes requests for one resource on to the DLM of a node's kernel. Its first user is for await.
type device struct {
	t       *testing.T
	conn    net.Conn
	name    string
	users   []*deviceUser
	accepts chan int32
	ended   chan struct{}
	// hasSecondStep: the master may send another request for a conversion, once the kernel has confirmed its result or its demotion.
	hasSecondStep bool

	mu sync.Mutex
	// history has the requests and results in their order. The kernel's timing differs between runs, so a seed does not repeat them.
	history []string
}

func (d *device) note(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.history = append(d.history, time.Now().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

// deviceUser has at most one lock.
type deviceUser struct {
	*device
	number             int
	id                 uint32
	granted, requested client.Mode
	sure               client.Mode // what it holds at least, in the tests with restarts
	flags              uint32
	value              []byte // of the newest request
	results            chan deviceResult
}

type deviceResult struct {
	status  int32
	value   []byte
	invalid bool
}

func openDevice(t *testing.T, address, name string, users int) *device {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	d := &device{t: t, conn: conn, name: name, accepts: make(chan int32), ended: make(chan struct{})}
	for i := range users {
		d.users = append(d.users, &deviceUser{device: d, number: i, results: make(chan deviceResult, 16)})
	}
	go d.read()
	return d
}

func (d *device) close() {
	_ = d.conn.Close()
	<-d.ended
	if d.t.Failed() {
		d.t.Logf("requests and results on %v:\n%s", d.conn.RemoteAddr(), strings.Join(d.history, "\n"))
	}
}

func (d *device) read() {
	defer close(d.ended)
	for b := make([]byte, deviceResultBytes); ; {
		if _, err := io.ReadFull(d.conn, b); err != nil {
			return
		}
		if binary.LittleEndian.Uint32(b[12:]) == 0 {
			d.accepts <- int32(binary.LittleEndian.Uint32(b))
			continue
		}
		r := deviceResult{status: int32(binary.LittleEndian.Uint32(b[40:])), invalid: client.Status(b[48])&client.ValueNotValid != 0}
		if binary.LittleEndian.Uint32(b[68:]) != 0 {
			r.value = append(r.value, b[72:]...)
		}
		u := d.users[binary.LittleEndian.Uint64(b[32:])-1]
		d.note("user %d: result %d", u.number, r.status)
		u.results <- r
	}
}

// deviceLimit is how long a kernel may take for what nothing blocks, also across a restart of its daemon.
const deviceLimit = time.Minute

// request is send for a request that the kernel must accept.
func (u *deviceUser) request(what uint8, mode client.Mode, flags uint32, value []byte) uint32 {
	result := u.send(what, mode, flags, value)
	if result < 0 {
		u.t.Errorf("user %d: request %d for lock %x in %v with %x: error %d", u.number, what, u.id, mode, flags, -result)
	}
	return uint32(result)
}

// send sends a request, and returns the result of the system call.
func (u *deviceUser) send(what uint8, mode client.Mode, flags uint32, value []byte) int32 {
	b := make([]byte, deviceRequestBytes)
	binary.LittleEndian.PutUint32(b, deviceVersion)
	b[12], b[13], b[16], b[17] = what, 1, byte(mode), byte(len(u.name))
	binary.LittleEndian.PutUint32(b[20:], flags)
	binary.LittleEndian.PutUint32(b[24:], u.id)
	b[56], b[80] = 1, byte(u.number+1) // for a result, and whose it is
	copy(b[88:], value)
	copy(b[120:], u.name)
	u.note("user %d: request %d for lock %x in %v with %x", u.number, what, u.id, mode, flags)
	if _, err := u.conn.Write(b); err != nil {
		u.t.Fatal(err)
	}
	select {
	case result := <-u.accepts:
		u.note("user %d: the system call returns %d", u.number, result)
		return result
	case <-time.After(deviceLimit):
		u.t.Fatalf("user %d: the system call for request %d does not return", u.number, what)
		return 0
	}
}

func (u *deviceUser) lock(mode client.Mode, flags uint32) {
	u.id, u.granted, u.requested, u.flags, u.value = 0, none, mode, flags, nil
	u.id = u.request(deviceLock, mode, flags, nil)
}

func (u *deviceUser) convert(mode client.Mode, flags uint32, value []byte) {
	u.requested, u.flags, u.value = mode, flags, value
	u.hasSecondStep = u.hasSecondStep || flags&uint32(client.DemoteOnDeadlock) != 0
	u.request(deviceLock, mode, flags|flagConvert, value)
}

func (u *deviceUser) unlock(flags uint32, value []byte) { u.request(deviceUnlock, 0, flags, value) }
func (u *deviceUser) cancel()                           { u.request(deviceUnlock, 0, flagCancel, nil) }

func (u *deviceUser) told() (all string) {
	for len(u.results) > 0 {
		r := <-u.results
		isOwn := bytes.Equal(r.value, u.value) // Linux leaves it as it is before the first one is written
		if r.status != granted || !reads(u.granted, u.requested, u.flags) || isOwn {
			r.value = nil
		}
		if r.status == granted {
			u.hasSecondStep = u.hasSecondStep || between(u.granted, u.requested)
			u.granted = u.requested
		}
		all += resultText(r.status, r.value)
	}
	return all
}

// await waits until the manager of the locks has all requests of this node: it gets them in order, and answers this one.
func (d *device) await() {
	if *inodes { // a second lock on the name would end the delegation
		d.awaitOn("await")
	} else {
		d.awaitOn(d.name)
	}
}

func (d *device) awaitOn(name string) {
	u, before := d.users[0], d.name
	d.name = name
	defer func() { d.name = before }()
	u.lock(client.NL, flagExpedite)
	u.next()
	u.unlock(0, nil)
	u.next()
}
