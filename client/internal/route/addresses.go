package route

import (
	"net"
	"net/netip"
)

// maxOwnAddresses is the limit of gulmv1.LocateRequest.OwnAddresses.
const maxOwnAddresses = 64

// ownAddresses returns gulmv1.LocateRequest.OwnAddresses, nil unless this is the node daemon and knows them all: an application
// may be in a container. The kernel can delay the answer, so a failover must not wait for it.
func (l *Locator) ownAddresses() (all [][]byte) {
	if l.cfg.RunDir == "" || l.cfg.Local || l.cfg.TLS == nil { // without TLS there is only loopback
		return nil
	}
	addresses, err := net.InterfaceAddrs()
	for _, a := range addresses {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			all = append(all, p.Addr().Unmap().AsSlice())
		}
	}
	if err != nil || len(all) > maxOwnAddresses {
		return nil
	}
	return all
}
