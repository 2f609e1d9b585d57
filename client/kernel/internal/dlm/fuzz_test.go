package dlm

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
)

// uevents are messages of the kernel, and damaged ones.
var uevents = []string{
	"online@/kernel/dlm/data\x00ACTION=online\x00DEVPATH=/kernel/dlm/data\x00SUBSYSTEM=dlm\x00LOCKSPACE=data\x00SEQNUM=901\x00",
	"offline@/kernel/dlm/data\x00ACTION=offline\x00DEVPATH=/kernel/dlm/data\x00SUBSYSTEM=dlm\x00RELEASE_RECOVER=1\x00",
	"offline@/fs/gfs2/c:data\x00ACTION=offline\x00LOCKTABLE=c:data\x00",
	"add@/module/dlm\x00ACTION=add\x00",
	"online@/kernel/dlm/a@b: c\x00", "online@/kernel/dlm/\x00", "online@/kernel/dlm/..\x00", "offline@/fs/gfs2/\x00", "@/kernel/dlm/data", "libudev\x00\xfe\xed", "",
}

// FuzzParseEvent: nothing is lost or invented.
func FuzzParseEvent(f *testing.F) {
	for _, text := range uevents {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		e := parseEvent(text)
		head, env, _ := strings.Cut(text, "\x00")
		if head != e.Action+"@"+e.Path && (head != e.Action || e.Path != "") || strings.Contains(e.Action, "@") {
			t.Errorf("action %q, path %q", e.Action, e.Path)
		}
		if strings.Join(e.Env, "\x00") != strings.TrimRight(env, "\x00") {
			t.Errorf("variables %q", e.Env)
		}
	})
}

// FuzzHandleEvent: no uevent makes the controller follow a lockspace that the kernel does not have. Root can send one for any
// object, by a write to its file uevent.
func FuzzHandleEvent(f *testing.F) {
	for _, text := range uevents {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1)
			w.startAll()
			m := w.machines[1]
			m.mount("mounted")
			m.daemon.handle(parseEvent(strings.ReplaceAll(text, "mounted", "other")))
			time.Sleep(time.Second)
			if names := m.daemon.Lockspaces(); !slices.Equal(names, []string{"mounted"}) {
				t.Errorf("lockspaces %q", names)
			}
		})
	})
}

// FuzzKernelLog: every name that the kernel accepts is found in its log, and no line of another lockspace counts for it.
func FuzzKernelLog(f *testing.F) {
	for _, name := range []string{"data", "a: b", "x: group event done", "data: generation 1 slots", "größe", `a\b`, "a/b"} {
		f.Add(name, "dlm: data: generation 4 slots 1 1:1")
	}
	f.Add("data", "dlm: data: dlm_recover_members")
	f.Fuzz(func(t *testing.T, name, line string) {
		proctest.Bound(t, len(name)+len(line))
		if slotsInLog([]string{line}, name, true) && !strings.HasPrefix(line, "dlm: "+name+": ") {
			t.Errorf("%q counts for %q", line, name)
		}
		parseLog(line)
		parseRecord([]byte(line))
		if name == "" {
			return
		}
		for what, want := range map[string]string{"joining the lockspace group...": "joining", "leaving the lockspace group...": "leaving", "group event done -13": ""} {
			got, asked := parseLog(parseRecord(record("dlm: " + name + ": " + what)))
			if got != strings.ReplaceAll(name, "/", "!") || asked != want {
				t.Errorf("%s: %q is %q", what, got, asked)
			}
		}
	})
}

// record returns a line of the log as /dev/kmsg has it.
func record(line string) []byte {
	const digits = "0123456789abcdef"
	out := []byte("6,812,5140900,-;")
	for _, b := range []byte(line) {
		if b < ' ' || b >= 127 || b == '\\' {
			out = append(out, '\\', 'x', digits[b>>4], digits[b&15])
		} else {
			out = append(out, b)
		}
	}
	return append(out, "\n SUBSYSTEM=dlm\n"...)
}

// FuzzConnections: the lines of /proc/net give valid addresses or none.
func FuzzConnections(f *testing.F) {
	f.Add("   1: 0100000A:C1F4 0200000A:5248 01 00000040:00000000 01:00000123 00000003 0 0 1234")
	f.Add("0 0 1 1 3 0 2 372 0 0 4321 21064 45678 10.1.0.1 <-> *10.1.0.2 10.2.0.2 7500")
	f.Add("0 0 1 1 3 0 2 372 0 0 4321 21064 45678 <->")
	f.Fuzz(func(t *testing.T, line string) {
		proctest.Bound(t, len(line))
		if all := slices.Concat(parseConnection(line).addresses, parseAssociation(line).addresses); slices.Contains(all, netip.Addr{}) {
			t.Errorf("addresses %v", all)
		}
	})
}
