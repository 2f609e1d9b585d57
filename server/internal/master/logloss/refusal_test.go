package logloss

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestRefusal_ExpiryThatTheServersForgot: a node was told a longer expiry time by a configuration that is lost.
// It is not expired while it trusts its locks.
func TestRefusal_ExpiryThatTheServersForgot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := refusal{at: time.Now(), expiry: 12 * time.Second}
		time.Sleep(10 * time.Second)
		if r.isOver(6 * time.Second) {
			t.Error("expired after 10 s, and trusts its locks for 12 s")
		}
		time.Sleep(3 * time.Second)
		if !r.isOver(6 * time.Second) {
			t.Error("not expired after 13 s")
		}
	})
}
