//go:build e2e

package console

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

var (
	browserPath = flag.String("browser", "chromium", "Chromium `program`")
	pictureDir  = flag.String("pictures", "", "`directory` for pictures of the page")
)

// serverName is in the certificate of every lock server.
const serverName = "lock-server.gulm.internal"

// answerTimeout bounds every wait for the browser.
const answerTimeout = 60 * time.Second

// browser is a headless Chromium that is driven over two pipes.
type browser struct {
	t       *testing.T
	to      *os.File
	answers chan message
	last    int
	session string
	// faults are what the page reported: uncaught errors, and what the content policy forbade.
	faults []string
}

// message is one of the browser's protocol.
type message struct {
	ID      int             `json:"id,omitempty"`
	Session string          `json:"sessionId,omitempty"`
	Method  string          `json:"method,omitempty"`
	Params  json.RawMessage `json:"params,omitempty"`
	Result  json.RawMessage `json:"result,omitempty"`
	Error   *struct {
		Message string `json:"message"`
	} `json:"error,omitempty"`
}

// openBrowser starts a browser with an empty page. It ends with the test.
func openBrowser(t *testing.T) *browser {
	t.Helper()
	return openBrowserAt(t, t.TempDir())
}

// openBrowserAt is openBrowser for a user with a home directory, in which the browser's own is "profile".
func openBrowserAt(t *testing.T, home string) *browser {
	t.Helper()
	chromium := proctest.Need(t, *browserPath)
	args := []string{
		"--headless", "--remote-debugging-pipe", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--hide-scrollbars", "--user-data-dir=" + filepath.Join(home, "profile"),
		// The browser calls its maker by itself. It can resolve no name but that of the lock servers.
		"--no-proxy-server", "--host-resolver-rules=MAP " + serverName + " 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.*",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // it refuses to run as root otherwise
	}
	cmd := exec.Command(chromium, append(args, "about:blank")...)
	cmd.Env = append(os.Environ(), "HOME="+home)
	requests, to, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	from, answers, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.ExtraFiles = []*os.File{requests, answers} // 3 and 4
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_, _ = requests.Close(), answers.Close()

	b := &browser{t: t, to: to, answers: make(chan message, 1000)}
	go b.receive(from)
	t.Cleanup(func() {
		b.session = ""
		b.call("Browser.close", nil, nil)
		_ = cmd.Wait()
		_ = to.Close()
	})
	var target struct{ TargetID, SessionID string }
	b.call("Target.createTarget", map[string]any{"url": "about:blank"}, &target)
	b.call("Target.attachToTarget", map[string]any{"targetId": target.TargetID, "flatten": true}, &target)
	b.session = target.SessionID
	t.Cleanup(func() {
		for _, fault := range b.faults {
			if strings.Contains(fault, "exceptionDetails") {
				t.Error(fault)
			}
		}
	})
	for _, domain := range []string{"Page", "Runtime", "Log"} {
		b.call(domain+".enable", nil, nil)
	}
	b.view(1280, "light")
	return b
}

// receive reads messages, each of which ends with a zero byte.
func (b *browser) receive(from *os.File) {
	defer close(b.answers)
	defer from.Close()
	r := bufio.NewReader(from)
	for {
		text, err := r.ReadBytes(0)
		if err != nil {
			return
		}
		var m message
		if json.Unmarshal(text[:len(text)-1], &m) == nil {
			b.answers <- m
		}
	}
}

// call makes a call and waits for its result.
func (b *browser) call(method string, params map[string]any, result any) {
	b.t.Helper()
	if err := b.try(method, params, result); err != nil {
		b.t.Fatalf("%s: %v", method, err)
	}
}

func (b *browser) try(method string, params map[string]any, result any) error {
	b.last++
	packed, err := json.Marshal(params)
	if err != nil {
		return err
	}
	text, err := json.Marshal(message{ID: b.last, Session: b.session, Method: method, Params: packed})
	if err != nil {
		return err
	}
	if _, err := b.to.Write(append(text, 0)); err != nil {
		return err
	}
	for timeout := time.After(answerTimeout); ; {
		select {
		case m, ok := <-b.answers:
			switch {
			case !ok:
				return errors.New("the browser has ended")
			case m.Method == "Runtime.exceptionThrown" || m.Method == "Log.entryAdded" && strings.Contains(string(m.Params), `"level":"error"`):
				b.faults = append(b.faults, string(m.Params))
			case m.ID == b.last && m.Error != nil:
				return errors.New(m.Error.Message)
			case m.ID == b.last && result != nil:
				return json.Unmarshal(m.Result, result)
			case m.ID == b.last:
				return nil
			}
		case <-timeout:
			return errors.New("no answer")
		}
	}
}

// eval returns the value of an expression in the page.
func (b *browser) eval(expression string, result any) {
	b.t.Helper()
	var answer struct {
		Result           struct{ Value json.RawMessage }
		ExceptionDetails json.RawMessage
	}
	b.call("Runtime.evaluate", map[string]any{"expression": expression, "returnByValue": true, "awaitPromise": true}, &answer)
	if answer.ExceptionDetails != nil {
		b.t.Fatalf("%s: %s", expression, answer.ExceptionDetails)
	}
	if result == nil {
		return
	}
	if err := json.Unmarshal(answer.Result.Value, result); err != nil {
		b.t.Fatalf("%s is %q: %v", expression, answer.Result.Value, err)
	}
}

// await waits until an expression is true in the page.
func (b *browser) await(expression string) {
	b.t.Helper()
	for end := time.Now().Add(answerTimeout); ; time.Sleep(50 * time.Millisecond) {
		var answer struct{ Result struct{ Value bool } }
		// It fails while the browser changes pages.
		if b.try("Runtime.evaluate", map[string]any{"expression": "Boolean(" + expression + ")"}, &answer) == nil && answer.Result.Value {
			return
		}
		if time.Now().After(end) {
			b.t.Fatalf("waited in vain for %s; the page says:\n%.6000s\nand reports %q", expression, b.text("body"), b.faults)
		}
	}
}

// text returns the text of an element as it is shown, with one blank for all white space.
func (b *browser) text(selector string) (text string) {
	b.t.Helper()
	b.eval(textOf(selector), &text)
	return text
}

func textOf(selector string) string {
	return fmt.Sprintf(`(document.querySelector(%q)?.innerText ?? "").replace(/[ \t\n]+/g, " ")`, selector)
}

// says waits until the text of an element matches each regular expression.
func (b *browser) says(selector string, patterns ...string) {
	b.t.Helper()
	for _, pattern := range patterns {
		b.await(fmt.Sprintf("new RegExp(%q).test(%s)", pattern, textOf(selector)))
	}
}

// has fails the test unless the text of an element matches each regular expression now.
func (b *browser) has(selector string, patterns ...string) {
	b.t.Helper()
	shown := b.text(selector)
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(shown) {
			b.t.Errorf("%s does not show %q: %s", selector, pattern, shown)
		}
	}
}

// lacks fails the test if an element shows one of the texts.
func (b *browser) lacks(selector string, texts ...string) {
	b.t.Helper()
	shown := b.text(selector)
	for _, text := range texts {
		if strings.Contains(shown, text) {
			b.t.Errorf("%s shows %q: %s", selector, text, shown)
		}
	}
}

// click scrolls to the first element with a text, and clicks on it with the mouse.
func (b *browser) click(selector, text string) {
	b.t.Helper()
	element := fmt.Sprintf("[...document.querySelectorAll(%q)].find(e => e.textContent.includes(%q))", selector, text)
	b.await(element)
	var at struct{ X, Y float64 }
	b.eval(fmt.Sprintf(`(e => { e.scrollIntoView({block: "nearest"}); const r = e.getClientRects()[0]; return {x: r.x + 4, y: r.y + r.height / 2}; })(%s)`, element), &at)
	for _, kind := range []string{"mousePressed", "mouseReleased"} {
		b.call("Input.dispatchMouseEvent", map[string]any{"type": kind, "x": at.X, "y": at.Y, "button": "left", "clickCount": 1}, nil)
	}
}

// search types a text into the search box, in place of what is there.
func (b *browser) search(text string) {
	b.t.Helper()
	b.eval(`document.querySelector("#query").select()`, nil)
	b.call("Input.insertText", map[string]any{"text": text}, nil)
}

// redraws waits until the page has drawn an answer that it has asked for after this call.
func (b *browser) redraws() {
	b.t.Helper()
	b.eval(`performance.clearResourceTimings()`, nil)
	b.await(`performance.getEntriesByType("resource").length > 1`)
}

// amend runs a statement on each further answer a, before the page draws it. On a sealed object, it can set only what the server sends.
func (b *browser) amend(statement string) {
	b.t.Helper()
	b.eval(`Response.prototype.json = async function() { const a = JSON.parse(await this.text()); `+statement+`; return a; }; null`, nil)
}

// reload loads the page again.
func (b *browser) reload() {
	b.t.Helper()
	b.leave(func() { b.call("Page.reload", nil, nil) })
}

// visit opens a console.
func (b *browser) visit(url string) {
	b.t.Helper()
	b.leave(func() { b.open(url) })
}

// leave calls move, and waits until another page has drawn its headline.
func (b *browser) leave(move func()) {
	b.t.Helper()
	b.eval(`window.left = true`, nil)
	move()
	b.await(`!window.left && document.querySelector("#situation h2")`)
}

// key presses a key, with the text that it types.
func (b *browser) key(name, text string) {
	b.t.Helper()
	codes := map[string]int{"Enter": 13, "Escape": 27, "Tab": 9, "ArrowDown": 40, "ArrowUp": 38}
	p := map[string]any{"type": "keyDown", "key": name, "text": text, "windowsVirtualKeyCode": codes[name]}
	b.call("Input.dispatchKeyEvent", p, nil)
	p["type"] = "keyUp"
	b.call("Input.dispatchKeyEvent", p, nil)
}

// view sets the size of the window, and light or dark.
func (b *browser) view(width int, scheme string) {
	b.t.Helper()
	b.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": 860, "screenWidth": width, "screenHeight": 860, "deviceScaleFactor": 1, "mobile": width < 600}, nil)
	b.call("Emulation.setEmulatedMedia", map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

// picture writes the page into the folder of pictures, if there is one.
func (b *browser) picture(name string, whole bool) {
	b.t.Helper()
	if *pictureDir == "" {
		return
	}
	var shot struct{ Data string }
	p := map[string]any{"format": "png", "captureBeyondViewport": whole}
	if whole {
		var size [2]float64
		b.eval("[document.documentElement.clientWidth, document.documentElement.scrollHeight]", &size)
		p["clip"] = map[string]any{"x": 0, "y": 0, "width": size[0], "height": size[1], "scale": 1}
	}
	b.call("Page.captureScreenshot", p, &shot)
	data, err := base64.StdEncoding.DecodeString(shot.Data)
	if err == nil {
		err = os.WriteFile(filepath.Join(*pictureDir, fmt.Sprintf("%s.png", name)), data, 0o600)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

// pictures writes the page at the width of a desktop and of a phone.
func (b *browser) pictures(name string) {
	b.t.Helper()
	for _, width := range []int{390, 1280} {
		b.view(width, "light")
		var panel bool
		b.eval(`document.querySelector("#detail").open`, &panel)
		b.picture(fmt.Sprintf("%s-%d", name, width), !panel)
	}
}

// open shows another page.
func (b *browser) open(url string) {
	b.t.Helper()
	b.call("Page.navigate", map[string]any{"url": url}, nil)
}
