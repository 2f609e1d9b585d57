package transport

import (
	"net"
	"net/netip"
)

// MaxOwnAddresses is the limit of gulmv1.LocateRequest.OwnAddresses.
const MaxOwnAddresses = 64

// OwnAddresses returns gulmv1.LocateRequest.OwnAddresses, nil unless it knows them all. The kernel can delay the answer, so a
// failover must not wait for it.
func OwnAddresses() (all [][]byte) {
	addresses, err := net.InterfaceAddrs()
	for _, a := range addresses {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			all = append(all, p.Addr().Unmap().AsSlice())
		}
	}
	if err != nil || len(all) > MaxOwnAddresses {
		return nil
	}
	return all
}
