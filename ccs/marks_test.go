package ccs

import "testing"

func TestWithVersion(t *testing.T) {
	for plain, marked := range map[string]string{
		"nodes {}\n": "nodes {}\n# version 12 of the cluster's configuration\n",
		"nodes {}":   "nodes {}\n# version 12 of the cluster's configuration",
		"":           "\n# version 12 of the cluster's configuration",
	} {
		if got := WithVersion([]byte(plain), 12); string(got) != marked {
			t.Errorf("WithVersion(%q) = %q, want %q", plain, got, marked)
		}
		if rest, version := CutVersion([]byte(marked)); string(rest) != plain || version != 12 {
			t.Errorf("CutVersion(%q) = %q, %d", marked, rest, version)
		}
		if rest, version := CutVersion([]byte(plain)); string(rest) != plain || version != 0 {
			t.Errorf("CutVersion(%q) = %q, %d", plain, rest, version)
		}
	}
}

func TestSetting_IsSecret(t *testing.T) {
	if got := secretValue("1a2b3c4d"); got != "secret:1a2b" {
		t.Errorf("got %q", got)
	}
	for value, want := range map[string]bool{"secret:1a2b": true, "admin": false} {
		if got := (Setting{Value: value}).IsSecret(); got != want {
			t.Errorf("%q: got %v", value, got)
		}
	}
}
