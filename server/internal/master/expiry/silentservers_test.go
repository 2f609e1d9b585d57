package expiry

import (
	"slices"
	"testing"
)

func TestSilentServers(t *testing.T) {
	node := SilentPeer{Number: 2, Incarnation: 5, Addresses: []string{"fs2-b"}}
	servers := SilentPeer{Number: 0, Addresses: []string{"lk1-b:40040"}}
	if got := silentServers([]SilentPeer{node, servers}); !slices.Equal(got, []string{"lk1-b:40040"}) {
		t.Errorf("got %q", got)
	}
	if got := silentServers([]SilentPeer{node}); got != nil {
		t.Errorf("a node counts as the lock servers: %q", got)
	}
}
