package config

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// resolver is net.Resolver.LookupNetIP, except in tests.
type resolver func(ctx context.Context, network, host string) ([]netip.Addr, error)

// resolve returns the one address by which other machines reach a host. ipVersion chooses the family, as corosync's ip_version does.
func (lookup resolver) resolve(ctx context.Context, host, ipVersion string) (netip.Addr, error) {
	if addr, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return addr.Unmap(), nil
	}
	found, err := lookup(ctx, "ip", host)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("%.100q cannot be resolved", host)
	}
	// Debian maps a machine's own name to 127.0.1.1.
	var v4, v6 []netip.Addr
	for _, addr := range found {
		switch addr = addr.Unmap(); {
		case addr.IsLoopback() || addr.IsLinkLocalUnicast() || slices.Contains(v4, addr) || slices.Contains(v6, addr):
		case addr.Is4():
			v4 = append(v4, addr)
		default:
			v6 = append(v6, addr)
		}
	}
	choice := v6
	if ipVersion == "ipv4" || ipVersion == "ipv4-6" && len(v4) > 0 || ipVersion != "ipv6" && len(v6) == 0 {
		choice = v4
	}
	switch len(choice) {
	case 0:
		return netip.Addr{}, errors.New(host + " resolves to no address that other machines can use")
	case 1:
		return choice[0], nil
	}
	return netip.Addr{}, fmt.Errorf("%s resolves to several addresses, %v", host, choice)
}
