//go:build e2e

package console

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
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

// faults returns in the page what cannot be read or reached: text with too little contrast, controls without a name,
// sideways scrolling, and elements that came out of a lock's name.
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
  if (document.documentElement.scrollWidth > innerWidth) out.push('scrolls sideways: ' + document.documentElement.scrollWidth);
  if (document.querySelector('img') || window.broken) out.push('a name became an element');
  return {out, lowest};
})()`

// TestPage shows each situation in a browser, wide and narrow, light and dark.
func TestPage(t *testing.T) {
	b := openBrowser(t)
	for _, s := range situations {
		t.Run(s.name, func(t *testing.T) {
			server := httptest.NewServer(play(t, s.name, s.story))
			defer server.Close()
			defer b.open("about:blank")
			for _, width := range []int{1280, 390} {
				for _, scheme := range []string{"light", "dark"} {
					b.view(width, scheme)
					b.open(server.URL)
					b.await(`document.querySelector("#situation h2")`)
					b.picture(fmt.Sprintf("%s-%d-%s", s.name, width, scheme), true)

					var title string
					if b.eval(`document.querySelector("#situation h2").textContent`, &title); title != s.title {
						t.Errorf("it says %q, want %q", title, s.title)
					}
					var found struct {
						Out    []string
						Lowest float64
					}
					b.eval(faults, &found)
					t.Logf("%d px, %s: lowest contrast %.1f", width, scheme, found.Lowest)
					for _, fault := range found.Out {
						t.Errorf("%d px, %s: %s", width, scheme, fault)
					}
				}
			}
		})
	}
	for _, f := range b.faults {
		t.Error(f)
	}
}

// TestPage_readme makes the picture of the README, deploy/docs/console.png: what is wrong, and what waits for what.
func TestPage_readme(t *testing.T) {
	b := openBrowser(t)
	recorded := play(t, "trouble", trouble)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := httptest.NewRecorder()
		recorded.ServeHTTP(answer, r)
		maps.Copy(w.Header(), answer.Header())
		name, _ := json.Marshal(hostile)
		_, _ = w.Write(bytes.ReplaceAll(answer.Body.Bytes(), name, []byte(`"inode 30077"`)))
	}))
	defer server.Close()
	defer b.open("about:blank")
	b.view(1280, "light")
	b.open(server.URL)
	b.await(`document.querySelector("#situation h2")`)
	b.eval(`document.querySelectorAll("#jobs, #hour, #servers, #nodes, footer").forEach(e => e.hidden = true)`, nil)
	b.picture("console", true)
}

// TestPage_keyboard finds a lock and a node without a mouse, and comes back to where it was.
func TestPage_keyboard(t *testing.T) {
	b := openBrowser(t)
	server := httptest.NewServer(play(t, "trouble", trouble))
	defer server.Close()
	defer b.open("about:blank")
	b.view(1280, "light")
	b.open(server.URL)
	b.await(`document.querySelector("#situation h2")`)

	b.key("/", "/")
	b.await(`document.activeElement.id === "query"`)
	for _, letter := range strings.Split("inode", "") {
		b.key(letter, letter)
	}
	b.await(`document.querySelectorAll("#found a").length === 4`)
	b.picture("search", false)
	b.key("ArrowDown", "")
	b.await(`document.activeElement.textContent === "inode 120044"`)
	b.key("Enter", "\r")
	b.await(`document.querySelector("#detail").open && document.querySelector("#detail .chain")`)
	b.picture("lock", false)
	var chain string
	b.eval(`document.querySelector("#detail .chain").textContent`, &chain)
	for _, want := range []string{"n5 holds inode 120044 and waits for inode 9001", "n1 holds inode 9001 and waits for inode 4711", "n3 holds inode 4711 and failed; it is not fenced yet"} {
		if !strings.Contains(chain, want) {
			t.Errorf("the chain %q lacks %q", chain, want)
		}
	}
	b.key("Escape", "")
	b.await(`!document.querySelector("#detail").open && location.hash === ""`)

	// The links and buttons of the page come in the order in which they are read.
	b.eval(`document.querySelector("#situation").focus()`, nil)
	b.key("Tab", "")
	b.await(`document.activeElement.getAttribute("aria-label") === "Copy gulm_tool fence show n3"`)
	b.eval(`document.querySelector("#nodes a").focus()`, nil)
	b.key("Enter", "\r")
	b.await(`document.querySelector("#detail").open && document.querySelector("#detail-title").textContent === "n3"`)
	b.picture("node", false)
	b.key("Escape", "")
	b.await(`document.activeElement.textContent === "n3"`)

	// A text that is selected stays so while the page is renewed.
	b.eval(`getSelection().selectAllChildren(document.querySelector("#situation code")); window.asked = performance.getEntriesByType("resource").length`, nil)
	b.await(`performance.getEntriesByType("resource").length > window.asked + 1`)
	b.await(`getSelection().toString() === "gulm_tool fence show n3"`)

	// The content policy forbids code in the page.
	b.eval(`document.body.append(Object.assign(document.createElement("script"), {textContent: "window.broken = 2"}))`, nil)
	b.await(`window.broken === undefined`)
	if len(b.faults) != 1 || !strings.Contains(b.faults[0], "Content Security Policy") {
		t.Errorf("the browser reports %q", b.faults)
	}

	// A server that does not answer any more is named, with the others.
	server.CloseClientConnections()
	server.Close()
	b.await(`!document.querySelector("#stale").hidden`)
	b.picture("stale", false)
	var stale string
	if b.eval(`document.querySelector("#stale").textContent`, &stale); !strings.HasPrefix(stale, "lk3 has not answered since") || !strings.HasSuffix(stale, "Look at the console of lk1 or lk2.") {
		t.Errorf("it says %q", stale)
	}
}
