//go:build e2e

package logloss_test

import (
	"testing"

	"lock_gulmd/cmd/proctest"
)

func expect(t *testing.T, m model, want fault) {
	t.Helper()
	states, found, story := m.run()
	t.Log(describe(states, found, story))
	if found != want {
		t.Errorf("found %q, want %q", found, want)
	}
}

// TestRule_Holds starts without the node, so it includes all that a configured node can do.
func TestRule_Holds(t *testing.T) {
	proctest.Long(t)
	t.Run("no loss", func(t *testing.T) { expect(t, model{terms: maxTerms, added: true}, noFault) })
	t.Run("one loss", func(t *testing.T) {
		expect(t, model{terms: maxTerms, losses: 1, added: true}, noFault)
	})
	t.Run("two losses", func(t *testing.T) {
		expect(t, model{terms: 3, losses: 2, added: true}, noFault)
	})
}

// bounded returns a model with three terms and two losses.
func bounded(m model) model {
	m.terms, m.losses = 3, 2
	return m
}

func TestRule_NoGrantAfterLateReport(t *testing.T) {
	proctest.Long(t)
	expect(t, bounded(model{without: reportsInTime, added: true, afterReport: true}), noFault)
}

// TestRule_NewestGapIsSafe shows that forgetting older gaps gives no second holder if machines report in time.
func TestRule_NewestGapIsSafe(t *testing.T) {
	proctest.Long(t)
	expect(t, bounded(model{without: everyGap, added: true, tolerated: needlessFence}), noFault)
}

// TestRule_EachPartIsNeeded prints, with -v, the shortest story for each part that is left out.
func TestRule_EachPartIsNeeded(t *testing.T) {
	proctest.Long(t)
	one := model{terms: 2, losses: 1}
	added := model{terms: 2, losses: 1, added: true}
	late := model{without: reportsInTime, terms: 3, losses: 1, added: true, afterReport: true}
	lateOnly := late
	lateOnly.tolerated = needlessFence
	for _, test := range []struct {
		name    string
		without part
		model   model
		want    fault
	}{
		{"recordGrants", recordGrants, one, twoHolders},
		{"otherFiles", otherFiles, one, twoHolders},
		{"endedFiles", endedFiles, one, twoHolders},
		{"unchanged", unchanged, one, twoHolders},
		{"dropOlder", dropOlder, one, twoHolders},
		{"beatAfterAttach", beatAfterAttach, one, twoHolders},
		{"ownAtAttach", ownAtAttach, one, twoHolders},
		{"ownAtLogout", ownAtLogout, one, twoHolders},
		{"doneAtLogout", doneAtLogout, one, twoHolders},
		{"rebootIsNoProof", rebootIsNoProof, one, twoHolders},
		{"judgeStrangers", judgeStrangers, added, twoHolders},
		{"frozen", frozen, one, twoHolders},
		{"allConfigured", allConfigured, one, twoHolders},
		{"oneSession", oneSession, one, twoHolders},
		{"everySession", everySession, one, twoHolders},
		{"keepSilent", keepSilent, one, twoHolders},
		{"waitForAhead", waitForAhead, added, twoHolders},
		{"openLate", openLate, late, twoHolders},
		{"keepAhead", keepAhead, model{terms: 3, losses: 1, added: true}, twoHolders},
		{"keepSettled", keepSettled, one, stuck},
		{"emptySettled", emptySettled, one, twoHolders},
		{"everyGap", everyGap, model{terms: 3}, needlessFence},
		{"everyGap, late report", everyGap, lateOnly, twoHolders},
		{"firstBefore", everyGap | firstBefore, model{terms: 3, losses: 1}, twoHolders},
		{"reportsInTime", reportsInTime, added, twoHolders},
	} {
		t.Run(test.name, func(t *testing.T) {
			m := test.model
			m.without |= test.without
			expect(t, m, test.want)
		})
	}
}
