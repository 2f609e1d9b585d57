//go:build e2e

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
)

// installed returns a directory with a certificate under the name base, and with the .ccs files or the settings of a node.
func installed(t *testing.T, c *testbed.Cluster, role identity.Role, name, base string) string {
	t.Helper()
	dir, cert := t.TempDir(), c.Cert(role, name)
	c.Must(os.Chmod(dir, 0o700))
	files := map[string]string{base + ".pem": cert.Cert, base + ".key": cert.Key, "ca.pem": cert.CA}
	if role == identity.Node {
		c.Must(os.WriteFile(filepath.Join(dir, "gulm_noded.toml"), []byte("servers = ['"+c.Addresses()[0]+"']\nrun_dir = '"+dir+"'\n"), 0o600))
	} else {
		for _, file := range []string{ccs.ClusterFile, ccs.NodesFile, ccs.FenceFile} {
			files[file] = filepath.Join(c.ConfigDir(), file)
		}
	}
	for to, from := range files {
		data, err := os.ReadFile(from)
		c.Must(err)
		c.Must(os.WriteFile(filepath.Join(dir, to), data, 0o600))
	}
	return dir
}

// says runs a command line and checks its exit status, and that it prints each text, or does not if that begins with "!".
func says(t *testing.T, line string, code int, texts ...string) {
	t.Helper()
	r := run(strings.Fields(line)...)
	good := r.Code == code
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "!")
		good = good && strings.Contains(r.Stdout+r.Stderr, text) != absent
	}
	if !good {
		t.Errorf("%s: exit status %d, want %d and %q:\n%s%s", line, r.Code, code, texts, r.Stdout, r.Stderr)
	}
}

func TestDiscover_realCluster(t *testing.T) {
	unfolded(t)
	c := testbed.NewCluster(t, localcluster.Config{Servers: []string{"lk1"}, Nodes: []string{"fs01"}, NodeSettings: `unfenced = ["web"]`, TLS: true})
	c.StartServers()
	c.StartNode("fs01")
	c.Must(c.Issue(identity.Node, "web"))
	c.Must(c.Issue(identity.Node, "removed"))
	holder, err := client.Dial(t.Context(), client.Config{Socket: c.Machine("fs01").Socket(), Process: "holder"})
	c.Must(err)
	for name, join := range map[string]client.JoinOptions{"fenced": {}, "leased": {Policy: client.PolicyLease, Lease: patience}} {
		space, err := holder.Join(t.Context(), name, join)
		c.Must(err)
		_, err = space.Lock(t.Context(), "in-"+name, client.EX)
		c.Must(err)
	}
	defer func() { c.Must(holder.Logout(t.Context())) }()

	queries := func(t *testing.T) {
		for _, line := range []string{"status", "status lk1", "nodelist", "nodeinfo fs01", "lockspaces", "journals", "events", "timeouts explain", "fence show fs01", "upgrade status"} {
			says(t, line, gulmerr.ExitOK)
		}
		says(t, "locks", gulmerr.ExitOK, "in-fenced", "in-leased", "holder[")
	}
	for name, place := range map[string][2]string{
		"lock server": {ccs.EnvDir, installed(t, c, identity.Server, "lk1", "server")},
		"node":        {ccs.EnvDir, installed(t, c, identity.Node, "fs01", "node")},
		"socket":      {tool.EnvSocket, c.Machine("fs01").Socket()},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(place[0], place[1])
			queries(t)
			for _, line := range []string{"expire fs01 --reason test --yes", "fence pause --reason test", "fence rehearse", "shutdown lk1 --force"} {
				says(t, line, gulmerr.ExitRefused, "the command used "+place[1], "operator's directory")
			}
		})
	}
	t.Run("node whose listed server is down", func(t *testing.T) {
		dir := installed(t, c, identity.Node, "fs01", "node")
		down, _, _ := strings.Cut(c.Addresses()[0], ":")
		c.Must(os.WriteFile(filepath.Join(dir, "gulm_noded.toml"), []byte("servers = ['"+down+":1']\nrun_dir = '"+c.Machine("fs01").RunDir+"'\n"), 0o600))
		says(t, "nodelist --config "+dir, gulmerr.ExitOK, "fs01")
	})
	for _, name := range []string{"web", "removed"} {
		t.Run("node "+name, func(t *testing.T) {
			t.Setenv(ccs.EnvDir, installed(t, c, identity.Node, name, "node"))
			says(t, "locks", gulmerr.ExitOK, "in-leased", "!fenced")
			says(t, "lockspaces", gulmerr.ExitOK, "leased", "!fenced")
			says(t, "locks --lockspace fenced", gulmerr.ExitNotFound)
			says(t, "events", gulmerr.ExitRefused)
		})
	}
	t.Run("operator", func(t *testing.T) {
		t.Chdir(installed(t, c, identity.Admin, localcluster.Admin, "admin-me"))
		queries(t)
		says(t, "timeouts explain --offline", gulmerr.ExitOK)
		says(t, "fence pause --reason test", gulmerr.ExitOK)
		says(t, "fence resume --yes", gulmerr.ExitOK)
		node := c.Cert(identity.Node, "fs01")
		says(t, "config show --tls-cert "+node.Cert+" --tls-key "+node.Key+" --tls-ca "+node.CA, gulmerr.ExitRefused)
		says(t, "config show", gulmerr.ExitOK)
	})
	t.Run("unusable key", func(t *testing.T) {
		dir := installed(t, c, identity.Server, "lk1", "server")
		c.Must(os.Remove(filepath.Join(dir, "server.key")))
		says(t, "status --config "+dir, gulmerr.ExitUsage, "tried:", "server.key", "group gulm")
	})
}

// TestDiscover_developmentServersStayUnencrypted although a certificate lies beside their configuration.
func TestDiscover_developmentServersStayUnencrypted(t *testing.T) {
	secure := testbed.NewCluster(t, localcluster.Config{Servers: []string{"lk1"}, TLS: true})
	plain := testbed.NewCluster(t, localcluster.Config{Servers: []string{"lk1"}})
	plain.StartServers()
	byAddress := "nodelist --server " + plain.Addresses()[0]
	t.Chdir(t.TempDir())
	says(t, byAddress, gulmerr.ExitOK)

	// Without a configuration that lists it, the server could be any local user's.
	t.Chdir(installed(t, secure, identity.Admin, localcluster.Admin, "admin-me"))
	says(t, byAddress, gulmerr.ExitNoQuorum, "TLS")
	plain.Must(os.Chmod("admin-me.key", 0o644))
	says(t, byAddress, gulmerr.ExitUsage, "mode 0644")
	plain.Must(os.Chmod("admin-me.key", 0o600))
	plain.Must(os.Chmod(".", 0o777))
	says(t, byAddress, gulmerr.ExitUsage, "ignored")
	plain.Must(os.Chmod(".", 0o700))

	for _, file := range []string{"admin-me.pem", "admin-me.key", "ca.pem"} {
		plain.Must(os.Link(file, filepath.Join(plain.ConfigDir(), file)))
	}
	says(t, "nodelist --config "+plain.ConfigDir(), gulmerr.ExitOK)
	says(t, byAddress+" --config "+plain.ConfigDir(), gulmerr.ExitOK)
}
