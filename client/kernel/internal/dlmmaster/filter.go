package dlmmaster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"lock_gulmd/proto/timing"
)

// The kernel checks no peer. A user could connect to its port from the master's address, or listen at the master's port while no daemon
// runs, and grant locks. Only a packet filter prevents that. Its rules outlive the process. The kernel's own sockets have no user.
const (
	filterTable = "ip gulm_dlm"
	// userRules drop what the sockets of users send, also over a connection that is older than the rules.
	userRules = `
		ip daddr %[1]s tcp dport %[2]d meta skuid > 0 drop
		ip daddr %[1]s tcp sport %[2]d meta skuid > 0 drop`
	// handshakeRules let only root answer a SYN. userRules are not enough: a socket that is closed still sends, and has no user.
	handshakeRules = `
		ip daddr %[1]s tcp sport %[2]d meta skuid 0 accept
		ip daddr %[1]s tcp sport %[2]d tcp flags & syn == syn drop`
	// filterScript replaces the table in one step.
	filterScript = `table %[1]s
delete table %[1]s
table %[1]s {
	chain output {
		type filter hook output priority 0;%[2]s
	}
}`
)

const (
	// filterLimit bounds each run of nft, and the probe.
	filterLimit = 20 * time.Second
	// filterWait is how long Wait waits if an earlier process has left its rules.
	filterWait = 300 * time.Millisecond
	// filterPeriod is how often the rules are checked: the reload of a firewall may remove them.
	filterPeriod = 30 * time.Second
	// probeMember has an address that the kernel does not use.
	probeMember = 0xfffe
)

var errCookies = errors.New("net.ipv4.tcp_syncookies is 2")

// Filter keeps all users but root from the DLM's port at the addresses of the members, with nftables.
type Filter struct {
	port uint16
	log  *slog.Logger
	// marker is a file that exists if rules were loaded since the boot.
	marker string
	// tried is closed after the first attempt to load the rules.
	tried chan struct{}
	// Tests replace these. cookies is the file of net.ipv4.tcp_syncookies.
	nft        func(ctx context.Context, script string) (string, error)
	probe      func(context.Context, netip.AddrPort) error
	generation func() (uint32, error)
	cookies    string

	// The rest belongs to Run. listed is the table as nft has shown it after it was loaded, "" if it was not.
	listed        string
	alwaysCookies bool
	// checked is the generation of the ruleset before the table was last found as listed.
	checked uint32
}

// NewFilter returns a filter that does nothing until Run is called. dir is a directory that a boot empties.
func NewFilter(port uint16, dir string, log *slog.Logger) *Filter {
	return &Filter{
		port: port, log: log, marker: filepath.Join(dir, "dlm-filter"), tried: make(chan struct{}),
		nft: nft, probe: probe, generation: rulesetGeneration, cookies: "/proc/sys/net/ipv4/tcp_syncookies",
	}
}

// Run loads the rules, and again whenever they have changed, until ctx ends. It leaves them in place.
func (f *Filter) Run(ctx context.Context) {
	err := f.keep(ctx)
	close(f.tried)
	for logged := ""; ctx.Err() == nil; {
		if err != nil && err.Error() != logged {
			logged = err.Error()
			f.log.Warn("local users can pose as the dlm master to the kernel", "err", err)
		}
		if timing.Sleep(ctx, filterPeriod) {
			err = f.keep(ctx)
		}
	}
}

// Wait returns when the kernel may be told of members: Run has loaded the rules or has failed, or an earlier process has left its own.
func (f *Filter) Wait() {
	var limit <-chan time.Time
	if _, err := os.Stat(f.marker); err == nil {
		limit = time.After(filterWait)
	}
	select {
	case <-f.tried:
	case <-limit:
	}
}

// keep loads the rules unless they are in place. It runs nft only if that can change something: until a child has executed its binary it holds up
// the Go scheduler, and with it the heartbeats. Under memory pressure that takes many seconds.
func (f *Filter) keep(ctx context.Context) error {
	generation, err := f.generation()
	if err != nil {
		return fmt.Errorf("nftables of the kernel: %w", err)
	}
	setting, _ := os.ReadFile(f.cookies) // missing in a kernel without SYN cookies
	alwaysCookies := strings.TrimSpace(string(setting)) == "2"
	if f.listed != "" && alwaysCookies == f.alwaysCookies {
		if generation == f.checked {
			return nil
		}
		if now, _ := f.nft(ctx, "list table "+filterTable); now == f.listed || ctx.Err() != nil {
			f.checked = generation
			return nil
		}
		f.log.Warn("packet filter of the dlm master was changed or removed, loading it again")
	}
	f.listed, f.alwaysCookies = "", alwaysCookies
	blocks := errCookies // a SYN cookie has no user
	if !alwaysCookies {
		if err := f.load(ctx, userRules+handshakeRules); err != nil {
			return err
		}
		if blocks = f.probe(ctx, netip.AddrPortFrom(Address(probeMember), f.port)); blocks == nil {
			return nil
		}
	}
	if err := f.load(ctx, userRules); err != nil {
		return err
	}
	return fmt.Errorf("the rule for listeners would block the kernel, too: %w", blocks)
}

func (f *Filter) load(ctx context.Context, rules string) (err error) {
	if _, err = f.nft(ctx, fmt.Sprintf(filterScript, filterTable, fmt.Sprintf(rules, addresses, f.port))); err != nil {
		return err
	}
	_ = os.WriteFile(f.marker, nil, 0o600) // without it the next process only waits longer
	f.listed, err = f.nft(ctx, "list table "+filterTable)
	return err
}

func nft(ctx context.Context, script string) (string, error) {
	const path = "/usr/sbin/nft" // PATH may have directories of a cluster file system
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("install nftables: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, filterLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, "-f", "-")
	cmd.Stdin, cmd.Dir = strings.NewReader(script+"\n"), "/"
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("nft: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return string(out), nil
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
