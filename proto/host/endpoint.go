package host

import (
	"net"
	"net/netip"
	"slices"
	"strings"
)

// SplitEndpoint returns the single addresses of a list.
func SplitEndpoint(list string) []string { return strings.Split(list, ",") }

// EndpointsOverlap reports whether two lists have an address in common.
func EndpointsOverlap(a, b string) bool {
	return slices.ContainsFunc(SplitEndpoint(a), func(address string) bool { return slices.Contains(SplitEndpoint(b), address) })
}

// EndpointHosts returns the hosts of a list, nil if a part of it is not host:port.
func EndpointHosts(list string) (hosts []string) {
	for a := range strings.SplitSeq(list, ",") {
		host, _, err := net.SplitHostPort(a)
		if err != nil {
			return nil
		}
		hosts = append(hosts, host)
	}
	return hosts
}

// IsLoopback reports whether only this machine can reach the addresses of a list.
func IsLoopback(list string) bool {
	hosts := EndpointHosts(list)
	return len(hosts) > 0 && !slices.ContainsFunc(hosts, func(host string) bool {
		ip, err := netip.ParseAddr(host)
		return host != "localhost" && (err != nil || !ip.Unmap().IsLoopback())
	})
}
