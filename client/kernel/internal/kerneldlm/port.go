package kerneldlm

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
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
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
func (Linux) CheckPort(ctx context.Context, p client.KernelDLM, address netip.Addr, within time.Duration) error {
	var dialer net.Dialer
	route, err := dialer.DialContext(ctx, "udp", netip.AddrPortFrom(address, Port).String()) // sends nothing
	if err != nil {
		return err
	}
	defer route.Close()
	own := route.LocalAddr().(*net.UDPAddr).AddrPort()
	network, first, judge := "tcp", synTo, judgeTCP
	if p == client.DLMOverSCTP {
		network, first, judge = strconv.Itoa(unix.IPPROTO_SCTP), initTo, judgeSCTP
	}
	if address.Is6() {
		network = "ip6:" + network
	} else {
		network = "ip4:" + network
	}
	var config net.ListenConfig
	conn, err := config.ListenPacket(ctx, network, own.Addr().String())
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // another address has answered

	request := first(netip.AddrPortFrom(own.Addr().Unmap(), own.Port()), netip.AddrPortFrom(address, Port), rand.Uint32())
	deadline := time.Now().Add(within)
	buffer := make([]byte, 1<<16)
	for time.Now().Before(deadline) && ctx.Err() == nil {
		if _, err := conn.WriteTo(request, &net.IPAddr{IP: address.AsSlice(), Zone: address.Zone()}); err != nil {
			return err
		}
		if err := conn.SetReadDeadline(minTime(deadline, time.Now().Add(within/4))); err != nil {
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

func minTime(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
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
