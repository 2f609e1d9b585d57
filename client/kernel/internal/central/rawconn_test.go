package central

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
)

// TestRawConn: more than a socket's buffer arrives whole, and the end of either side ends a read.
func TestRawConn(t *testing.T) {
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	dialed, err := net.Dial("tcp4", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	from, to, sent := newRawConn(dialed), newRawConn(accepted), bytes.Repeat([]byte("0123456"), 2<<20)
	written := make(chan error)
	go func() {
		_, err := from.Write(sent)
		written <- errors.Join(err, from.Close())
	}()
	if got, err := io.ReadAll(to); errors.Join(err, <-written) != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes: %v", len(got), len(sent), err)
	}
	_ = to.Close()
	if _, err := to.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("read after Close: %v", err)
	}
}
