package join

import (
	"bytes"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// FuzzSetLine edits a settings file that an operator has written.
// The input also stands for /etc/passwd, the record, the setting servers, and files in PEM format.
func FuzzSetLine(f *testing.F) {
	f.Add([]byte("\ufeff# local\n'servers' = [\"lk1\"] # old\r\nwatchdog = \"/dev/watchdog\"\n[[socket]]\nlockspace = \"a\"\n"))
	f.Add([]byte("watchdog=''\n# servers = []"))
	f.Add([]byte("GULM_NAME=lk1\n  servers ="))
	f.Add([]byte("root:x:0:0::/root:/bin/sh\ngulm:x:998:997::/:/bin/false\n"))
	f.Add([]byte(`{"revision":{"version":2},"written":{"nodes.ccs":["ab"],"fence.ccs":null}}`))
	f.Add([]byte("192.0.2.1, [2001:db8::1]:7,lk3"))
	addPEMSeeds(f)
	h := &localHost{options: options{root: proctest.MemoryDir(f)}, warnings: io.Discard}
	if err := os.MkdirAll(h.file(""), 0o700); err != nil {
		f.Fatal(err)
	}
	line := []byte(`servers = ["192.0.2.1"]`)
	f.Fuzz(func(t *testing.T, text []byte) {
		proctest.Bound(t, len(text))
		checkHostFiles(t, h, text)
		checkServerList(t, string(text))
		checkPEM(t, text)
		edited := setLine(text, keyServers, line)
		if found := findLine(edited, keyServers); !bytes.Equal(found, line) {
			t.Errorf("%q has the line %q", edited, found)
		}
		if again := setLine(edited, keyServers, line); !bytes.Equal(again, edited) {
			t.Errorf("%q is edited again, to %q", edited, again)
		}
		if before, after := findLine(text, keyWatchdog), findLine(edited, keyWatchdog); !bytes.Equal(before, after) {
			t.Errorf("the line %q has become %q", before, after)
		}
	})
}

func checkHostFiles(t *testing.T, h *localHost, text []byte) {
	for path, data := range map[string][]byte{h.path("/etc/passwd"): slices.Concat(text, []byte("\ngulm:x:77:78:\n")), h.file(recordFile): text} {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	listed := bytes.HasPrefix(text, []byte("gulm:")) || bytes.Contains(text, []byte("\ngulm:"))
	if uid, gid, err := h.owner(); !listed && len(text) < host.MaxText/2 && (err != nil || uid != 77 || gid != 78) {
		t.Errorf("the lines of other accounts make the owner %d:%d, %v", uid, gid, err)
	}
	if r, err := h.readRecord(); err == nil && r.Written == nil {
		t.Error("nothing can be added to the record")
	}
}

func checkServerList(t *testing.T, text string) {
	addresses, _ := serverAddresses(text + ",192.0.2.9:7")
	if len(addresses) == 0 || addresses[len(addresses)-1].String() != "192.0.2.9:7" {
		t.Errorf("earlier entries hide the last server: %v", addresses)
	}
}

// addPEMSeeds adds a CA with its key, and the certificate of a node.
func addPEMSeeds(f *testing.F) {
	ca, err := identity.NewAuthority("a", time.Hour)
	if err != nil {
		f.Fatal(err)
	}
	keys, err := ca.KeyFile()
	if err != nil {
		f.Fatal(err)
	}
	leaf, err := ca.Issue(identity.ID{Cluster: "a", Role: identity.Node, Name: "fs1"}, ca.Newest().PublicKey, time.Minute)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(slices.Concat(ca.CAFile(), keys))
	f.Add(identity.EncodeCertificate(leaf))
}

func checkPEM(t *testing.T, text []byte) {
	if leaf, id, err := leafOf(text); err == nil {
		if _, again, err := leafOf(identity.EncodeCertificate(leaf)); err != nil || again != id {
			t.Errorf("%v has become %v, %v", id, again, err)
		}
	}
	ca, err := identity.ParseAuthority(text, intact(text).EncodeKeys())
	if err != nil {
		return
	}
	keys, err := ca.KeyFile()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := identity.ParseAuthority(ca.CAFile(), keys); err != nil || !again.Newest().Equal(ca.Newest()) {
		t.Errorf("the CA does not survive being saved: %v", err)
	}
}
