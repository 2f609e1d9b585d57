//go:build e2e

package central

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// seedStreams returns what a kernel may send: requests of all kinds, and the recovery with a new process.
func seedStreams() [][]byte {
	about := func(what kind, id uint32, granted, requested int32, flags uint32, extra string) []byte {
		return packet(2, aboutLock, &message{kind: what, sent: id, granted: granted, requested: requested, flags: flags, callbacks: 3, extra: []byte(extra)})
	}
	step := func(what step, result int32, id uint64, extra []byte) []byte {
		return packet(2, aboutRecovery, &recovery{step: what, result: result, id: id, turn: 9, extra: extra})
	}
	tell := func(id uint32, queue int8, granted, requested client.Mode, flags uint32) []byte {
		l := &lkb{id: id, name: "held", queue: queue, granted: granted, requested: requested, flags: flags}
		return step(tellLock, 0, 0, l.told())
	}
	own := (&settings{valueLen: valueLen}).append(nil)
	requests := slices.Concat(
		about(request, 3, noMode, 5, flagValue, "a"), about(lookup, 4, noMode, 3, flagNoQueue|flagPersistent, ""), about(convert, 1, 3, 2, 0, ""),
		about(cancel, 1, 3, 2, flagCancel, ""), about(convert, 3, 5, 0, flagValue, "value"), about(unlock, 3, 0, noMode, 0, ""),
		about(convert, 2, 3, 5, uint32(client.DemoteOnDeadlock), ""), about(unlock, 2, 3, 5, flagForceUnlock, ""), about(cancelReply, 0, 0, 0, 0, ""),
		about(purge, 0, 0, 0, 0, ""), about(unlock, 99, 0, 0, 0, ""),
	)
	begin := slices.Concat(step(askStatus, 0, 1, binary.LittleEndian.AppendUint32(nil, 1)), step(askNames, 0, 2, nil), step(askManager, 0, 3, []byte("held")))
	end := slices.Concat(step(statusReply, listed|locksTold, 99, own), step(statusReply, ownBits, 99, own), requests)
	return [][]byte{
		requests, requests[:50], about(request, 5, noMode, 77, 0, "mode"),
		slices.Concat(begin, tell(1, isConverting, none, client.CW, flagNoQueue), tell(2, isGranted, client.PR, none, 0), tell(3, isWaiting, none, client.EX, 0), end),
		slices.Concat(begin, tell(1, isConverting, none, client.CW, flagCancel), tell(2, isConverting, client.PR, client.CW, flagForceUnlock), end),
	}
}

// FuzzDecode: what the decoders accept is within the limits that the handlers rely on.
// The input also stands for /proc/net/tcp, and for a reply of nftables.
func FuzzDecode(f *testing.F) {
	for _, stream := range seedStreams() {
		f.Add(stream)
	}
	f.Add([]byte("   1: 0100007F:C1F4 0200007F:5248 01 00000000:00000000 00:00000000 00000000 0 0 1234\n"))
	f.Fuzz(func(t *testing.T, stream []byte) {
		proctest.Bound(t, len(stream))
		checkKernelReplies(t, stream)
		for in, buffer := bytes.NewReader(stream), make([]byte, maxPacket); ; {
			h, body, err := readPacket(in, buffer)
			if err != nil {
				return
			}
			if len(body)+headerBytes != int(h.length) {
				t.Fatalf("a body of %d bytes in a packet of %d", len(body), h.length)
			}
			if m, err := parseMessage(body); err == nil {
				again, err := parseMessage(m.append(nil))
				if err != nil || !bytes.Equal(again.append(nil), m.append(nil)) || m.kind == convert && uint32(m.requested) > uint32(client.EX) {
					t.Fatalf("%+v is read again as %+v: %v", m, again, err)
				}
			}
			r, err := parseRecovery(body)
			if err != nil {
				continue
			}
			if !bytes.Equal(r.append(nil), body) {
				t.Fatalf("%x is written as %x", body, r.append(nil))
			}
			_, _ = parseSettings(r.extra)
			if l, err := parseTold(r.extra); err == nil && (len(l.name) > maxName || l.heldMode(gone) > client.EX) {
				t.Fatalf("told lock %+v", l)
			}
		}
	})
}

// FuzzMaster: no stream of packets crashes the daemon or takes a lock from another node, neither while it runs nor while it takes over.
func FuzzMaster(f *testing.F) {
	for i, stream := range seedStreams() {
		f.Add(stream, i >= 3, uint8(i%2))
	}
	f.Fuzz(func(t *testing.T, stream []byte, takesOver bool, pause uint8) {
		run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			a.holdIn("held", client.PR)
			a.holdIn("held", client.PR)
			other := b.holdIn("held", client.PR)
			if takesOver {
				a.kill()
				a.kill = a.daemon()
				a.space.Stop()
				a.space.Prepare(2, nil)
			}
			l := &link{conn: discardConn{}, member: Number}
			a.space.mu.Lock()
			a.space.link = l // or the end of the kernel's own connection would begin a takeover
			a.space.mu.Unlock()
			a.disconnect()
			proctest.Bound(t, len(stream)) // not before: the cluster costs more than a stream
			for in, buffer := bytes.NewReader(stream), make([]byte, maxPacket); ; time.Sleep(time.Duration(pause%8) * time.Millisecond) {
				h, body, err := readPacket(in, buffer)
				if err != nil || a.space.master.handle(l, h, body) != nil {
					break
				}
			}
			time.Sleep(2 * repeatPause)
			b.lock("held", client.EX, flagNoQueue).want(notGranted, none)
			other.release()
		})
	})
}

type discardConn struct{ net.Conn }

func (discardConn) Write(b []byte) (int, error) { return len(b), nil }

// checkKernelReplies requires that no socket of root is invented.
func checkKernelReplies(t *testing.T, data []byte) {
	local, remote := netip.MustParseAddrPort("127.0.0.1:49652"), netip.MustParseAddrPort("127.0.0.2:21064")
	if checkOwner(bytes.NewReader(data), local, remote) == nil {
		for _, want := range []string{tableAddress(local), tableAddress(remote), "01", "0"} {
			if !slices.ContainsFunc(bytes.Fields(data), func(field []byte) bool { return string(field) == want }) {
				t.Errorf("the socket is accepted without the field %s", want)
			}
		}
	}
}
