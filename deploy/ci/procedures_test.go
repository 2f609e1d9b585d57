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
	for page, script := range map[string]string{
		"servers.md": "procedures/servers.sh", "upgrading.md": "procedures/servers.sh", "disaster-recovery.md": "procedures/disasters.sh",
		"maintenance.md": "procedures/maintenance.sh",
	} {
		stories := text(script)
		for _, block := range commandBlocks(text("../docs/" + page)) {
			call := "follow " + page + " " + block
			if !strings.Contains(stories, call) {
				t.Errorf("no story in %s has: %s", script, call)
			}
			stories = strings.ReplaceAll(stories, call, "")
		}
		for line := range strings.Lines(stories) {
			if strings.Contains(line, "follow "+page) {
				t.Errorf("%s: the page has no such block: %s", script, strings.TrimSpace(line))
			}
		}
	}
}

// commandBlocks returns the heading of each block of a page, with its number in that section.
func commandBlocks(page string) (blocks []string) {
	heading, n, inside := "", 0, false
	for line := range strings.Lines(page) {
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "```"):
			if inside = !inside; inside {
				n++
				blocks = append(blocks, fmt.Sprintf("'%s' %d", heading, n))
			}
		case !inside && strings.HasPrefix(line, "#"):
			heading, n = strings.TrimLeft(line, "# "), 0
		}
	}
	return blocks
}
