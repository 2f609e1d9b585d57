//go:build e2e

package link

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/server/internal/replica/replicatest"
)

func TestSocket_Unanswered(t *testing.T) {
	for name, c := range map[string]struct {
		info   unix.TCPInfo
		waited time.Duration
		want   bool
	}{
		"idle":                        {unix.TCPInfo{Snd_wnd: 1, Last_ack_recv: 9000}, 0, false},
		"sent once":                   {unix.TCPInfo{Rto: 204_000, Rtt: 500}, 180 * time.Millisecond, false},
		"tail loss probe":             {unix.TCPInfo{Rto: 204_000, Rtt: 500}, 270 * time.Millisecond, true},
		"its answer may be delayed":   {unix.TCPInfo{Rto: 204_000, Rtt: 500}, 240 * time.Millisecond, false},
		"the same on a slow link":     {unix.TCPInfo{Rto: 280_000, Rtt: 80_000}, 330 * time.Millisecond, false},
		"timed out":                   {unix.TCPInfo{Retransmits: 1}, 0, true},
		"no route":                    {unix.TCPInfo{Snd_wnd: 1, Probes: 1}, 0, true},
		"lost keepalive":              {unix.TCPInfo{Snd_wnd: 1, Probes: 1, Last_ack_recv: 1030}, 0, false},
		"full window":                 {unix.TCPInfo{Probes: 2}, 0, false},
		"full window and a dead path": {unix.TCPInfo{Probes: 3}, 0, true},
	} {
		if got := (socket{path: "a", info: c.info, waited: c.waited}).isUnanswered(); got != c.want {
			t.Errorf("%s: unanswered = %v", name, got)
		}
	}
	if (socket{info: unix.TCPInfo{Rto: 204_000}, waited: 390 * time.Millisecond}).isUnanswered() {
		t.Error("a connection without another path is given up before TCP's retransmission")
	}
}

// The lost packets of a heartbeat must not end a snapshot transfer that makes progress.
func TestSocket_DeadSiblings(t *testing.T) {
	on := func(path string, sinceAck uint32) socket {
		return socket{conn: new(net.TCPConn), path: path, info: unix.TCPInfo{Last_ack_recv: sinceAck}}
	}
	for name, c := range map[string]struct {
		all  []socket // the first is unanswered
		want int
	}{
		"all silent":           {[]socket{on("a", 300), on("a", 230), on("a", 9000), on("b", 0), on("b", 9000)}, 2},
		"one is acknowledged":  {[]socket{on("a", 300), on("a", 9000), on("a", 10)}, 0},
		"accepted connections": {[]socket{on("", 300), on("", 9000)}, 0},
	} {
		if got := len(c.all[0].deadSiblings(c.all)); got != c.want {
			t.Errorf("%s: %d dead, want %d", name, got, c.want)
		}
	}
}

// With the real kernel: a wait grows while a request is lost, and does not continue from one request to the next.
func TestSocket_Waited(t *testing.T) {
	d := newDialer(t)
	near, far := d.open(d.paths[0])
	send := func(from net.Conn) {
		if _, err := from.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
	}
	var last socket
	look := func() time.Duration {
		time.Sleep(20 * time.Millisecond) // more than a tick of the kernel's clock
		last = d.layer.sockets(map[*net.TCPConn]socket{last.conn: last})[0]
		return last.waited
	}

	look()
	last.info.Unacked = 1 // as if the look had met the next request on its way
	send(near)
	for d.layer.sockets(nil)[0].info.Unacked > 0 {
		time.Sleep(time.Millisecond)
	}
	replicatest.DropAll(t, far.(*net.TCPConn))
	send(near)
	if first, second, third := look(), look(), look(); first != 0 || second <= first || third <= second {
		t.Errorf("waited %v, %v, %v", first, second, third)
	}
}

// With a single path, a lost packet or two are no reason for a new connection.
func TestSocket_UnansweredOnTheOnlyPath(t *testing.T) {
	for name, c := range map[string]struct {
		info unix.TCPInfo
		want bool
	}{
		"packet loss":               {unix.TCPInfo{Snd_wnd: 1, Retransmits: 1}, false},
		"dead":                      {unix.TCPInfo{Snd_wnd: 1, Retransmits: 2}, true},
		"packet loss in a snapshot": {unix.TCPInfo{Snd_wnd: 1, Retransmits: 3, Notsent_bytes: 1}, false},
		"dead in a snapshot":        {unix.TCPInfo{Snd_wnd: 1, Retransmits: 4, Notsent_bytes: 1}, true},
		"lost keepalives":           {unix.TCPInfo{Snd_wnd: 1, Probes: 2}, false},
		"dead while it waits":       {unix.TCPInfo{Snd_wnd: 1, Probes: 3}, true},
	} {
		if got := (socket{info: c.info}).isUnanswered(); got != c.want {
			t.Errorf("%s: unanswered = %v", name, got)
		}
	}
}
