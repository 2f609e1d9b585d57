package tool

import (
	"io"
	"strings"
	"testing"
)

// TestAskLine: each question gets a line of its own, also from a pipe.
func TestAskLine(t *testing.T) {
	stdin := strings.NewReader("secret\n yes \nlast")
	for _, want := range []string{"secret", "yes", "last", ""} {
		if got, err := AskLine(stdin, io.Discard, "? "); got != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}

func TestAskSecret_KeepsSpaces(t *testing.T) {
	stdin := strings.NewReader(" a b \r\nlast\n" + strings.Repeat("x", maxAnswer+1))
	for _, want := range []string{" a b ", "last"} {
		if got, err := AskSecret(stdin, io.Discard, "? "); got != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	if _, err := AskSecret(stdin, io.Discard, "? "); err == nil {
		t.Error("a secret was cut off without an error")
	}
}

func TestAskSecret_AsWindowsSavesIt(t *testing.T) {
	for input, want := range map[string]string{ // "" if it is rejected
		"\ufeffpw\r\n": "pw", "\xff\xfep\x00\x0a\x01\r\x00\n\x00": "p\u010a", "\xfe\xff\x00p\x00\n": "p", "k\xf6ln\n": "k\xf6ln", "\xff\xfep\x00w": "",
	} {
		if got, err := AskSecret(strings.NewReader(input), new(strings.Builder), ""); got != want || (err == nil) != (want != "") {
			t.Errorf("%q gives %q, %v; want %q", input, got, err, want)
		}
	}
}
