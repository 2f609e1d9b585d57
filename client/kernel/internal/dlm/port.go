package dlm

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/machine"
)

const (
	// Bits of a TCP header.
	tcpSyn = 1 << 1
	tcpRst = 1 << 2
	tcpAck = 1 << 4

	// The header of an SCTP packet, and types of the chunk that follows it.
	sctpHeader  = 12
	sctpInit    = 1
	sctpInitAck = 2
	sctpAbort   = 6

	// minHeader is the length of the shortest answer.
	minHeader = 16
)

// CheckPort implements Kernel. It begins a connection and does not complete it: this machine's kernel rejects
// the answer, since it knows of no connection, and the other one never passes it on to the DLM.
func (Linux) CheckPort(ctx context.Context, p machine.KernelDLM, address netip.Addr, within time.Duration) error {
	var dialer net.Dialer
	route, err := dialer.DialContext(ctx, "udp", netip.AddrPortFrom(address, Port).String()) // sends nothing
	if err != nil {
		return err
	}
	defer route.Close()
	own := route.LocalAddr().(*net.UDPAddr).AddrPort()
	network, first, judge := "tcp", synTo, judgeTCP
	if p == machine.DLMOverSCTP {
		network, first, judge = strconv.Itoa(unix.IPPROTO_SCTP), initTo, judgeSCTP
	}
	if address.Is6() {
		network = "ip6:" + network
	} else {
		network = "ip4:" + network
	}
	conn, err := listenForAnswers(ctx, network, own)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // another address has answered

	request := first(netip.AddrPortFrom(own.Addr().Unmap(), own.Port()), netip.AddrPortFrom(address, Port), rand.Uint32())
	buffer := make([]byte, 1<<16)
	const attempts = 4 // counted, so that a stall of this process costs only one
	for range attempts {
		if _, err := conn.WriteTo(request, &net.IPAddr{IP: address.AsSlice(), Zone: address.Zone()}); err != nil {
			return err
		}
		if err := conn.SetReadDeadline(time.Now().Add(within / attempts)); err != nil {
			return err
		}
		for {
			n, from, err := conn.ReadFrom(buffer)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				break
			}
			if err != nil {
				return err
			}
			ip, _ := netip.AddrFromSlice(from.(*net.IPAddr).IP)
			if ip.Unmap() != address.WithZone("") || n < minHeader || binary.BigEndian.Uint16(buffer) != Port || binary.BigEndian.Uint16(buffer[2:]) != own.Port() {
				continue
			}
			if answered, err := judge(buffer); answered {
				return err
			}
		}
	}
	return fmt.Errorf("no answer within %v", within)
}

// listenForAnswers opens a raw socket for the packets from the DLM's port to own. Without a filter it would get all traffic of the
// protocol, iSCSI included, and a full buffer would drop the answer. A few other packets may be queued before the filter is attached.
func listenForAnswers(ctx context.Context, network string, own netip.AddrPort) (net.PacketConn, error) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LDX | unix.BPF_B | unix.BPF_MSH}, // X = length of the IPv4 header
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_IND},  // both ports, in TCP and SCTP alike
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: Port<<16 | uint32(own.Port()), Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 1 << 16},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}
	if own.Addr().Unmap().Is6() { // such a socket gets no IP header
		filter[0] = unix.SockFilter{Code: unix.BPF_LDX | unix.BPF_IMM, K: 0}
	}
	config := net.ListenConfig{Control: func(_, _ string, conn syscall.RawConn) error {
		return conn.Control(func(fd uintptr) {
			// The check also works without the filter, and an error would count against the other node.
			_ = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
		})
	}}
	return config.ListenPacket(ctx, network, own.Addr().String())
}

// errRefused: nothing listens at a port.
var errRefused = errors.New("connection refused")

// judgeTCP says whether a segment answers the first one, and how.
func judgeTCP(segment []byte) (answered bool, err error) {
	switch flags := segment[13]; {
	case flags&tcpRst != 0:
		return true, errRefused
	case flags&(tcpSyn|tcpAck) == tcpSyn|tcpAck:
		return true, nil
	}
	return false, nil
}

// judgeSCTP says the same of a packet of SCTP.
func judgeSCTP(packet []byte) (answered bool, err error) {
	switch packet[sctpHeader] {
	case sctpAbort:
		return true, errRefused
	case sctpInitAck:
		return true, nil
	}
	return false, nil
}

// synTo returns the first segment of a TCP connection.
func synTo(from, to netip.AddrPort, sequence uint32) []byte {
	const size, window, protocol = 20, 1024, 6
	m := make([]byte, size)
	binary.BigEndian.PutUint16(m, from.Port())
	binary.BigEndian.PutUint16(m[2:], to.Port())
	binary.BigEndian.PutUint32(m[4:], sequence)
	m[12], m[13] = size/4<<4, tcpSyn
	binary.BigEndian.PutUint16(m[14:], window)

	// The checksum is over the addresses, the length and the protocol, too.
	sum := uint32(size + protocol)
	for _, part := range [][]byte{from.Addr().AsSlice(), to.Addr().AsSlice(), m} {
		for i := 0; i < len(part); i += 2 {
			sum += uint32(binary.BigEndian.Uint16(part[i:]))
		}
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	binary.BigEndian.PutUint16(m[16:], ^uint16(sum))
	return m
}

// initTo returns the first packet of an SCTP association.
func initTo(from, to netip.AddrPort, number uint32) []byte {
	const size, window, streams = 20, 1500, 1
	m := make([]byte, sctpHeader+size)
	binary.BigEndian.PutUint16(m, from.Port())
	binary.BigEndian.PutUint16(m[2:], to.Port())
	chunk := m[sctpHeader:]
	chunk[0] = sctpInit
	binary.BigEndian.PutUint16(chunk[2:], size)
	binary.BigEndian.PutUint32(chunk[4:], number|1) // the tag of this side, which is not 0
	binary.BigEndian.PutUint32(chunk[8:], window)
	binary.BigEndian.PutUint16(chunk[12:], streams)
	binary.BigEndian.PutUint16(chunk[14:], streams)
	binary.BigEndian.PutUint32(chunk[16:], number)
	binary.LittleEndian.PutUint32(m[8:], crc32.Checksum(m, crc32.MakeTable(crc32.Castagnoli)))
	return m
}
