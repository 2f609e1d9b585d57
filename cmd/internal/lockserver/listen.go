package lockserver

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/host"
)

// listener accepts connections on one or several addresses.
type listener struct {
	log       *slog.Logger
	accepted  chan accepted
	closed    chan struct{}
	accepting sync.WaitGroup

	mu        sync.Mutex
	all       []net.Listener
	addresses []string
}

// accepted is what Accept of one address has returned.
type accepted struct {
	conn net.Conn
	err  error
}

// listen listens on all of the addresses, which are separated by commas. Of several ones some may come later, such as
// that of an adapter without a link.
func listen(log *slog.Logger, addresses string) (*listener, error) {
	l := &listener{log: log, accepted: make(chan accepted), closed: make(chan struct{})}
	list := host.SplitEndpoint(addresses)
	var missing []error
	for _, address := range list {
		one, err := net.Listen("tcp", address)
		switch {
		case err == nil:
			l.start(address, one)
		case addressMissing(err):
			missing = append(missing, err)
		default:
			return nil, errors.Join(err, l.Close())
		}
	}
	if len(missing) == len(list) {
		return nil, errors.Join(missing...)
	}
	if err := l.add(addresses); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// add listens on those of the addresses that are new. The machine need not have them yet.
func (l *listener) add(addresses string) error {
	for _, address := range host.SplitEndpoint(addresses) {
		l.mu.Lock()
		known := slices.Contains(l.addresses, address)
		l.mu.Unlock()
		if known {
			continue
		}
		early := net.ListenConfig{Control: allowMissing}
		one, err := early.Listen(context.Background(), "tcp", address)
		if err != nil {
			return err
		}
		l.start(address, one)
		l.log.Info("listening on a further address", "address", address)
	}
	return nil
}

// allowMissing lets a socket listen on an address that the machine does not have yet.
func allowMissing(_, _ string, conn syscall.RawConn) error {
	var err error
	controlErr := conn.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) })
	return errors.Join(controlErr, err)
}

// start accepts the connections to one address until Close.
func (l *listener) start(address string, one net.Listener) {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-l.closed:
		_ = one.Close()
		return
	default:
	}
	l.all, l.addresses = append(l.all, one), append(l.addresses, address)
	l.accepting.Go(func() {
		for {
			conn, err := one.Accept()
			select {
			case l.accepted <- accepted{conn, err}:
			case <-l.closed:
				if err == nil {
					_ = conn.Close()
				}
				return
			}
		}
	})
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-l.closed:
		return net.ErrClosed
	default:
		close(l.closed)
	}
	var errs []error
	for _, one := range l.all {
		errs = append(errs, one.Close())
	}
	l.accepting.Wait()
	return errors.Join(errs...)
}

// Addr implements net.Listener. It returns the first address.
func (l *listener) Addr() net.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all[0].Addr()
}

// followAddresses listens on the addresses that a configuration adds to those of this server. One that has moved is
// started again at its new address.
func (d *daemon) followAddresses(c *ccs.Config, core, raft *listener) {
	self, err := findServer(c, d.self.Name)
	if err != nil {
		return // it leaves
	}
	for _, x := range []struct {
		key, now, wanted string
		listener         *listener
	}{{"core_listen", d.settings.CoreListen, self.CoreAddr, core}, {"raft_listen", d.settings.RaftListen, self.RaftAddr, raft}} {
		if d.loader.Source(x.key) != settings.Default || !host.EndpointsOverlap(x.now, x.wanted) {
			continue
		}
		if err := x.listener.add(x.wanted); err != nil {
			d.log.Error("cannot listen on a further address, restart the server when the cause is gone", "server", d.self.Name, "err", err)
		}
	}
}
