package central

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/timing"
)

// firewall stands for nft, which takes a second for each run. TestFilter_WithNftables has the real one.
type firewall struct {
	dir    string
	filter *Filter
	mu     sync.Mutex
	// tables has the scripts that are in force, and loaded all that were, by table.
	tables map[string]string
	loaded map[string][]string
	// hangs makes nft run until it is killed, and rejects is a table that it cannot load.
	hangs   bool
	rejects string
	// runs counts those of nft.
	runs int
	// blocks is the result of the probe.
	blocks error
}

const (
	portTable, masterTable = "inet gulm_dlm", "ip gulm_dlm"

	handshakeRule = "tcp flags & syn == syn drop"
	listenerRule  = "tcp sport 21064 meta skuid > 0 drop"
)

func (w *firewall) nft(ctx context.Context, script string) error {
	time.Sleep(time.Second)
	w.mu.Lock()
	hangs := w.hangs
	w.mu.Unlock()
	if hangs {
		timing.Sleep(ctx, filterLimit)
		return errors.New("killed")
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.runs++
	command, _, _ := strings.Cut(script, "\n")
	name := strings.TrimPrefix(command, "table ")
	if name == w.rejects {
		return errors.New("not supported")
	}
	w.tables[name], w.loaded[name] = script, append(w.loaded[name], script)
	return nil
}

func (w *firewall) read(family uint8) (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if table := w.tables[map[uint8]string{unix.NFPROTO_INET: portTable, unix.NFPROTO_IPV4: masterTable}[family]]; table != "" {
		return table, nil
	}
	return "", unix.ENOENT
}

// change calls f as another program that changes the ruleset.
func (w *firewall) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *firewall) setCookies(t *testing.T, value string) {
	if err := os.WriteFile(filepath.Join(w.dir, "cookies"), []byte(value+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

// start runs a filter for the master as a new process does, and returns after Wait.
func (w *firewall) start(t *testing.T) (stop func()) {
	w.filter.CoverMaster()
	return w.startForNodes(t)
}

func (w *firewall) startForNodes(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { w.filter.Run(ctx) })
	w.filter.Wait(ctx, filterPatience)
	return func() {
		cancel()
		running.Wait()
	}
}

// want checks the master's table. Without the rule for handshakes, the filter must not pass for healthy.
func (w *firewall) want(t *testing.T, when string, loads int, hasHandshake bool) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	got, table := len(w.loaded[masterTable]), w.tables[masterTable]
	if got != loads || !strings.Contains(table, listenerRule) || strings.Contains(table, handshakeRule) != hasHandshake {
		t.Errorf("%s: %d loads, want %d, and the table is %q", when, got, loads, table)
	}
	if err := w.filter.Err(); (err == nil) != hasHandshake {
		t.Errorf("%s: the fault is %v", when, err)
	}
}

// wantTables checks which tables are in force, and whether a fault is reported.
func (w *firewall) wantTables(t *testing.T, when string, isFaulty bool, names ...string) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if got, err := slices.Sorted(maps.Keys(w.tables)), w.filter.Err(); !slices.Equal(got, names) || (err != nil) != isFaulty {
		t.Errorf("%s: tables %q and fault %v, want %q and a fault: %v", when, got, err, names, isFaulty)
	}
}

func withFirewall(t *testing.T, test func(t *testing.T, w *firewall)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		f := NewFilter(21064, slog.New(slog.DiscardHandler))
		w := &firewall{dir: dir, filter: f, tables: map[string]string{}, loaded: map[string][]string{}}
		f.nft, f.read, f.cookies = w.nft, w.read, filepath.Join(dir, "cookies")
		f.probe = func(context.Context, netip.AddrPort) error { return w.blocks }
		test(t, w)
	})
}

func TestFilter_IsLoadedFirstAndKept(t *testing.T) {
	withFirewall(t, func(t *testing.T, w *firewall) {
		defer w.start(t)()
		w.want(t, "before the first port", 1, true)
		time.Sleep(5 * filterPeriod)
		w.want(t, "without a change", 1, true)
		w.change(func() { clear(w.tables) })
		time.Sleep(filterPeriod / 3)
		w.want(t, "after a flush", 2, true)
		w.wantTables(t, "after a flush", false, portTable, masterTable)
		w.change(func() { w.tables[masterTable] = "accept" })
		time.Sleep(2 * filterPeriod)
		w.want(t, "after an edit", 3, true)
	})
}

// TestFilter_FollowsTheMode: SYN cookies matter only to the master's rules.
func TestFilter_FollowsTheMode(t *testing.T) {
	withFirewall(t, func(t *testing.T, w *firewall) {
		w.setCookies(t, "2")
		defer w.startForNodes(t)()
		w.wantTables(t, "while the kernels manage the locks", false, portTable)
		w.setCookies(t, "1")
		w.filter.CoverMaster()
		time.Sleep(filterPatience)
		w.wantTables(t, "with central locks", false, portTable, masterTable)
	})
}

func TestFilter_FaultsAreShownUntilRepaired(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*firewall)
		left  []string
	}{
		"nft hangs":      {func(w *firewall) { w.hangs = true }, nil},
		"no family inet": {func(w *firewall) { w.rejects = portTable }, []string{masterTable}},
		"no family ip":   {func(w *firewall) { w.rejects = masterTable }, []string{portTable}},
	} {
		t.Run(name, func(t *testing.T) {
			withFirewall(t, func(t *testing.T, w *firewall) {
				c.fault(w)
				began := time.Now()
				defer w.start(t)()
				if took := time.Since(began); took > filterPatience {
					t.Errorf("a mount waits for %v", took)
				}
				for _, when := range []string{"from the start", "after a flush"} {
					for range 100 {
						w.wantTables(t, when, true, c.left...)
						time.Sleep(filterPoll)
					}
					w.change(func() { w.hangs, w.rejects = false, "" })
					time.Sleep(5 * filterPeriod)
					w.wantTables(t, "after the repair", false, portTable, masterTable)
					w.change(func() { clear(w.tables); c.fault(w) })
					time.Sleep(2 * filterPatience)
				}
			})
		})
	}
}

// TestFilter_StartsNoProcessWithoutAChange: under memory pressure that would delay the heartbeats.
func TestFilter_StartsNoProcessWithoutAChange(t *testing.T) {
	withFirewall(t, func(t *testing.T, w *firewall) {
		defer w.start(t)()
		time.Sleep(2 * filterPeriod)
		w.change(func() { w.runs = 0 })
		time.Sleep(10 * filterPeriod)
		w.change(func() {
			if w.runs != 0 {
				t.Errorf("nft has run %d times without a change to its tables", w.runs)
			}
		})
		w.want(t, "after that time", 1, true)
	})
}

// TestFilter_SynCookies: the rule that would block the kernel is never loaded while all connections use SYN cookies.
func TestFilter_SynCookies(t *testing.T) {
	withFirewall(t, func(t *testing.T, w *firewall) {
		w.setCookies(t, "2")
		defer w.start(t)()
		w.want(t, "at the start", 1, false)
		w.setCookies(t, "1")
		time.Sleep(2 * filterPeriod)
		w.want(t, "with the default", 2, true)
		w.setCookies(t, "2")
		time.Sleep(2 * filterPeriod)
		w.want(t, "with cookies again", 3, false)
	})
}

// TestFilter_FailedProbe: the other rules stay, and the kernel is not blocked again.
func TestFilter_FailedProbe(t *testing.T) {
	withFirewall(t, func(t *testing.T, w *firewall) {
		w.blocks = os.ErrDeadlineExceeded
		defer w.start(t)()
		time.Sleep(5 * filterPeriod)
		w.want(t, "after the probe", 2, false)
	})
}
