//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/timing"
)

const (
	// blackoutDelay is fence_start_delay, and the only setting that is not the default.
	blackoutDelay = 30 * time.Second
	// blackoutLimit is far below the lease, which is an hour.
	blackoutLimit = 3 * time.Minute
	// blackoutLateness is longer than an election and an expiry time together, and shorter than blackoutDelay.
	blackoutLateness = 20 * time.Second
)

// lastingFault is what stays broken after a power failure. The machine lk1 is a lock server and a node, and w is only a node.
type lastingFault struct {
	name string
	// minServers is the smallest cluster that still has a majority and a fence device.
	minServers int
	// holder has the lock "shared" when the power fails. With leased, w has the lock "report" under a lease of an hour.
	holder string
	leased bool
	// before is called while the cluster still works, and apply while all machines are down and due to boot. Either may be nil.
	before, apply func(*rack)
	// fenced may be fenced.
	fenced []string
}

var lastingFaults = []lastingFault{
	{name: "none", holder: "lk1"},
	{name: "dead server", minServers: 3, holder: "lk1", fenced: []string{"lk1"}, apply: func(r *rack) { r.bury("lk1") }},
	{name: "dead node", holder: "w", fenced: []string{"w"}, apply: func(r *rack) { r.bury("w") }},
	{name: "raft port closed inbound", holder: "lk1", apply: func(r *rack) { r.closeRaftPort("lk1") }},
	{name: "raft port closed inbound and log behind", minServers: 3, holder: "n", before: (*rack).closeStandbysRaftPort},
	{name: "raft port closed outbound", holder: "lk1", apply: func(r *rack) {
		r.drop(fmt.Sprintf("meta skgid %d tcp dport %s", r.group("lk1"), r.raftPort()))
	}},
	{name: "no route", holder: "lk1", apply: (*rack).loseRoute},
	{name: "no route and dead server", minServers: 3, holder: "lk1", fenced: []string{"lk1"}, apply: func(r *rack) { r.loseRoute(); r.bury("lk1") }},
	{name: "lease on late node", holder: "lk1", leased: true, apply: func(r *rack) { r.due["w"] = time.Now().Add(blackoutLateness) }},
	{name: "lease on dead node", holder: "lk1", leased: true, fenced: []string{"w"}, apply: func(r *rack) { r.bury("w") }},
	{name: "lease on dead node and dead server", minServers: 3, holder: "lk1", leased: true, fenced: []string{"lk1", "w"}, apply: func(r *rack) {
		r.bury("lk1")
		r.bury("w")
	}},
}

func (r *rack) bury(name string) {
	r.dead[name] = true
	delete(r.due, name)
}

func (r *rack) closeRaftPort(server string) {
	r.drop(fmt.Sprintf("ip daddr %s tcp dport %s", r.Machine(server).IP, r.raftPort()))
}

// closeStandbysRaftPort leaves a server that keeps asking for votes, and cannot win.
func (r *rack) closeStandbysRaftPort() {
	if status, _ := r.tool("status"); strings.Contains(status, "master lk1,") {
		r.closeRaftPort("lk2")
	} else {
		r.closeRaftPort("lk1")
	}
}

// loseRoute cuts the first lock server that calls the PDU off from it. That is the master.
func (r *rack) loseRoute() { r.Must(os.WriteFile(r.Path("no-route"), nil, 0o600)) }

// TestBlackout cuts the power of all machines, and leaves one part broken. Grants must resume without an operator, no lock may have
// two holders, and no working machine may be fenced. With -v it shows the times, and what the status says meanwhile.
func TestBlackout(t *testing.T) {
	proctest.Long(t)
	for _, servers := range []int{1, 3, 5} {
		for _, fault := range lastingFaults {
			if servers >= fault.minServers {
				t.Run(fmt.Sprintf("%d/%s", servers, fault.name), func(t *testing.T) {
					t.Parallel()
					blackout(t, servers, fault)
				})
			}
		}
	}
}

func blackout(t *testing.T, servers int, fault lastingFault) {
	r := newRack(t, localcluster.Names("lk", servers), []string{"n", "w"}, fmt.Sprint("fence_start_delay = ", blackoutDelay.Seconds()))
	for _, name := range r.machines() {
		r.boot(name)
	}
	r.await(blackoutLimit, "a healthy cluster", func() bool {
		_, healthy := r.tool("status", "--check")
		return healthy
	})
	if out, ok := r.tool("fence", "rehearse"); !ok {
		t.Fatal(out)
	}
	if fault.before != nil {
		fault.before(r)
	}
	r.startWriter(fault.holder, "shared")
	r.await(blackoutLimit, "the first writer", func() bool { return len(r.tokens("shared")) > 0 })
	if fault.leased {
		r.startWriter("w", "report", "--lockspace", "hourly", "--lease", "1h")
		r.await(blackoutLimit, "the leased writer", func() bool { return len(r.tokens("report")) > 0 })
	}

	r.cutPower(r.machines()...)
	old, began := r.tokens("shared")[0], time.Now()
	r.onBoot = func(name string) { r.startWriter(name, "shared") }
	for _, name := range r.machines() {
		r.due[name] = began
	}
	if fault.apply != nil {
		fault.apply(r)
	}
	stop := r.logStatus(began)
	defer stop()
	r.await(blackoutLimit, "a new holder", func() bool { return slices.Max(r.tokens("shared")) > old })
	t.Logf("granted after %v; fenced: %v", time.Since(began).Round(time.Second), r.fenced)

	// A second holder, or a needless fence, may come late.
	end := began.Add(blackoutDelay + 20*time.Second)
	r.await(blackoutLimit, "the end of the delay", func() bool { return time.Now().After(end) })
	if tokens := r.tokens("shared"); !slices.IsSorted(tokens) {
		t.Errorf("an earlier holder has written after a later one: %v", slices.Compact(tokens))
	}
	for _, name := range r.fenced {
		if !slices.Contains(fault.fenced, name) {
			t.Errorf("%s was fenced, which works", name)
		}
	}
}

// startWriter starts a job that waits for a lock, and then keeps appending its token to a file.
func (r *rack) startWriter(machine, lock string, flags ...string) {
	const (
		write = `while :; do echo "$GULM_TOKEN" >>"$0"; sleep 0.2; done`
		retry = `while :; do "$@"; sleep 1; done` // the node daemon may not listen yet
	)
	job := slices.Concat([]string{r.Binary("gulm_tool"), "run", "--lock", lock}, flags, []string{"--", "sh", "-c", write, r.Path(lock)})
	r.run(machine, machine+"-"+lock, r.Machine(machine).Command("sh", append([]string{"-c", retry, "sh"}, job...)...))
}

// tokens returns those of all writes under a lock, in their order.
func (r *rack) tokens(lock string) (all []uint64) {
	text, _ := os.ReadFile(r.Path(lock)) // it is missing before the first write
	for line := range strings.Lines(string(text)) {
		if number, whole := strings.CutSuffix(line, "\n"); whole {
			token, err := strconv.ParseUint(number, 10, 64)
			r.Must(err)
			all = append(all, token)
		}
	}
	return all
}

// changingFigures are those that differ from one status to the next.
var changingFigures = regexp.MustCompile(`[ (][0-9][0-9.hms]*`)

// logStatus logs each status that differs from the one before, until stop is called.
func (r *rack) logStatus(began time.Time) (stop func()) {
	ctx, cancel := context.WithCancel(r.T.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for last := ""; timing.Sleep(ctx, 2*time.Second); {
			status, _ := r.tool("status")
			status, _, _ = strings.Cut(status, "\n\n") // the tables follow
			if words := changingFigures.ReplaceAllString(status, ""); words != last {
				last = words
				r.T.Logf("status after %v:\n%s", time.Since(began).Round(time.Second), status)
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}
