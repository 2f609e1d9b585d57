package config

import (
	"io"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/cmd/proctest"
)

// FuzzArguments takes its input as the arguments that describe machines, and as the value of --set.
func FuzzArguments(f *testing.F) {
	f.Add("fs1 192.0.2.1 --fence port=07 passwd=- --fence plug=2 fs2 [2001:db8::2]")
	f.Add("--device agent=fence_apc fs1 --fence passwd=visible")
	f.Add("allowed_misses=4")
	f.Add("dlm_master=a\"\n}")
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		checkMachineWords(t, text)
		o := initOptions{dlmMaster: "nodes"}
		before, _ := o.lockSettings(false)
		o.settings = []string{text}
		if after, err := o.lockSettings(false); err == nil && strings.Count(after, "\n") > strings.Count(before, "\n")+1 {
			t.Errorf("one setting adds several lines:\n%s", after)
		}
	})
}

// checkMachineWords requires that each word is used once, and that no secret is accepted from the command line.
func checkMachineWords(t *testing.T, text string) {
	const maxFlags = 16 // the names of methods grow with each repetition of a device
	m := machineArgs{env: &tool.Env{Stdin: strings.NewReader("as typed\n"), Stderr: io.Discard}, noSecrets: true}
	var args []string
	for word := range strings.SplitSeq(text, " ") {
		if (word == "--fence" || word == "--device") && len(m.fences) < maxFlags {
			m.fences = append(m.fences, fenceArg{device: "pdu", after: len(args), defines: word == "--device"})
		} else {
			args = append(args, word)
		}
	}
	nodes, err := m.parse(args)
	if err != nil {
		return
	}
	var params []ccs.Param
	for _, d := range m.devices {
		params = append(params, d.Params...)
	}
	used := len(nodes)
	for _, n := range nodes {
		used += len(n.Interfaces)
		for _, method := range n.Methods {
			params = append(params, method.Uses[0].Params...)
		}
	}
	if used+len(params) != len(args) {
		t.Errorf("%q gives %+v and %+v", args, nodes, m.devices)
	}
	for _, p := range params {
		if p.Value != "as typed" && ccs.IsSecret(p.Key, p.Value) {
			t.Errorf("the secret %s is accepted", p.Key)
		}
	}
}
