package route

import "lock_gulmd/proto/transport"

// ownAddresses returns transport.OwnAddresses, nil unless this is the node daemon: an application may be in a container.
func (l *Locator) ownAddresses() [][]byte {
	if l.cfg.RunDir == "" || l.cfg.Local || l.cfg.TLS == nil { // without TLS there is only loopback
		return nil
	}
	return transport.OwnAddresses()
}
