//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// scrapePeriod is how often the simulated Prometheus reads all servers.
const scrapePeriod = 30 * time.Second

// prometheus records the metrics of all servers, for promtool to judge.
type prometheus struct {
	*world
	rules  string
	used   *regexp.Regexp // metrics of the rules
	began  time.Time
	ticks  int
	series map[string][]string
}

func newPrometheus(t *testing.T, w *world) *prometheus {
	t.Helper()
	rules, err := filepath.Abs("../deploy/package/monitoring/gulm.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(rules)
	if err != nil {
		t.Fatal(err)
	}
	names := slices.Compact(slices.Sorted(slices.Values(regexp.MustCompile(`\bgulm_[a-z_]+`).FindAllString(string(text), -1))))
	return &prometheus{
		world: w, rules: rules, used: regexp.MustCompile(`^(` + strings.Join(names, "|") + `)(\{|$)`), began: time.Now(), series: map[string][]string{},
	}
}

// record scrapes all servers until a time has passed.
func (p *prometheus) record(d time.Duration) {
	p.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		next := time.Now().Add(scrapePeriod)
		values := map[string]string{}
		for _, s := range p.servers() {
			up := `up{job="gulm",cluster="sim",instance="` + s + `"}`
			values[up] = "0"
			if p.Server(s) == nil {
				continue
			}
			values[up] = "1"
			for name, v := range p.scrape(s) {
				if !p.used.MatchString(name) {
					continue
				}
				if strings.Contains(name, "_timestamp_") {
					v -= float64(p.began.UnixMilli()) / 1000 // promtool begins with 1970
				}
				metric, labels, labelled := strings.Cut(name, "{")
				if !labelled {
					labels = "}"
				}
				values[metric+`{cluster="sim",instance="`+s+`",`+labels] = fmt.Sprintf("%.3f", v)
			}
		}
		p.add(values)
		time.Sleep(time.Until(next))
	}
}

// add appends one scrape to the series.
func (p *prometheus) add(values map[string]string) {
	for name := range values {
		if p.series[name] == nil {
			p.series[name] = slices.Repeat([]string{"_"}, p.ticks)
		}
	}
	for name, old := range p.series {
		v, there := values[name]
		switch {
		case there:
		case p.ticks > 0 && old[p.ticks-1] != "_" && old[p.ticks-1] != "stale":
			v = "stale"
		default:
			v = "_"
		}
		p.series[name] = append(old, v)
	}
	p.ticks++
}

// fired checks which alerts were sent at any time until now, each with its number of label sets.
func (p *prometheus) fired(want map[string]int) {
	p.t.Helper()
	var b strings.Builder
	fmt.Fprintf(&b, "rule_files: [%s]\nevaluation_interval: 15s\ntests:\n  - interval: %v\n    input_series:\n", p.rules, scrapePeriod)
	for _, name := range slices.Sorted(maps.Keys(p.series)) {
		fmt.Fprintf(&b, "      - {series: '%s', values: '%s'}\n", name, strings.Join(p.series[name], " "))
	}
	at := time.Duration(p.ticks-1) * scrapePeriod
	fmt.Fprintf(&b, "    promql_expr_test:\n      - eval_time: %v\n", at)
	fmt.Fprintf(&b, "        expr: count by (alertname) (last_over_time(ALERTS{alertstate=\"firing\"}[%v]))\n", at+time.Minute)
	if len(want) > 0 {
		b.WriteString("        exp_samples:\n")
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		fmt.Fprintf(&b, "          - {labels: '{alertname=\"%s\"}', value: %d}\n", name, want[name])
	}
	path := filepath.Join(p.t.TempDir(), "test.yml")
	if err := os.WriteFile(path, []byte(b.String()), 0o600); err != nil {
		p.t.Fatal(err)
	}
	if out, err := exec.CommandContext(context.Background(), "promtool", "test", "rules", path).CombinedOutput(); err != nil {
		p.t.Errorf("%v\n%s", err, out)
	}
}

// alerts runs a scenario and checks the alerts that it brings.
func alerts(t *testing.T, opt gulmtest.ClusterOptions, want map[string]int, scenario func(p *prometheus)) {
	t.Helper()
	proctest.Long(t)
	proctest.Need(t, "promtool")
	bubble(t, opt, func(t *testing.T, w *world) {
		p := newPrometheus(t, w)
		p.record(time.Minute)
		scenario(p)
		p.fired(want)
	})
}

// TestAlerts_quiet: restarts of all lock servers, of a node, and a node that is fenced, bring no alert.
func TestAlerts_quiet(t *testing.T) {
	alerts(t, gulmtest.ClusterOptions{}, nil, func(p *prometheus) {
		p.boot("n1").take("r", client.EX)
		n2 := p.boot("n2")
		for _, s := range p.servers() {
			if err := p.ShutdownServer(p.t.Context(), s, false); err != nil {
				p.t.Fatal(err)
			}
			p.record(45 * time.Second)
			p.StartServer(s)
			p.record(time.Minute)
		}
		waits := n2.enqueue("r", client.EX)
		p.Node("n1").Kill()
		p.record(2 * time.Minute)
		waits.granted(time.Minute)
		p.boot("n1")
		p.record(20 * time.Minute)
	})
}

// TestAlerts_fence: a node that cannot be fenced alerts also when the master changes, and the requests behind it do not.
func TestAlerts_fence(t *testing.T) {
	alerts(t, gulmtest.ClusterOptions{}, map[string]int{"GulmFencePending": 1}, func(p *prometheus) {
		p.boot("n1").take("r", client.EX)
		n2 := p.boot("n2")
		n2.enqueue("r", client.EX)
		p.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		p.Node("n1").Kill()
		p.record(time.Minute)
		down := p.Master()
		p.KillServer(down)
		p.record(3 * time.Minute)
		p.StartServer(down)
		p.record(10 * time.Minute)
	})
}

// TestAlerts_servers: one lock server that is missing, then all but one.
func TestAlerts_servers(t *testing.T) {
	alerts(t, gulmtest.ClusterOptions{}, map[string]int{"GulmNoSpareServer": 1, "GulmNoMaster": 1}, func(p *prometheus) {
		p.KillServer(p.Master())
		p.record(12 * time.Minute)
		p.KillServer(p.Master())
		p.record(2 * time.Minute)
	})
}

// TestAlerts_elections: a master that does not stay in office.
func TestAlerts_elections(t *testing.T) {
	alerts(t, gulmtest.ClusterOptions{}, map[string]int{"GulmElectionsOften": 1}, func(p *prometheus) {
		p.record(15 * time.Minute)
		for range 5 {
			down := p.Master()
			p.KillServer(down)
			p.record(45 * time.Second)
			p.StartServer(down)
			p.record(time.Minute)
		}
	})
}

// TestAlerts_locks: a holder that keeps others waiting, and too many locks.
func TestAlerts_locks(t *testing.T) {
	opt := gulmtest.ClusterOptions{Settings: "max_locks = 10 lt_high_locks = 10"}
	alerts(t, opt, map[string]int{"GulmLockWaitsLong": 1, "GulmLocksNearLimit": 1}, func(p *prometheus) {
		n1, n2 := p.boot("n1"), p.boot("n2")
		for i := range 8 {
			n1.take(fmt.Sprint("r", i), client.EX)
		}
		n2.enqueue("r1", client.EX)
		p.record(12 * time.Minute)
	})
}

// TestAlerts_journal: a journal whose replay hangs.
func TestAlerts_journal(t *testing.T) {
	alerts(t, gulmtest.ClusterOptions{}, map[string]int{"GulmJournalNotReplayed": 1}, func(p *prometheus) {
		n1, n2 := p.boot("n1"), p.boot("n2")
		options := client.MountOptions{Journals: 2, OnRecover: func(ctx context.Context, _ client.Recovery) error {
			<-ctx.Done()
			return context.Cause(ctx)
		}}
		m, err := n1.Mount(p.t.Context(), options)
		if err == nil {
			err = m.OthersMayMount(p.t.Context())
		}
		if err == nil {
			_, err = n2.Mount(p.t.Context(), options)
		}
		if err != nil {
			p.t.Fatal(err)
		}
		p.Node("n2").Kill()
		p.record(12 * time.Minute)
	})
}

// TestAlerts_fencing: devices that do not answer, a pause that was forgotten, and a device that lies.
func TestAlerts_fencing(t *testing.T) {
	want := map[string]int{"GulmNodeCannotBeFenced": 1, "GulmFencingPaused": 1, "GulmFenceLied": 1}
	alerts(t, gulmtest.ClusterOptions{}, want, func(p *prometheus) {
		p.boot("n2")
		same := func(c *client.Config) { c.BootID = "the same" }
		p.boot("n1", same)
		p.record(time.Minute)
		p.Node("n1").Kill()
		p.awaitState("n1", member.Fenced, time.Minute)
		p.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) { _, _ = boot.Dial(ctx, same) })
		p.Power.Set("n2", fencetest.Behaviour{Power: fence.PowerNone})
		if _, err := p.admin(p.Master()).PauseFencing(p.t.Context(), &gulmv1.PauseFencingRequest{Operator: "anna", Reason: "new switch"}); err != nil {
			p.t.Fatal(err)
		}
		p.record(70 * time.Minute)
	})
}

// TestAlerts_unsteady: a node whose heartbeats come late again and again.
func TestAlerts_unsteady(t *testing.T) {
	alerts(t, gulmtest.ClusterOptions{}, map[string]int{"GulmNodeUnsteady": 1}, func(p *prometheus) {
		p.boot("n1").take("r", client.EX)
		for range 8 {
			p.disconnect("n1")
			time.Sleep(expiry*2/3 + 500*time.Millisecond)
			p.reconnect("n1")
			p.record(time.Minute)
		}
		p.checkNoneExpired()
	})
}
