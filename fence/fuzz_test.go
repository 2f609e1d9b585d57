package fence

import (
	"encoding/xml"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// FuzzAgentTexts takes its input as each text that is read around the run of an agent.
// It also stands for the address of a proxy, a list of plugs and a number of seconds.
func FuzzAgentTexts(f *testing.F) {
	f.Add(`<?xml version="1.0" ?><resource-agent name="fence_x"><parameters><parameter name="plug" required="1" deprecated="1">
<getopt mixed="-n, --plug=[id]"/><content type="select" default="a"><option value="a"/></content></parameter></parameters>
<actions><action name="on" on_target="1" automatic="0"/><action name="status"/></actions></resource-agent>`)
	f.Add("Timeout (watchdog) : 5\nTimeout (msgwait)  : 10\n")
	f.Add("0\tn1\tclear\t\n1\tn2\treset\tn1\n")
	f.Add((&verdict{kind: verdictExit, code: 1, strays: 2, text: "why\nnot"}).encode())
	f.Add("Sent: virsh domstate n1\x00Received: \nshut off\n\x00")
	f.Add("42 (a) b) S 1 40 40 0 -1 0 1 0 0 0 0 0 0 0 20 0 1 0 777 8192\n")
	f.Add("Usage: fence_x\n  -o action\nERROR: no plug\n")
	f.Add("http://user:p%40ss@proxy.example:3128/")
	f.Add("1, 2,,B3")
	f.Add("1.5e3")
	dir := proctest.MemoryDir(f)
	virsh, _ := rawReaderFor("fence_virsh", "n1")
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		checkConfiguredText(t, text)
		checkFailureText(t, text)
		checkMetadataText(t, text)
		checkSBDText(t, text)
		checkStatText(t, dir, text)
		if v := decodeVerdict(text); v != nil {
			if again := decodeVerdict(v.encode()); again == nil || *again != *v {
				t.Errorf("the verdict %#v has become %#v", v, again)
			}
		}
		if state, _ := virsh.Read(text + "\x00Sent: virsh domstate n1\x00Received: \nrunning\n\x00"); state != rawNotOff {
			t.Errorf("the messages before the reply of a running machine make its state %v", state)
		}
	})
}

func checkMetadataText(t *testing.T, text string) {
	m := parseMetadata([]byte(text))
	if m.Unfences && !m.has(actionOn) {
		t.Errorf("it unfences with the actions %q", m.Actions)
	}
	for _, p := range m.Params {
		if p.Required && p.Default != "" || strings.ContainsAny(p.Option, " =[,") {
			t.Errorf("it has the parameter %+v", p)
		}
	}

	var description strings.Builder
	_ = xml.EscapeText(&description, []byte(text)) // a Builder takes all
	m = parseMetadata(fmt.Appendf(nil, `<resource-agent><longdesc>%s</longdesc><actions><action name="off"/></actions></resource-agent>`, &description))
	if !slices.Equal(m.Actions, []string{"off"}) {
		t.Errorf("as a description it makes the actions %q", m.Actions)
	}
}

func checkSBDText(t *testing.T, text string) {
	if wait, ok := parseMsgwait(text); ok && (wait < 0 || !strings.Contains(text, fmt.Sprint(int64(wait/time.Second)))) {
		t.Errorf("msgwait is %v", wait)
	}
	message, ok := (&sbdTool{slot: "n2"}).messageIn(text + "\n9\tn2\ttest\tn1\n")
	if !ok || message != slotPing && !(strings.Contains(text, "n2") && strings.Contains(text, message)) {
		t.Errorf("the slot holds %q, %v", message, ok)
	}
}

func checkStatText(t *testing.T, dir, text string) {
	read := func(stat string) (host.ProcessStat, error) {
		if err := os.WriteFile(filepath.Join(dir, "stat"), []byte(stat), 0o600); err != nil {
			t.Fatal(err)
		}
		return host.ReadProcess(dir)
	}
	if s, err := read(text); err == nil && !strings.Contains(text, fmt.Sprint(s.Start)) {
		t.Errorf("the process is %+v", s)
	}
	want := host.ProcessStat{State: 'S', Parent: 1, Group: 40, Start: 777}
	if s, err := read("42 (" + text + ") S 1 40 40 0 -1 0 1 0 0 0 0 0 0 0 20 0 1 0 777 8192\n"); err != nil || s != want {
		t.Errorf("as the name of a process it gives %+v, %v", s, err)
	}
}

func checkConfiguredText(t *testing.T, text string) {
	r := &Runner{Env: []string{"http_proxy=" + text, "https_proxy=http://" + url.UserPassword("user", "p"+text).String() + "@proxy.example"}}
	if !slices.ContainsFunc(r.envSecrets(), func(p Param) bool { return p.Secret && p.Value == "p"+text }) {
		t.Error("as the password of a proxy it is no secret")
	}
	if d := (Step{Params: []Param{{Key: "delay", Value: text}}}).seconds("delay", Metadata{}); d < 0 || d > maxTimeout {
		t.Errorf("the delay is %v", d)
	}
	steps := Step{Agent: "fence_apc_snmp", Params: []Param{{Key: "plug", Value: text + ",7"}}}.PerPlug()
	for i, s := range steps {
		if plug := s.Params[0].Value; plug == "" || strings.Contains(plug, ",") || i == len(steps)-1 && plug != "7" {
			t.Errorf("step %d has the plug %q", i, plug)
		}
	}
}

func checkFailureText(t *testing.T, text string) {
	const last = "ERROR: no plug"
	if why := (Attempt{Outcome: OutcomeFailed, Tail: text + "\n" + last}).why(); !strings.HasSuffix(why, last) || strings.Contains(why, "\n") {
		t.Errorf("the failure is explained as %q", why)
	}
}

func TestPerPlug_longListTakesLinearTime(t *testing.T) {
	const plugs = 10000
	list := strings.Repeat("1,", plugs)
	proctest.Bound(t, len(list))
	if steps := (Step{Agent: "fence_apc_snmp", Params: []Param{{Key: "plug", Value: list}}}).PerPlug(); len(steps) != plugs {
		t.Errorf("%d steps for %d plugs", len(steps), plugs)
	}
}
