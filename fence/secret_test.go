package fence

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"html"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"unicode/utf16"
)

// TestNoFormOfASecretIsShown: agents print secrets as they pass them on.
func TestNoFormOfASecretIsShown(t *testing.T) {
	percent := func(s, format string) string {
		var b strings.Builder
		for i := range len(s) {
			fmt.Fprintf(&b, format, s[i])
		}
		return b.String()
	}
	letters := func(s, format string) string {
		var b strings.Builder
		for _, unit := range utf16.Encode([]rune(s)) {
			fmt.Fprintf(&b, format, unit)
		}
		return b.String()
	}
	forms := map[string]func(string) string{
		"plain":         func(s string) string { return s },
		"shell":         func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" },
		"shell, python": func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'"'"'`) + "'" },
		"url":           url.QueryEscape,
		"url, lower":    func(s string) string { return strings.ToLower(url.PathEscape(s)) },
		"json":          func(s string) string { b, _ := json.Marshal(s); return string(b) },
		"json, all":     func(s string) string { return percent(s, `\u%04x`) },
		"json, letters": func(s string) string { return letters(s, `\u%04x`) },
		"json, ascii":   strconv.QuoteToASCII,
		"html, letters": func(s string) string { return letters(s, "&#%d;") },
		"latin1":        func(s string) string { return letters(s, `\x%02x`) },
		"html":          html.EscapeString,
		"html, numbers": func(s string) string { return percent(s, "&#%d;") },
		"html, hex":     func(s string) string { return percent(s, "&#x%X;") },
		"percent":       func(s string) string { return percent(s, "%%%02X") },
		"hex":           func(s string) string { return hex.EncodeToString([]byte(s)) },
		"hex dump":      func(s string) string { return percent(s, " %02X") },
		"escaped bytes": func(s string) string { return percent(s, `\x%02x`) },
		"octal":         func(s string) string { return percent(s, `\%03o`) },
		"base64":        func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) },
		"basic auth":    func(s string) string { return base64.StdEncoding.EncodeToString([]byte("fence:" + s)) },
		"basic auth, 2": func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte("admin1:" + s + "\n")) },
		"upper":         strings.ToUpper,
		"trimmed":       strings.TrimSpace,
		"cut":           func(s string) string { return s[:len(s)*3/4] },
	}
	for _, secret := range []string{"it's-Winter-24", "Bob's-other-1", " p@ss w/rd<&>\"x ", `back\slash$HOME`, "grüße-42-mal", "Пароль-Зима"} {
		r := newRedactor([]Param{{Key: "passwd", Value: secret, Secret: true}})
		for name, form := range forms {
			shown := form(secret)
			for _, line := range []string{shown, "Executing: /usr/bin/snmpget -A " + shown + " -X '1.3.6'", `2026-01-01 DEBUG: {"auth":"` + shown + `"}`} {
				if got := r.redactOutput(line); strings.Contains(got, strings.TrimSpace(shown)) || !strings.Contains(got, mask) {
					t.Errorf("%s of %q: %q is shown as %q", name, secret, line, got)
				}
			}
		}
		if line := "Failed: Unable to connect/login to fencing device"; r.redactOutput(line) != line {
			t.Errorf("%q hides %q", secret, line)
		}
	}
}

// TestSecretOfAScriptIsNotShown: what a password script prints is not known here, so only
// usual messages are shown.
func TestSecretOfAScriptIsNotShown(t *testing.T) {
	r := newRedactor([]Param{{Key: "passwd_script", Value: "/etc/gulm/ask"}})
	for line, want := range map[string]string{
		"login with hunter2 failed": mask,
		"Success: Powered OFF":      "Success: Powered OFF",
		"2026-12-17 21:00:00,123 ERROR: Unable to connect/login to fencing device": "2026-12-17 21:00:00,123 ERROR: Unable to connect/login to fencing device",
		"Success: Powered OFF hunter2":                                             mask,
		"":                                                                         "",
	} {
		if got := r.redactOutput(line); got != want {
			t.Errorf("%q is shown as %q, want %q", line, got, want)
		}
	}
}

// TestHiddenLineStillSaysAlreadyOff: what is not shown counts all the same.
func TestHiddenLineStillSaysAlreadyOff(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.agent("fence_x", noStatus+`echo "Success: Already OFF (hunter2-9)"`)
	b.hooks.Trust = func(Outlet) Trust { return TrustUnknown }
	if err := b.fence(t.Context(), method("power", step("x", "fence_x", "passwd", "already off (hunter2-9)"))); err == nil {
		t.Error("believed")
	}
	if b.attempt[0].Tail != mask {
		t.Errorf("tail %q", b.attempt[0].Tail)
	}
}

// TestOtherSecretsAreNotShown: short ones, which a mask would give away, and those that the
// agent got from its device.
func TestOtherSecretsAreNotShown(t *testing.T) {
	r := newRedactor([]Param{{Key: "passwd", Value: "apc", Secret: true}})
	for line, want := range map[string]string{
		"fence_apc: connecting":                  mask,
		"Connection timed out":                   "Connection timed out",
		`{"X-Auth-Token": "d41d8cd98f00"}`:       `{"X-Auth-Token": ` + mask,
		"GET /redfish Authorization: Basic YTpi": "GET /redfish Authorization: " + mask,
		"You have to enter password or script":   "You have to enter password or script",
	} {
		if got := r.redactOutput(line); got != want {
			t.Errorf("%q is shown as %q, want %q", line, got, want)
		}
	}
}
