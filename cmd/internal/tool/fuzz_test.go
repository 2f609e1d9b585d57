package tool

import (
	"encoding/json"
	"net"
	"strings"
	"testing"
	"unicode/utf8"

	"lock_gulmd/cmd/proctest"
)

// FuzzHostAndOutput takes its input as a lock server on the command line, and as text to fold or to print as JSON. It connects to nothing.
func FuzzHostAndOutput(f *testing.F) {
	for _, text := range []string{
		"lk1", "[]", "lk[1]", "lk1:core", "192.0.2.1:40040", "[2001:db8::1]", "a 12345678901234567890,\n",
		"holder  \x1b[1mfs1\x1b[0m has the lock 'a b'\\''c' since yesterday\n!  größe\x1b[2J\n",
	} {
		f.Add(text)
	}
	blanks := strings.NewReplacer(" ", "", "\n", "")
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		checkHostArgument(t, text)

		var out strings.Builder
		s := &Screen{out: &out, width: 30, folds: true, coloured: true}
		if _, err := s.Write([]byte(text)); err != nil || blanks.Replace(out.String()) != blanks.Replace(s.printable(text)) {
			t.Errorf("it is folded to %q, %v", out.String(), err)
		}

		var again string
		var encoded strings.Builder
		err := writeJSON(&encoded, text, true)
		if err != nil || json.Unmarshal([]byte(encoded.String()), &again) != nil || utf8.ValidString(text) && again != text {
			t.Errorf("it is encoded as %s, %v", &encoded, err)
		}
	})
}

func checkHostArgument(t *testing.T, text string) {
	address, err := new(Cluster).addPort(text)
	if err != nil {
		return
	}
	if host, port, err := net.SplitHostPort(address); err != nil || host == "" || port == "" || !strings.Contains(text, host) {
		t.Errorf("it is accepted as %q, %v", address, err)
	}
}

func TestAddPort_strayBracketsAreNoHost(t *testing.T) {
	for _, text := range []string{"[]", "[", "]", "lk[1]", "[[lk1]]"} {
		if address, err := new(Cluster).addPort(text); err == nil {
			t.Errorf("%q is accepted as %q", text, address)
		}
	}
}
