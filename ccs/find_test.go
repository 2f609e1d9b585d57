package ccs

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFind(t *testing.T) {
	root := t.TempDir()
	at := func(name string) string { return filepath.Join(root, name) }
	for _, dir := range []string{"flag", "env", "etc", "bare", "rhel4"} {
		if err := os.Mkdir(at(dir), 0o755); err != nil {
			t.Fatal(err)
		}
		file := map[string]string{"bare": "other", "rhel4": ClusterConf}[dir]
		if err := os.WriteFile(filepath.Join(at(dir), cmp.Or(file, ClusterFile)), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name, flag, env, fallback string
		dir, source               string
		says                      []string // in the error, if dir is empty
	}{
		{"flag wins", at("flag"), at("env"), at("etc"), at("flag"), "--config", nil},
		{"flag is cleaned", at("flag") + "/", "", at("etc"), at("flag"), "--config", nil},
		{"then the environment", "", at("env"), at("etc"), at("env"), EnvDir, nil},
		{"then the default", "", "", at("etc"), at("etc"), "default", nil},
		{"no other is tried for the flag", at("none"), at("env"), at("etc"), "", "", []string{"--config       " + at("none") + ": no such directory", "not searched"}},
		{"no other is tried for the environment", "", at("bare"), at("etc"), "", "", []string{"--config       not given", EnvDir + "    " + at("bare") + ": holds no cluster.ccs"}},
		{"a configuration of RHEL 4", at("rhel4"), "", at("etc"), "", "", []string{
			at("rhel4") + ": holds no cluster.ccs", "gulm_tool convert " + filepath.Join(at("rhel4"), ClusterConf) + " " + at("etc"),
		}},
		{"a file is no directory", filepath.Join(at("flag"), ClusterFile), "", at("etc"), "", "", []string{"is a file; name the directory that it is in"}},
		{"nothing at all", "", "", at("none"), "", "", []string{EnvDir + "    not set", at("none") + "  no such directory", "put cluster.ccs, nodes.ccs and fence.ccs into " + at("none"), "--config DIR or GULM_CONFIG=DIR"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, source, err := find(c.flag, c.env, c.fallback)
			if dir != c.dir || source != c.source || (err == nil) != (c.dir != "") {
				t.Fatalf("got %q, %q, %v; want %q, %q", dir, source, err, c.dir, c.source)
			}
			if err == nil {
				return
			}
			if !errors.Is(err, ErrNotFound) {
				t.Errorf("%v is not ErrNotFound", err)
			}
			for _, text := range c.says {
				if !strings.Contains(err.Error(), text) {
					t.Errorf("the error does not say %q:\n%v", text, err)
				}
			}
			if lines := strings.Count(err.Error(), "\n"); lines > 8 {
				t.Errorf("the error has %d lines", lines)
			}
		})
	}
}

func TestFindReadsTheEnvironment(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, ClusterFile), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	t.Setenv(EnvDir, dir)
	got, source, err := Find("")
	if err != nil || got != dir || source != EnvDir {
		t.Errorf("got %q, %q, %v", got, source, err)
	}
}

// TestDidYouMean_AddressIsNoMisspeltName: to suggest another node to those who fence one by its address
// would switch off the wrong machine.
func TestDidYouMean_AddressIsNoMisspeltName(t *testing.T) {
	cfg, err := Parse(Source{
		Cluster: []byte(`cluster { name = "a" lock_gulm { servers = ["n12"] } }`),
		Nodes: []byte(`nodes {
  n12 { ip_interfaces { eth0 = "127.0.0.12" } fence { p { m { } } } }
  n7 { ip_interfaces { eth0 = "127.0.0.7" eth1 = "127.0.1.7" } fence { p { m { } } } }
}`),
		Fence: []byte(`fence_devices { m { agent = "fence_manual" } }`),
	})
	if err != nil {
		t.Fatal(err)
	}
	for word, want := range map[string]string{
		"127.0.1.7": `; did you mean "n7"?`, "127.0.0.9": "", "n7.example.com": `; did you mean "n7"?`, "N7": `; did you mean "n7"?`, "lk1": "",
	} {
		if got := cfg.DidYouMean(word); got != want {
			t.Errorf("%s: %q, want %q", word, got, want)
		}
	}
}

// TestDidYouMean_shortNames: names that share only one letter are no misspelling of each other.
func TestDidYouMean_shortNames(t *testing.T) {
	for word, want := range map[string]string{"fs1": "", "lk": "lk1", "lk2": "lk1", "kl1": "lk1", "lk01": "lk1"} {
		if got := suggest(word, []string{"lk1"}); got != want {
			t.Errorf("%s: %q, want %q", word, got, want)
		}
	}
}
