package dlmmaster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"time"
)

// The kernel checks no peer. A user could connect to its port from the master's address, or listen at the master's port while no daemon
// runs, and grant locks. Only a packet filter prevents that. Its rules outlive the process, and concern the handshake alone: a socket
// that is closed has no user any more. The kernel's own sockets have none either.
const filterRules = `
table ip %[1]s {
	chain output {
		type filter hook output priority 0;
		ip daddr %[2]s tcp dport %[3]d meta skuid > 0 drop
		ip daddr %[2]s tcp sport %[3]d meta skuid 0 accept
		ip daddr %[2]s tcp sport %[3]d tcp flags & syn == syn drop
	}
}
`

const (
	filterTable = "gulm_dlm"
	// filterLimit bounds each step of Filter.
	filterLimit = 20 * time.Second
	// probeMember has an address that the kernel does not use.
	probeMember = 0xfffe
)

// Filter keeps all users but root from the DLM's port at the addresses of the members, with nftables.
func Filter(ctx context.Context, port uint16) error {
	remove := fmt.Sprintf("table ip %[1]s\ndelete table ip %[1]s\n", filterTable)
	if err := nft(ctx, remove+fmt.Sprintf(filterRules, filterTable, addresses, port)); err != nil {
		return err
	}
	err := probe(ctx, netip.AddrPortFrom(Address(probeMember), port))
	if err == nil || ctx.Err() != nil {
		return nil
	}
	// With net.ipv4.tcp_syncookies = 2, for example, the answer of a listener has no user.
	if removeErr := nft(ctx, remove); removeErr != nil {
		return fmt.Errorf("the rules block the kernel, too (%w), and cannot be removed: %w", err, removeErr)
	}
	return fmt.Errorf("the rules would block the kernel, too: %w", err)
}

func nft(ctx context.Context, script string) error {
	ctx, cancel := context.WithTimeout(ctx, filterLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/usr/sbin/nft", "-f", "-") // PATH may have directories of a cluster file system
	cmd.Stdin, cmd.Dir = strings.NewReader(script), "/"
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

// probe returns an error if root cannot connect to a listener of root. A port that is in use proves nothing.
func probe(ctx context.Context, address netip.AddrPort) error {
	l, err := net.Listen("tcp4", address.String())
	if err != nil {
		return nil //nolint:nilerr // the rules stay
	}
	defer l.Close()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: address.Addr().AsSlice()}, Timeout: filterLimit}
	conn, err := dialer.DialContext(ctx, "tcp4", address.String())
	if err != nil {
		return err
	}
	return conn.Close()
}
