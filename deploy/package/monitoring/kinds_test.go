//go:build e2e

package monitoring

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/proto/goldentest"
	"lock_gulmd/server/servertest"
)

// TestManual_ListsEveryKind: metrics.md has the kinds of events, which operators alert on. server/diagnosis checks the problems.
func TestManual_ListsEveryKind(t *testing.T) {
	const page = "../../docs/metrics.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	goldentest.Check(t, page, withTable(t, string(text), "| subject | kinds of events |", eventsBySubject()))
}

// withTable returns the page with these rows in the table that has this header.
func withTable(t *testing.T, page, header string, rows map[string][]string) string {
	t.Helper()
	old := regexp.MustCompile(regexp.QuoteMeta(header) + `(\n\|.*)+`).FindString(page)
	if old == "" {
		t.Fatalf("no table begins with %q", header)
	}
	lines := []string{header, "|---|---|"}
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		lines = append(lines, fmt.Sprintf("| %s | `%s` |", key, strings.Join(rows[key], "`, `")))
	}
	return strings.Replace(page, old, strings.Join(lines, "\n"), 1)
}

func eventsBySubject() map[string][]string {
	subjects := map[string]string{
		"master": "lock servers", "server": "lock servers", "disk": "lock servers", "node": "nodes", "leases": "nodes",
		"fence": "fencing", "fencing": "fencing", "job": "jobs", "journal": "journals", "doubt": "possible log loss",
	}
	rows := map[string][]string{}
	for kind := servertest.StateMasterElected; kind.String() != servertest.StateEventKind(0).String(); kind++ {
		prefix, _, _ := strings.Cut(kind.String(), "_")
		subject, ok := subjects[prefix]
		if !ok {
			subject = "cluster"
		}
		rows[subject] = append(rows[subject], kind.String())
	}
	return rows
}
