//go:build e2e

package monitoring

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// matches returns, for each match of a pattern in a file, its second group by its first.
func matches(t *testing.T, file, pattern string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]string{}
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		found[m[1]] = m[2]
	}
	if len(found) == 0 {
		t.Fatalf("nothing in %s matches %s", file, pattern)
	}
	return found
}

// compare reports where a list in the manual differs from the product.
func compare(t *testing.T, page string, listed, want map[string]string) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if got, ok := listed[name]; !ok {
			t.Errorf("%s lacks %s", page, name)
		} else if got != want[name] {
			t.Errorf("%s has %s with %q, want %q", page, name, got, want[name])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if _, ok := want[name]; !ok {
			t.Errorf("%s has %s, which does not exist", page, name)
		}
	}
}

// TestManual_ListsEveryMetric: metrics.md has a row for each metric, with its labels.
func TestManual_ListsEveryMetric(t *testing.T) {
	want := map[string]string{}
	for name, labels := range exported(t) {
		want[name] = strings.Join(labels, ",")
	}
	compare(t, "metrics.md", matches(t, "../../docs/metrics.md", "(?m)^\\| `(gulm_\\w+)(?:\\{(.*)\\})?` \\|"), want)
}

// TestManual_ListsEveryAlert: each alert has a section in troubleshooting.md, with its severity.
func TestManual_ListsEveryAlert(t *testing.T) {
	severities := matches(t, "gulm.rules.yml", `(?s)- alert: (\w+).*?severity: (\w+)`)
	compare(t, "troubleshooting.md", matches(t, "../../docs/troubleshooting.md", `(?m)^### (Gulm\w+)\n\nSeverity: (\w+)\.`), severities)

	names := matches(t, "gulm.rules.yml", `- alert: (\w+)()`)
	compare(t, "troubleshooting.md", matches(t, "../../docs/troubleshooting.md", `(?m)^### (Gulm\w+)()$`), names)
}
