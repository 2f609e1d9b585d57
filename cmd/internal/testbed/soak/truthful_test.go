//go:build e2e

package soak

import (
	"strings"
	"testing"
)

// TestStatusCheck has one letter for each look: a grant, a named problem, or "All is well" without a grant.
func TestStatusCheck(t *testing.T) {
	almost := strings.Repeat("w", falseWellLimit-1)
	for name, test := range map[string]struct{ looks, want string }{
		"grants":            {strings.Repeat("g", 100), ""},
		"a named outage":    {"gww" + strings.Repeat("p", 100), ""},
		"two short stalls":  {almost + "g" + almost + "p" + almost, ""},
		"an unnamed outage": {"g" + almost + "w", "All is well"},
	} {
		var look rune
		check := statusCheck{progressed: func() bool { return look == 'g' }, isWell: func() bool { return look != 'p' }}
		var err error
		for _, look = range test.looks {
			if err = check.look(); err != nil {
				break
			}
		}
		wantError(t, name, err, test.want)
	}
}
