//go:build e2e

package monitoring

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// history gives the role of a server at a second, "" while it is down.
type history func(server, second int) string

// scrapes returns a test for promtool in which three servers are scraped once a minute, each at its own second. It expects that
// GulmNoMaster has fired until the last second, or never.
func scrapes(rnd *rand.Rand, name string, roleOf history, last int, fires bool) string {
	const step, period = 5, 60
	var b strings.Builder
	fmt.Fprintf(&b, "  - name: %s\n    interval: %ds\n    input_series:\n", name, step)
	for server := range 3 {
		phase := step * rnd.IntN(period/step)
		for _, role := range []string{"", "master", "standby"} {
			var values []string
			for second := 0; second <= last; second += step {
				values = append(values, sampleOf(role, roleOf(server, second), second%period == phase))
			}
			series := fmt.Sprintf(`gulm_server_role{role=%q,`, role)
			if role == "" {
				series = `up{job="gulm",`
			}
			fmt.Fprintf(&b, "      - {series: '%scluster=\"c\",instance=\"%d\"}', values: '%s'}\n", series, server, strings.Join(values, " "))
		}
	}
	want := "[]"
	if fires {
		want = "[{labels: '{}', value: 1}]"
	}
	fmt.Fprintf(&b, "    promql_expr_test: [{expr: '%s', eval_time: %ds, exp_samples: %s}]\n",
		`max(max_over_time(ALERTS{alertname="GulmNoMaster",alertstate="firing"}[1h]))`, last, want)
	return b.String()
}

// sampleOf returns a value of the series for a role, or of "up" for none.
func sampleOf(role, actual string, scraped bool) string {
	switch {
	case !scraped:
		return "_"
	case role == "" && actual == "":
		return "0"
	case actual == "":
		return "stale"
	case role == "", role == actual:
		return "1"
	}
	return "0"
}

// ledBy returns the history of a cluster that always has one master.
func ledBy(master func(second int) int) history {
	return func(server, second int) string {
		if server == master(second) {
			return "master"
		}
		return "standby"
	}
}

// after returns the history of a healthy cluster whose servers have other roles after five minutes.
func after(roles ...string) history {
	return func(server, second int) string {
		if second >= 300 {
			return roles[server]
		}
		return ledBy(func(int) int { return 0 })(server, second)
	}
}

func TestRules_AtDefaultIntervals(t *testing.T) {
	t.Parallel()
	rules, err := filepath.Abs("gulm.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	rnd := rand.New(rand.NewPCG(1, 1))
	tests := []string{
		fmt.Sprintf("rule_files: [%q]\nevaluation_interval: 1m\ntests:\n", rules),
		scrapes(rnd, "all down", after("", "", ""), 480, true),
		scrapes(rnd, "no quorum", after("", "", "pending"), 480, true),
		scrapes(rnd, "two masters", after("master", "master", "standby"), 600, true),
		scrapes(rnd, "the master is not scraped", after("", "standby", "standby"), 720, true),
		scrapes(rnd, "never up", func(int, int) string { return "" }, 300, true),
	}
	for range 20 {
		first, gap := 120+rnd.IntN(60), 10+rnd.IntN(60)
		handovers := ledBy(func(second int) int { return min(max(second-first, 0)/gap, 3) % 3 })
		tests = append(tests, scrapes(rnd, fmt.Sprintf("handovers every %d s", gap), handovers, 600, false))
	}
	path := filepath.Join(t.TempDir(), "tests.yml")
	if err := os.WriteFile(path, []byte(strings.Join(tests, "")), 0o600); err != nil {
		t.Fatal(err)
	}
	promtool(t, "test", "rules", path)
}
