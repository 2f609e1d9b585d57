package ccs

import (
	"testing"
	"time"
)

func TestFenceTimeout(t *testing.T) {
	cfg := mustBase(t)
	for device, want := range map[string]time.Duration{"pdu2": 7500 * time.Millisecond, "pdu": time.Minute, "unknown": 0} {
		if got, ok := cfg.FenceTimeout(device); got != want || ok != (want != 0) {
			t.Errorf("%s: %v, %v, want %v", device, got, ok, want)
		}
	}
}

func TestAddr_IsTheFirstOfAddrs(t *testing.T) {
	cfg := mustBase(t)
	if n, _ := cfg.Node("fs01"); n.Addr.String() != "10.8.0.21" {
		t.Errorf("usedev chooses %v", n.Addr)
	}
	for _, n := range cfg.Nodes {
		if n.Addr != n.Addrs[0] {
			t.Errorf("%s has %v and %v", n.Name, n.Addr, n.Addrs)
		}
	}
}
