package link

import (
	"crypto/tls"
	"net"
	"time"
)

// tcpLayer is a StreamLayer over TCP.
type tcpLayer struct {
	net.Listener
	dialing *tls.Config
}

// OverTCP is replica.OverTCP.
func OverTCP(l net.Listener, listening, dialing *tls.Config) StreamLayer {
	if listening != nil {
		l = tls.NewListener(l, listening)
	}
	return &tcpLayer{l, dialing}
}

// Dial implements StreamLayer.
func (t *tcpLayer) Dial(address string, timeout time.Duration) (net.Conn, error) {
	d := &net.Dialer{Timeout: timeout, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: keepalivePeriod, Interval: keepalivePeriod}}
	if t.dialing == nil {
		return d.Dial("tcp", address)
	}
	return tls.DialWithDialer(d, "tcp", address, t.dialing)
}
