package fence

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestCatalog_HasEachAgentOnce(t *testing.T) {
	count := 0
	for _, c := range catalog {
		count += len(strings.Fields(c.agents))
		if _, ok := rules[c.kind]; !ok || c.does == "" && !c.kind.Stops() {
			t.Errorf("%q: no rule, or nothing that says what the agents do", c.agents)
		}
	}
	if count != len(known) {
		t.Errorf("%d names, of which %d differ", count, len(known))
	}
	for _, agent := range Known() {
		if !Classified(agent) {
			t.Errorf("%s is not classified", agent)
		}
	}
}

// fabricSource matches the option by which an agent's source declares fabric fencing.
var fabricSource = regexp.MustCompile(`["']fabric_fencing["']`)

// TestCatalog_HasAllInstalledAgents fails when a new version of fence-agents brings one more.
func TestCatalog_HasAllInstalledAgents(t *testing.T) {
	proctest.Need(t, "/usr/sbin/fence_ipmilan")
	files, _ := filepath.Glob("/usr/sbin/fence_*")
	for _, file := range files {
		// The daemon of fence-virt, our command, and Pacemaker's wrapper for plugins of any kind.
		if slices.Contains([]string{"fence_virtd", "fence_node", "fence_legacy"}, filepath.Base(file)) {
			continue
		}
		source, err := os.ReadFile(file)
		switch {
		case err != nil:
			t.Error(err)
		case !Classified(file):
			t.Errorf("%s is not classified: read which states it reports as off and what its on does, and add it to catalog.go", file)
		case fabricSource.Match(source) && KindOf(file) != KindAccess:
			t.Errorf("%s is a fabric agent, and classified as %v", file, KindOf(file))
		}
	}
}

// TestCatalog_MatchesTheManual compares both tables of fence-agents.md with the code.
func TestCatalog_MatchesTheManual(t *testing.T) {
	text, err := os.ReadFile("../deploy/docs/fence-agents.md")
	if err != nil {
		t.Fatal(err)
	}
	powerOn, listed := map[string]string{}, map[string]string{} // by kind, by agent
	for line := range strings.Lines(string(text)) {
		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		switch {
		case len(cells) != 3:
		case cells[1] == "run" || cells[1] == "read":
			for _, agent := range regexp.MustCompile("`(\\w+)`").FindAllStringSubmatch(cells[2], -1) {
				listed["fence_"+agent[1]] += cells[0]
			}
		default:
			powerOn[cells[0]] = cells[2]
		}
	}

	for kind, r := range rules {
		if said, ok := powerOn[r.name]; !ok || strings.HasPrefix(said, "yes") != r.powerOn {
			t.Errorf("kind %v: the manual says %q of the power-on", kind, said)
		}
	}
	for agent, c := range known {
		if listed[agent] != c.kind.String() && !Gone(agent) {
			t.Errorf("%s is of the kind %v, and listed as %q", agent, c.kind, listed[agent])
		}
	}
	for agent := range listed {
		if !Classified(agent) {
			t.Errorf("%s is listed, but not classified", agent)
		}
	}
}
