package transport

import (
	"context"
	"errors"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// TestNewClient_addresses: the dialer gets each kind of address as it was written.
func TestNewClient_addresses(t *testing.T) {
	for _, address := range []string{"lk1:40040", "192.0.2.1:40040", "[2001:db8::1]:40040", "[fe80::1%eth0]:40040", "[fe80::1%25]:40040"} {
		dialed := make(chan string, 1)
		conn, err := NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(_ context.Context, to string) (net.Conn, error) {
				select {
				case dialed <- to:
				default:
				}
				return nil, errors.New("no network")
			}))
		if err != nil {
			t.Errorf("%s: %v", address, err)
			continue
		}
		conn.Connect()
		if got := <-dialed; got != address {
			t.Errorf("%s: dialed %s", address, got)
		}
		_ = conn.Close()
	}
}
