package ci

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestProcedures_CoverPages: the stories of procedures.sh follow every block of commands on their page, and no other.
func TestProcedures_CoverPages(t *testing.T) {
	text := func(path string) string {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}
	onKernels := text("kernel/stories-torn.sh") // for commands that need an array of Cluster MD
	for page, scripts := range map[string][]string{
		"servers.md": {"servers.sh"}, "upgrading.md": {"servers.sh"}, "disaster-recovery.md": {"disasters.sh"},
		"maintenance.md": {"maintenance.sh", "servers.sh"},
	} {
		stories := ""
		for _, script := range scripts {
			stories += text("procedures/" + script)
		}
		for _, block := range commandBlocks(text("../docs/" + page)) {
			call := "follow " + page + " " + block
			if !strings.Contains(stories, call) && !strings.Contains(onKernels, "blocks deploy/docs/"+page+" "+block) {
				t.Errorf("no story in %s has: %s", scripts, call)
			}
			stories = strings.ReplaceAll(stories, call, "")
		}
		for line := range strings.Lines(stories) {
			if strings.Contains(line, "follow "+page) {
				t.Errorf("%s: the page has no such block: %s", scripts, strings.TrimSpace(line))
			}
		}
	}
}

// commandBlocks returns the heading of each block of a page, with its number in that section. Output does not count.
func commandBlocks(page string) (blocks []string) {
	heading, n, inside := "", 0, false
	for line := range strings.Lines(page) {
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "```"):
			if inside = !inside; inside && line != "```text" {
				n++
				blocks = append(blocks, fmt.Sprintf("'%s' %d", heading, n))
			}
		case !inside && strings.HasPrefix(line, "#"):
			heading, n = strings.TrimLeft(line, "# "), 0
		}
	}
	return blocks
}
