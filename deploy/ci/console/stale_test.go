//go:build e2e

package console

import (
	"fmt"
	"testing"
	"time"
)

// isUnknown waits until the headline, the tab and its icon say that the state is unknown.
func (b *browser) isUnknown(why string) {
	b.t.Helper()
	b.says("#situation h2", "^The state is unknown: "+why)
	b.await(`document.title.startsWith("(Unknown)") && document.querySelector("#icon").href.includes("78857f") && !document.querySelector("#stale").hidden`)
	b.lacks("body", "All is well", "available", "of 3 logged in")
}

func (b *browser) isWell() {
	b.t.Helper()
	b.says("#situation h2", "^All is well")
	b.await(`document.title.endsWith("dev: All is well.") && document.querySelector("#icon").href.includes("1f7a4d") && document.querySelector("#stale").hidden`)
}

func TestConsole_WithoutAnAnswerTheStateIsUnknown(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	c.job("n1", "--lock backup")
	_, standbys := c.roles(b)
	own := standbys[0]
	b.visit(c.console(own))
	b.says("#jobs", "backup")
	b.isWell()

	resume := c.hang(own)
	b.isUnknown(own + " does not answer")
	before := b.text("main")
	b.pictures("stale")
	b.checkLooks(t, "stale")
	b.search("backup")
	b.says("#found", "The search has failed")
	b.click("#jobs a", "backup")
	b.says("#detail", "The state is unknown", "No answer")
	if after := b.text("main"); after != before {
		t.Errorf("without an answer the page has changed from\n%s\nto\n%s", before, after)
	}
	resume()
	b.says("#detail", "All is well", "n1 runs")
	b.key("Escape", "")
	b.isWell()

	// A suspended tab keeps its title for any time.
	b.call("Page.setWebLifecycleState", map[string]any{"state": "frozen"}, nil)
	b.await(`document.title.startsWith("(Unknown)")`)
	b.call("Page.setWebLifecycleState", map[string]any{"state": "active"}, nil)
	b.isWell()

	c.kill(own)
	b.isUnknown(own + " does not answer")
}

func TestConsole_OfAStandbyThatIsCutOffKnowsNothing(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	master, standbys := c.roles(b)
	b.visit(c.console(standbys[0]))
	resume := c.hang(master, standbys[1])
	b.isUnknown(standbys[0] + " cannot reach lk. and lk.")
	b.says("#stale", "the last state that it knows")
	b.says("#situation", "Quorum needs 2")
	b.has("#situation", "Locks may still be granted", standbys[0]+" has no quorum: start")
	b.lacks("#situation", "No locks are granted")
	b.pictures("cut-off")
	resume()
	b.isWell()
}

func TestConsole_AgesIgnoreTheBrowsersClock(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	c.job("n1", "--lock backup")
	b.visit(c.console("lk1"))
	for _, hours := range []int{5, -10} {
		b.eval(fmt.Sprintf(`(now => { Date.now = () => now() + %d * 3600000; })(Date.now)`, hours), nil)
		b.redraws()
		b.isWell()
		b.says("#jobs", `n1 runs for (\d+ min )?[1-9]\d* s`)
	}
}

func TestConsole_ShowsElectionsAndOutages(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	master, standbys := c.roles(b)
	b.visit(c.console(standbys[0]))
	c.kill(master)
	b.says("#hour", "lk. was elected master in place of "+master+`\. There was no master for about \d+ s`)
	time.Sleep(7 * time.Second) // a master that lasts less than 5 s does not end an outage
	c.kill(standbys[1])
	b.says("#situation", "No locks are granted", `Nodes unknown`)
	b.says("#hour li", "There is no master")
	time.Sleep(3 * time.Second) // the least length of the outage
	c.restart(master)
	c.restart(standbys[1])
	b.isWell()
	b.says("#hour li", `was elected master.* no master for about (([3-9]|\d\d) s|\d+ min)`)
	b.pictures("outage")

	want := b.text("#hour .incidents")
	for _, name := range lockServers {
		b.visit(c.console(name))
		b.await(fmt.Sprintf("%s === %q", textOf("#hour .incidents"), want))
	}
}
