//go:build e2e

package console

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

var (
	browserPath = flag.String("browser", "", "Chromium `program`; with it the tests of the page also run in the default tier")
	pictureDir  = flag.String("pictures", "", "`directory` for pictures of the page")
)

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
	if *browserPath == "" {
		proctest.Long(t)
	}
	chromium := proctest.Need(t, cmp.Or(*browserPath, "chromium"))
	args := []string{
		"--headless", "--remote-debugging-pipe", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--hide-scrollbars", "--user-data-dir=" + t.TempDir(),
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // it refuses to run as root otherwise
	}
	cmd := exec.Command(chromium, append(args, "about:blank")...)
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
	for _, domain := range []string{"Page", "Runtime", "Log"} {
		b.call(domain+".enable", nil, nil)
	}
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
		var ok bool
		if b.eval("Boolean("+expression+")", &ok); ok {
			return
		}
		if time.Now().After(end) {
			b.t.Fatalf("waited in vain for %s", expression)
		}
	}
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
	b.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": 860, "deviceScaleFactor": 1, "mobile": width < 600}, nil)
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

// open shows another page.
func (b *browser) open(url string) {
	b.t.Helper()
	b.call("Page.navigate", map[string]any{"url": url}, nil)
}
