package cert

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"lock_gulmd/proto/gulmerr"
)

// newDirectory returns a directory with a CA and the certificates of two nodes.
func newDirectory(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if _, err := initCA(dir, "farm", caDays*day); err != nil {
		t.Fatal(err)
	}
	if _, err := (&caFolder{dir: dir}).issue([]string{"node/fs1", "node/fs2"}, certDays*day, false); err != nil {
		t.Fatal(err)
	}
	return dir
}

func contentOf(t *testing.T, dir, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(dir + "/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestInitCA_KeepsAnExistingCA(t *testing.T) {
	dir := newDirectory(t)
	key := contentOf(t, dir, caKeyFile)
	if _, err := initCA(dir, "other", caDays*day); err == nil || !bytes.Equal(key, contentOf(t, dir, caKeyFile)) {
		t.Errorf("a second CA: %v", err)
	}
	if cluster, err := ClusterOf(dir); cluster != "farm" || err != nil {
		t.Errorf("the cluster is %q, %v", cluster, err)
	}
}

func TestIssue_ReplacesAKeyOnlyWhenAsked(t *testing.T) {
	dir := newDirectory(t)
	key := contentOf(t, dir, "node-fs1.key")
	for _, replace := range []bool{false, true} {
		_, err := (&caFolder{dir: dir}).issue([]string{"node/fs1"}, certDays*day, replace)
		if replaced := !bytes.Equal(key, contentOf(t, dir, "node-fs1.key")); err != nil || replaced != replace {
			t.Errorf("with replace = %v: %v, and replaced = %v", replace, err, replaced)
		}
	}
}

func TestRenew_KeepsTheKeyAndLeavesARevokedNameRevoked(t *testing.T) {
	dir := newDirectory(t)
	if _, err := (&caFolder{dir: dir}).revoke([]string{"node/fs2"}, "", false); err != nil {
		t.Fatal(err)
	}
	if _, err := (&caFolder{dir: dir}).renew([]string{"node/fs2"}, certDays*day, false); err == nil || !strings.Contains(err.Error(), "is revoked") {
		t.Errorf("renewing a revoked certificate: %v", err)
	}

	key, old := contentOf(t, dir, "node-fs1.key"), contentOf(t, dir, "node-fs1.pem")
	r, err := (&caFolder{dir: dir}).renew(nil, certDays*day, true)
	if err != nil || len(r.certs) != 1 || r.certs[0].Name != "node/fs1" {
		t.Fatalf("renewing all: %+v, %v", r, err)
	}
	if !bytes.Equal(key, contentOf(t, dir, "node-fs1.key")) || bytes.Equal(old, contentOf(t, dir, "node-fs1.pem")) {
		t.Error("want a new certificate for the same key")
	}
}

func TestRevoke_RevokesNothingBesideAnUnknownName(t *testing.T) {
	dir := newDirectory(t)
	ca := contentOf(t, dir, caFile)
	for _, force := range []bool{false, true} {
		_, err := (&caFolder{dir: dir}).revoke([]string{"node/fs1", "node/typo"}, "", force)
		changed := !bytes.Equal(ca, contentOf(t, dir, caFile))
		if changed != force || errors.Is(err, gulmerr.ErrUnknownNode) == force {
			t.Errorf("with force = %v: %v, and changed = %v", force, err, changed)
		}
	}
}
