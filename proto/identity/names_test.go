//go:build e2e

package identity

import (
	"testing"
	"time"
)

func TestIssue_OnlyAServerHasTheDNSName(t *testing.T) {
	a, err := NewAuthority("alpha", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for _, role := range []Role{Server, Node} {
		cert, err := a.Issue(ID{Cluster: "alpha", Role: role, Name: "m1"}, key.Public(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		if err := cert.VerifyHostname("lock-server.gulm.internal"); (err == nil) != (role == Server) {
			t.Errorf("%v: %v", role, err)
		}
	}
}
