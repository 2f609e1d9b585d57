package central

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/timing"
)

// The kernel knows a peer only by its address. A user could connect to its port from a member's address, or listen at the master's port
// while no daemon runs, and grant locks. Only a packet filter prevents that. Its rules outlive the process. The kernel's own sockets have
// no user.
const (
	// A table of this name in the family inet is for both modes. One in the family ip is for the members that the master plays.
	filterTable, filterChain = "gulm_dlm", "output"
	// portRules name no address, so they hold for those that a node gets later. Of TCP they drop only the first segment: a user's server
	// must be able to answer a client whose own port happens to be this one.
	portRules = `
		tcp dport %[1]d tcp flags & (syn | ack) == syn meta skuid > 0 drop
		sctp dport %[1]d meta skuid > 0 drop`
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
	chain ` + filterChain + ` {
		type filter hook output priority 0;%[2]s
	}
}`
)

const (
	// filterLimit bounds each run of nft, and the probe.
	filterLimit = 20 * time.Second
	// filterPatience is how long a check may take before the rules count as missing.
	filterPatience = 5 * time.Second
	// filterPoll is how often the kernel is asked for changes: the reload of a firewall may remove the rules.
	filterPoll = time.Second
	// filterPeriod is the pause after a check that has failed.
	filterPeriod = 30 * time.Second
	// probeMember has an address that the kernel does not use.
	probeMember = 0xfffe
)

var (
	errCookies = errors.New("net.ipv4.tcp_syncookies is 2")
	errSlow    = errors.New("nft does not finish")
)

// Filter keeps all users but root from the DLM's port, with nftables.
type Filter struct {
	port uint16
	log  *slog.Logger
	// tried is closed after the first attempt to load the rules.
	tried chan struct{}
	// central: master is needed.
	central atomic.Bool
	// news ends the pause of Run.
	news chan struct{}
	// Tests replace these. cookies is the file of net.ipv4.tcp_syncookies.
	nft     func(ctx context.Context, script string) error
	probe   func(context.Context, netip.AddrPort) error
	read    func(family uint8) (string, error)
	cookies string

	mu sync.Mutex
	// fault is the result of the last check.
	fault error
	// checking is when the present check began, zero between checks.
	checking time.Time

	// The rest belongs to Run.
	ports, master table
	alwaysCookies bool
	// gap is why master lacks handshakeRules.
	gap error
}

// table is what is known of one table of nftables.
type table struct {
	family uint8
	// name includes that of the family.
	name string
	// loaded is the table as the kernel has described it after it was loaded, "" if it was not.
	loaded string
}

// NewFilter returns a filter that does nothing until Run is called.
func NewFilter(port uint16, log *slog.Logger) *Filter {
	return &Filter{
		port: port, log: log, tried: make(chan struct{}), news: make(chan struct{}, 1),
		ports:  table{family: unix.NFPROTO_INET, name: "inet " + filterTable},
		master: table{family: unix.NFPROTO_IPV4, name: "ip " + filterTable},
		nft:    nft, probe: probe, read: readTable, cookies: "/proc/sys/net/ipv4/tcp_syncookies",
	}
}

// CoverMaster adds the rules for the members that the master plays. It does not block.
func (f *Filter) CoverMaster() {
	if !f.central.Swap(true) {
		timing.WakeUp(f.news)
	}
}

// Run loads the rules, and again whenever they have changed, until ctx ends. It leaves them in place.
func (f *Filter) Run(ctx context.Context) {
	err := f.check(ctx)
	close(f.tried)
	for logged := ""; ctx.Err() == nil; {
		if err != nil && err.Error() != logged {
			logged = err.Error()
			f.log.Warn("local users can connect to the dlm port", "err", err)
		}
		pause := filterPoll
		if err != nil {
			pause = filterPeriod
		}
		select {
		case <-ctx.Done():
			return
		case <-f.news:
		case <-time.After(pause):
		}
		err = f.check(ctx)
	}
}

// Wait returns when Run has loaded the rules or has failed, and at the latest after limit.
func (f *Filter) Wait(ctx context.Context, limit time.Duration) {
	select {
	case <-ctx.Done():
	case <-f.tried:
	case <-time.After(limit):
	}
}

// Err returns why the rules may not be in force.
func (f *Filter) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fault == nil && !f.checking.IsZero() && time.Since(f.checking) >= filterPatience {
		return errSlow
	}
	return f.fault
}

// check calls keep, and leaves its result for Err.
func (f *Filter) check(ctx context.Context) error {
	f.mu.Lock()
	f.checking = time.Now()
	f.mu.Unlock()
	err := f.keep(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fault, f.checking = err, time.Time{}
	return err
}

// keep loads the rules unless they are in place. A table that fails does not keep the other one from being loaded.
//
// It runs nft only to load a table: until a child has executed its binary it holds up the Go scheduler, and with it the heartbeats.
// Under memory pressure that takes many seconds.
func (f *Filter) keep(ctx context.Context) error {
	var masterErr, portErr error
	if f.central.Load() {
		masterErr = f.keepMaster(ctx)
	}
	if !f.isInPlace(&f.ports) {
		portErr = f.load(ctx, &f.ports, fmt.Sprintf(portRules, f.port))
	}
	return cmp.Or(portErr, masterErr)
}

func (f *Filter) keepMaster(ctx context.Context) error {
	setting, _ := os.ReadFile(f.cookies) // missing in a kernel without SYN cookies
	alwaysCookies := strings.TrimSpace(string(setting)) == "2"
	if alwaysCookies == f.alwaysCookies && f.isInPlace(&f.master) {
		return f.gap
	}
	f.alwaysCookies, f.gap = alwaysCookies, nil
	blocks := errCookies // a SYN cookie has no user
	if !alwaysCookies {
		if err := f.load(ctx, &f.master, fmt.Sprintf(userRules+handshakeRules, addresses, f.port)); err != nil {
			return err
		}
		if blocks = f.probe(ctx, netip.AddrPortFrom(Address(probeMember), f.port)); blocks == nil {
			return nil
		}
	}
	if err := f.load(ctx, &f.master, fmt.Sprintf(userRules, addresses, f.port)); err != nil {
		return err
	}
	f.gap = fmt.Errorf("the rule for listeners would block the kernel, too: %w", blocks)
	return f.gap
}

// isInPlace reports whether a table is as this process has loaded it.
func (f *Filter) isInPlace(t *table) bool {
	if t.loaded == "" {
		return false
	}
	if now, _ := f.read(t.family); now == t.loaded {
		return true
	}
	f.log.Warn("packet filter of the dlm port was changed or removed, loading it again")
	return false
}

func (f *Filter) load(ctx context.Context, t *table, rules string) error {
	t.loaded = ""
	if _, err := f.read(t.family); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("nftables of the kernel: %w", err)
	}
	err := f.nft(ctx, fmt.Sprintf(filterScript, t.name, rules))
	if err != nil {
		return err
	}
	if t.loaded, err = f.read(t.family); err != nil {
		return fmt.Errorf("read the table %s that nft has loaded: %w", t.name, err)
	}
	return nil
}

func nft(ctx context.Context, script string) error {
	const path = "/usr/sbin/nft" // PATH may have directories of a cluster file system
	if _, err := os.Stat(path); err != nil {
		return fmt.Errorf("install nftables: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, filterLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, "-f", "-")
	cmd.Stdin, cmd.Dir = strings.NewReader(script+"\n"), "/"
	cmd.WaitDelay = time.Second // a wrapper's children may keep the pipe open
	if out, err := cmd.CombinedOutput(); err != nil {
		first, _, _ := strings.Cut(string(out), "\n") // the others quote the script
		return fmt.Errorf("nft: %w: %s", err, first)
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
