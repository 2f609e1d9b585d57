//go:build e2e

// Package monitoring has tests for the alert rules and the dashboard.
package monitoring

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/servertest"
)

// exported returns the labels of each metric that a server exports, by its name.
func exported(t *testing.T) map[string][]string {
	t.Helper()
	found := make(chan *prometheus.Desc, 1000)
	servertest.WebNewMonitor(servertest.WebMonitorConfig{Metrics: servertest.MetricsNew()}).Describe(found)
	close(found)
	labels := map[string][]string{}
	for d := range found {
		m := regexp.MustCompile(`fqName: "([a-z_]+)".*variableLabels: \{([a-z_,]*)\}`).FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("a description has another form: %v", d)
		}
		labels[m[1]] = strings.Split(m[2], ",")
	}
	return labels
}

// metricUse is a metric in a query, with its selector.
var metricUse = regexp.MustCompile(`\b(gulm_[a-z_]+)(\{[^}]*\})?`)

// TestNames: every metric in the rules, the dashboard and the documents exists, and has the labels that it
// is selected by.
func TestNames(t *testing.T) {
	known := exported(t)
	if len(known) != 57 {
		t.Errorf("%d metrics are exported", len(known))
	}
	used := map[string]bool{}
	for _, file := range []string{"gulm.rules.yml", "gulm.test.yml", "dashboard.json", "../../docs/monitoring.md", "../../docs/metrics.md"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range metricUse.FindAllStringSubmatch(strings.ReplaceAll(string(text), `\"`, `"`), -1) {
			name := regexp.MustCompile(`_(bucket|sum|count)$`).ReplaceAllString(m[1], "")
			labels, ok := known[name]
			if !ok {
				if !regexp.MustCompile(`^gulm_(tool|noded|bench)`).MatchString(m[1]) {
					t.Errorf("%s: no server exports %s", file, m[1])
				}
				continue
			}
			used[name] = true
			for _, l := range regexp.MustCompile(`([a-z_]+)\s*!?=`).FindAllStringSubmatch(m[2], -1) {
				if !slices.Contains(append(labels, "cluster", "instance", "job", "le"), l[1]) {
					t.Errorf("%s: %s has no label %s", file, name, l[1])
				}
			}
		}
	}
	t.Logf("%d of %d metrics are used", len(used), len(known))
}

// TestRules: the alerts come when they should, and not before.
func TestRules(t *testing.T) {
	t.Parallel()
	promtool(t, "check", "rules", "gulm.rules.yml")
	promtool(t, "test", "rules", "gulm.test.yml")

	rules, err := os.ReadFile("gulm.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	tests, err := os.ReadFile("gulm.test.yml")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(string(rules), -1) {
		if !regexp.MustCompile(`alertname: ` + m[1] + `\n\s+exp_alerts`).Match(tests) {
			t.Errorf("no test in which %s alerts", m[1])
		}
	}
}

// TestDashboard: all its queries can be parsed.
func TestDashboard(t *testing.T) {
	text, err := os.ReadFile("dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard any
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	var queries []string
	var look func(x any)
	look = func(x any) {
		switch x := x.(type) {
		case []any:
			for _, y := range x {
				look(y)
			}
		case map[string]any:
			for key, y := range x {
				if query, ok := y.(string); ok && key == "expr" {
					queries = append(queries, query)
				}
				look(y)
			}
		}
	}
	look(dashboard)
	if len(queries) < 20 {
		t.Fatalf("only %d queries", len(queries))
	}

	tool := proctest.Need(t, "promtool")
	rules := "groups:\n  - name: dashboard\n    rules:\n"
	for i, query := range queries {
		query = strings.NewReplacer("$__rate_interval", "1m", "$cluster", "farm7").Replace(query)
		rules += fmt.Sprintf("      - {record: query%d, expr: %q}\n", i, query)
	}
	path := filepath.Join(t.TempDir(), "dashboard.yml")
	if err := os.WriteFile(path, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), tool, "check", "rules", path).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// promtool runs that program, which must succeed.
func promtool(t *testing.T, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), proctest.Need(t, "promtool"), args...)
	// It creates and syncs a database for each case, and each evaluation leaves garbage in a small heap.
	cmd.Env = append(os.Environ(), "TMPDIR="+proctest.MemoryDir(t), "GOGC=800", "GOMAXPROCS=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %v: %v\n%s", args, err, out)
	}
}
