package central

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"lock_gulmd/proto/host"
)

// After a reset, root's line in the table may be about a later connection with the same addresses.
func TestListen_ResetWhileTheTableIsRead(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	listener, err := net.Listen("tcp4", netip.AddrPortFrom(Address(1), 0).String())
	must(err)
	defer listener.Close()
	own := listener.Addr().(*net.TCPAddr)
	peer, err := net.DialTCP("tcp4", &net.TCPAddr{IP: Address(2).AsSlice()}, own)
	must(err)
	defer peer.Close()
	conn, err := listener.Accept()
	must(err)
	defer conn.Close()
	line := fmt.Sprintf("0: %s %s 01 0 0 0 0 0 7\n", tableAddress(peer.LocalAddr().(*net.TCPAddr).AddrPort()), tableAddress(own.AddrPort()))

	for _, want := range []error{nil, host.ErrNoSocket} {
		l := &kernelListener{sockets: filepath.Join(t.TempDir(), "tcp")}
		must(syscall.Mkfifo(l.sockets, 0o600))
		result := make(chan error, 1)
		go func() { result <- l.check(conn) }()
		table, err := os.OpenFile(l.sockets, os.O_WRONLY, 0) // returns when check opens it
		must(err)
		if want != nil {
			must(errors.Join(peer.SetLinger(0), peer.Close()))
			_, _ = conn.Read(make([]byte, 1)) // returns with the reset
		}
		_, err = table.WriteString(line)
		must(errors.Join(err, table.Close()))
		if err := <-result; !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
}
