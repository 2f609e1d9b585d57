package main

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

const root = "../../.."

// kept has what the default tier must not give away to the gate.
var kept = map[string]test{
	"S1":                {pkg: "./server/internal/state/lock", name: "TestEveryMode"},
	"S2":                {pkg: "./server", name: "TestS2_LocksInEveryModeStayUntilTheFenceIsProved"},
	"S3":                {pkg: "./server", name: "TestS3_MinorityMasterExpiresNoNode"},
	"S4":                {pkg: "./server", name: "TestS4_EveryRequestIsAppliedOnce"},
	"S5":                {pkg: "./server", name: "TestS5_HolderKnowsBeforeExpiry"},
	"S6":                {pkg: "./server", name: "TestS6_NewMasterGivesFullGrace"},
	"S7":                {pkg: "./server", name: "TestS7_Status"},
	"S8":                {pkg: "./server", name: "TestS8_EveryMethodAsEveryRole"},
	"S9":                {pkg: "./server", name: "TestS9_UnusedResourcesVanish"},
	"S10":               {pkg: "./server", name: "TestHandOver_requestsHardlyWait"},
	"a simulation":      {pkg: "./server/gulmtest", name: "TestSimulation"},
	"the real programs": {pkg: "./cmd/internal/dev/localcluster", name: "TestCluster_SurvivesPowerCutOfMaster"},
}

func TestDefaultTier_KeepsEveryPromise(t *testing.T) {
	tests, err := findTests(root)
	if err != nil {
		t.Fatal(err)
	}
	for what, want := range kept {
		want.tier = defaultTier
		if !slices.Contains(tests, want) {
			t.Errorf("%s: the default tier has no %s in %s", what, want.name, want.pkg)
		}
	}

	page, err := os.ReadFile(root + "/deploy/docs/safety.md")
	if err != nil {
		t.Fatal(err)
	}
	promises := regexp.MustCompile(`(?m)^### (S\d+) `).FindAllStringSubmatch(string(page), -1)
	if len(promises) == 0 {
		t.Error("found no promise in safety.md")
	}
	for _, promise := range promises {
		if _, ok := kept[promise[1]]; !ok {
			t.Errorf("%s has no test in the table kept", promise[1])
		}
	}
}
