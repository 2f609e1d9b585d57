//go:build e2e

package console

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
)

// situations are those in which the page is looked at.
var situations = []struct {
	name  string
	story func(*stage)
	// title is the sentence that must say it all.
	title string
}{
	{"trouble", trouble, "n3 failed and cannot be fenced: repair a fence device, or switch n3 off manually."},
	{"many", many, "n3 failed and cannot be fenced: repair a fence device, or switch n3 off manually."},
	{"nomaster", noMaster, "No locks are granted: start lk1 or lk2."},
	{"replay", replay, "n1 replays the journal of n2: wait."},
	{"serverdown", serverDown, "Lock server lk1 is stopped: start it again."},
	{"calm", calm, "All is well."},
	{"jobs", jobs, "The cluster works, but jobs were interrupted."},
}

// faults returns in the page what cannot be read or reached: text with too little contrast, controls without a name or
// too small for a finger, sideways scrolling, and elements that came out of a lock's name.
const faults = `(() => {
  const out = [];
  const parse = c => (c.match(/[\d.]+/g) || []).map(Number);
  const light = ([r, g, b]) => { const f = v => (v /= 255) <= .04045 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4; return .2126 * f(r) + .7152 * f(g) + .0722 * f(b); };
  const ground = e => { for (; e; e = e.parentElement) { const c = parse(getComputedStyle(e).backgroundColor); if (c.length === 3 || c[3] === 1) return c; } return parse(getComputedStyle(document.body).backgroundColor); };
  const walk = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  let lowest = 21;
  while (walk.nextNode()) {
    const e = walk.currentNode.parentElement;
    if (!walk.currentNode.data.trim() || !e.checkVisibility({opacityProperty: true}) || e.matches('.skip')) continue;
    const [a, b] = [light(parse(getComputedStyle(e).color)), light(ground(e))].sort((x, y) => y - x);
    const ratio = (a + .05) / (b + .05);
    lowest = Math.min(lowest, ratio);
    if (ratio < 4.5) out.push('contrast ' + ratio.toFixed(2) + ': ' + walk.currentNode.data);
  }
  for (const e of document.querySelectorAll('a, button, input, summary')) {
    if (!(e.getAttribute('aria-label') || e.textContent.trim() || e.labels?.[0]?.textContent)) out.push('no name: ' + e.outerHTML);
  }
  for (const e of document.querySelectorAll('button')) {
    if (screen.width < 600 && e.checkVisibility() && e.offsetHeight < 44) out.push('too small: ' + e.outerHTML);
  }
  for (const e of [document.documentElement, document.querySelector('#detail')]) {
    if (e.scrollWidth > Math.min(e.clientWidth, screen.width)) out.push(e.tagName + ' scrolls sideways: ' + e.scrollWidth);
  }
  if (document.querySelector('img') || window.broken) out.push('a name became an element');
  return {out, lowest};
})()`

// checkLooks looks at the page wide and narrow, light and dark, and with text of twice the size.
func (b *browser) checkLooks(t *testing.T, name string) {
	t.Helper()
	for _, v := range []struct {
		width  int
		scheme string
		font   int
	}{{390, "light", 32}, {390, "dark", 16}, {390, "light", 16}, {1280, "dark", 16}, {1280, "light", 16}} {
		b.view(v.width, v.scheme)
		b.call("Page.setFontSizes", map[string]any{"fontSizes": map[string]int{"standard": v.font}}, nil)
		b.picture(fmt.Sprintf("%s-%d-%s-%d", name, v.width, v.scheme, v.font), true)
		var found struct{ Out []string }
		b.eval(faults, &found)
		for _, fault := range found.Out {
			t.Errorf("%s, %+v: %s", name, v, fault)
		}
	}
}

// TestPage shows each situation in a browser, with the panels of a lock and a node.
func TestPage(t *testing.T) {
	proctest.Long(t)
	b := openBrowser(t)
	for _, s := range situations {
		t.Run(s.name, func(t *testing.T) {
			play(t, 10, s.story).show(b)
			if title := b.text("#situation h2"); title != s.title {
				t.Errorf("it says %q, want %q", title, s.title)
			}
			b.checkLooks(t, s.name)
			b.click("#nodes a", "n3")
			b.says("#detail-title", "n3")
			b.checkLooks(t, s.name+"-node")

			b.lacks("body", "DLM")
			b.amend(`Object.seal(a.waits).in_kernels = true`)
			b.says("#waits", "Waits in the kernels’ DLM are not shown.* gulm_tool locks --blocked")
			b.says("#situation", "Waiting (unknown|.*; the kernels’ DLM is not shown)")
			b.lacks("#waits", "Nothing waits.")
		})
	}
	for _, f := range b.faults {
		t.Error(f)
	}
}

// TestPage_readme makes the picture of the README, deploy/docs/console.png: what is wrong, what waits for what, and the jobs.
// Run it with -pictures DIRECTORY, and reduce console.png to few colours.
func TestPage_readme(t *testing.T) {
	proctest.Long(t)
	b := openBrowser(t)
	play(t, 10, func(s *stage) {
		s.runJob("n9", "rsync", "jobs", "backup")
		s.runJob("n10", "worker", "services", "queue worker")
		troubleWith(s, "inode 30077")
	}).show(b)
	b.says("#jobs", "2 jobs run")
	b.eval(`document.querySelectorAll("#hour, #servers, #nodes, footer").forEach(e => e.hidden = true)`, nil)
	b.picture("console", true)
}

// TestPage_keyboard finds a lock and a node without a mouse, and comes back to where it was.
func TestPage_keyboard(t *testing.T) {
	b := openBrowser(t)
	play(t, 10, replay).show(b)

	b.key("/", "/")
	b.await(`document.activeElement.id === "query"`)
	b.search("inode")
	b.says("#found", "inode 200042 farm7:data")
	b.key("ArrowDown", "")
	b.key("Enter", "\r")
	b.says("#detail", "n2 holds inode 200042 and failed; n1 replays it", "1 request waits n4 wants EX")
	b.key("Escape", "")
	b.await(`location.hash === "" && document.activeElement.matches("#found a")`)
	b.key("Escape", "")
	b.await(`document.querySelector("#found").hidden && document.activeElement.id === "query"`)

	b.eval(`document.querySelector("#nodes a").focus()`, nil)
	b.key("Enter", "\r")
	b.says("#detail-title", "n2")
	b.key("Escape", "")
	b.await(`location.hash === "" && document.activeElement.matches("#nodes a")`)

	// The content policy forbids code in the page.
	b.eval(`document.body.append(Object.assign(document.createElement("script"), {textContent: "window.broken = 2"}))`, nil)
	b.await(`window.broken === undefined`)
	if len(b.faults) != 1 || !strings.Contains(b.faults[0], "Content Security Policy") {
		t.Errorf("the browser reports %q", b.faults)
	}
}

func TestPage_chainsAndDates(t *testing.T) {
	proctest.Long(t)
	b := openBrowser(t)
	p := play(t, 10, trouble)
	p.show(b)
	b.says("#waits", "inode 4711 in farm7:data held in EX")
	b.says("#hour", "Lock server lk1 failed and is not back")
	if waits, hour := fenceRound.FindString(b.text("#waits")), fenceRound.FindString(b.text("#hour")); waits != hour || hour == "" {
		t.Errorf("the chains say %q, and the last hour %q", waits, hour)
	}
	b.click("#waits a", "inode 120044")
	b.says("#detail", "n5 holds inode 120044 and waits for inode 9001", "n1 holds inode 9001 and waits for inode 4711", "n3 holds inode 4711 and failed; it is not fenced yet")

	// A chain that is cut leads to the rest.
	b.key("Escape", "")
	p.do(func(s *stage) {
		for i := range 12 {
			s.hold("n1", fmt.Sprint("block ", i), client.EX, 1)
			s.want("n6", fmt.Sprint("block ", i), client.EX, 0)
		}
	})
	b.click("#waits a", "other contended locks")
	b.says("#detail", "block 11")
	b.key("Escape", "")

	// The simulation began at midnight, less than an hour ago.
	b.call("Emulation.setTimezoneOverride", map[string]any{"timezoneId": "UTC"}, nil)
	b.says("#hour .scale", `^31 Dec 23:\d\d 00:\d\d 00:\d\d$`)
}

var fenceRound = regexp.MustCompile(`fence round \d+`)
