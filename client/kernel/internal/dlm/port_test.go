package dlm

import (
	"bytes"
	"net"
	"net/netip"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// The socket sends to itself over loopback. The packets that the filter must drop come first.
func TestLinux_ProbeReceivesOnlyAnswers(t *testing.T) {
	for _, c := range []struct {
		network, address string
		packet           func(from, to netip.AddrPort, number uint32) []byte
	}{
		{"ip4:tcp", "127.0.0.1", synTo},
		{"ip6:tcp", "::1", synTo},
		{"ip4:132", "127.0.0.1", initTo},
		{"ip6:132", "::1", initTo},
	} {
		t.Run(c.network, func(t *testing.T) {
			const own, other = Port + 1, Port + 2
			ip := netip.MustParseAddr(c.address)
			conn, err := listenForAnswers(t.Context(), c.network, netip.AddrPortFrom(ip, own))
			if err != nil {
				proctest.Missing(t, "raw sockets (CAP_NET_RAW) for IPv4 and IPv6: %v", err)
			}
			defer conn.Close()
			noError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
			var sent [][]byte
			for _, ports := range [][2]uint16{{other, own}, {Port, other}, {Port, own}} {
				packet := c.packet(netip.AddrPortFrom(ip, ports[0]), netip.AddrPortFrom(ip, ports[1]), 1)
				_, err := conn.WriteTo(packet, &net.IPAddr{IP: ip.AsSlice()})
				noError(t, err)
				sent = append(sent, packet)
			}
			// Traffic of other processes may have been queued before the filter was attached.
			for got := []byte(nil); !bytes.Equal(got, sent[2]); {
				buffer := make([]byte, 1<<16)
				n, _, err := conn.ReadFrom(buffer)
				noError(t, err)
				if got = buffer[:n]; bytes.Equal(got, sent[0]) || bytes.Equal(got, sent[1]) {
					t.Fatalf("received %x", got)
				}
			}
		})
	}
}
