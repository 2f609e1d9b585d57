package storage

import (
	"os"
	"path/filepath"
	"testing"
)

// The record belongs to cluster, server and data folder, and outlives the folder. The
// mark of a clean stop is handed out once.
func TestMembershipOutlivesTheDataFolder(t *testing.T) {
	base := t.TempDir()
	type place struct{ Cluster, Server, Dir, MembershipDir string }
	cfg := place{Cluster: "alpha", Server: "lk1", Dir: filepath.Join(base, "data"), MembershipDir: filepath.Join(base, "member")}
	open := func(cfg place) *Membership {
		m, err := OpenMembership(cfg.MembershipDir, cfg.Cluster, cfg.Server, cfg.Dir)
		must(t, err)
		return m
	}
	record := MemberRecord{Cluster: "alpha", ClusterID: "01", Server: "lk1", DataDir: cfg.Dir, Generation: "02"}
	must(t, open(cfg).Save(record))
	must(t, open(cfg).SaveMark([]byte("mark")))

	got, err := open(cfg).Load()
	must(t, err)
	if got == nil || *got != record {
		t.Errorf("got %+v, want %+v", got, record)
	}
	for _, want := range []string{"mark", ""} {
		mark, err := open(cfg).TakeMark()
		if err != nil || string(mark) != want {
			t.Errorf("mark %q, %v, want %q", mark, err, want)
		}
	}

	// A record that cannot be read belongs to this cluster all the same, by its name.
	must(t, os.WriteFile(filepath.Join(cfg.MembershipDir, open(cfg).Name+".json"), []byte("{"), 0o600))
	if got, err := open(cfg).Load(); err != nil || got == nil || got.Cluster != "alpha" {
		t.Errorf("damaged: got %+v, %v", got, err)
	}

	for _, change := range []func(*place){
		func(c *place) { c.Cluster = "beta" },
		func(c *place) { c.Server = "lk2" },
		func(c *place) { c.Dir += "2" },
		func(c *place) { c.MembershipDir = "" },
	} {
		other := cfg
		change(&other)
		if got, err := open(other).Load(); got != nil || err != nil {
			t.Errorf("%+v finds %+v, %v", other, got, err)
		}
	}
}
