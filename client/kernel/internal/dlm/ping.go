package dlm

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"
)

// Ping implements Kernel.
func (Linux) Ping(ctx context.Context, addresses []netip.Addr, within time.Duration) (answered []netip.Addr, err error) {
	deadline := time.Now().Add(within)
	for _, family := range []struct {
		network         string
		is4             bool
		request, answer byte
	}{{"ip4:icmp", true, 8, 0}, {"ip6:ipv6-icmp", false, 128, 129}} {
		asked := slices.DeleteFunc(slices.Clone(addresses), func(a netip.Addr) bool { return a.Is4() != family.is4 })
		if len(asked) == 0 {
			continue
		}
		got, pingErr := ping(ctx, family.network, asked, family.request, family.answer, deadline)
		answered = append(answered, got...)
		err = errors.Join(err, pingErr)
	}
	return answered, err
}

// ping sends an echo request to each address, and returns those that answer until the deadline.
func ping(ctx context.Context, network string, asked []netip.Addr, request, answer byte, deadline time.Time) (answered []netip.Addr, err error) {
	var config net.ListenConfig
	conn, err := config.ListenPacket(ctx, network, "")
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(deadline); err != nil {
		return nil, err
	}
	id := rand.Uint32() // in place of identifier and sequence number
	message := echo(request, id)
	for _, a := range asked {
		// An error such as "no route to host" is no answer.
		_, _ = conn.WriteTo(message, &net.IPAddr{IP: a.AsSlice(), Zone: a.Zone()})
	}

	buffer := make([]byte, 1500)
	for len(answered) < len(asked) {
		n, from, err := conn.ReadFrom(buffer)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if err != nil {
			return answered, err
		}
		ip, _ := netip.AddrFromSlice(from.(*net.IPAddr).IP)
		ip = ip.Unmap()
		if n >= len(message) && buffer[0] == answer && binary.BigEndian.Uint32(buffer[4:]) == id && slices.Contains(asked, ip) && !slices.Contains(answered, ip) {
			answered = append(answered, ip)
		}
	}
	return answered, nil
}

// echo returns an ICMP echo request. For IPv6 the kernel replaces the checksum.
func echo(kind byte, id uint32) []byte {
	m := make([]byte, 8)
	m[0] = kind
	binary.BigEndian.PutUint32(m[4:], id)
	sum := uint32(kind)<<8 + id>>16 + id&0xffff
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	binary.BigEndian.PutUint16(m[2:], ^uint16(sum))
	return m
}
