package serverconf

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/proctest"
)

const (
	key      = "-----BEGIN PRIVATE KEY-----\n"
	cert     = "-----BEGIN CERTIFICATE-----\n"
	password = `pdu { passwd = "x" }`
)

// entry is a file of a machine. before and after are "MODE" or "MODE UID:GID"; after ends with " warning" if one remains.
// A text "-> TARGET" makes a symbolic link, and "= TARGET" a hard link.
type entry struct{ path, text, before, after string }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func install(t *testing.T, entries ...entry) (root string) {
	t.Helper()
	root = resolve(t.TempDir())
	for _, e := range entries {
		path := filepath.Join(root, e.path)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		switch kind, target, _ := strings.Cut(e.text, " "); {
		case kind == "->":
			must(t, os.Symlink(target, path))
			continue
		case kind == "=":
			must(t, os.Link(filepath.Join(root, target), path))
		case strings.HasSuffix(e.path, "/"):
			must(t, os.MkdirAll(path, 0o700))
		default:
			must(t, os.WriteFile(path, []byte(e.text), 0o600))
		}
		mode, uid, gid := fs.FileMode(0), -1, -1
		_, _ = fmt.Sscanf(e.before, "%o %d:%d", &mode, &uid, &gid) // the owner is optional
		must(t, errors.Join(os.Chown(path, uid, gid), os.Chmod(path, mode)))
	}
	return root
}

// upgrade does what both packages do, and checks the result.
func upgrade(t *testing.T, entries []entry) {
	t.Helper()
	root := install(t, entries...)
	var node, server strings.Builder
	m := Locate(root, "")
	m.Restrict(&node, "node")
	m.Accepted = func(string, string) (*ccs.Config, error) {
		return ccs.Parse(ccs.Source{
			Cluster: []byte(`cluster { name = "c" lock_gulm { servers = ["a"] } }`),
			Nodes:   []byte(`nodes { a { ip_interfaces { eth0 = "192.0.2.1" } fence { m { pdu { port = 1 } } } } }`),
			Fence:   []byte(`fence_devices { pdu { agent = "fence_apc" passwd_file = "replicated" } }`), Closed: true,
		})
	}
	m.Restrict(&server, "server")
	for _, e := range entries {
		if e.after == "" {
			continue
		}
		path := filepath.Join(root, e.path)
		info, err := os.Stat(path)
		must(t, err)
		got := fmt.Sprintf("%o", info.Mode().Perm())
		if strings.Contains(e.after, ":") {
			got += fmt.Sprintf(" %d:%d", statOf(info).Uid, statOf(info).Gid)
		}
		if strings.Contains(server.String(), " in "+path+";") {
			got += " warning"
		}
		if got != e.after {
			t.Errorf("%s is %s, want %s", e.path, got, e.after)
		}
	}
}

func addAccounts(uid, gid int) []entry {
	return []entry{
		{"etc/passwd", fmt.Sprintf("gulm:x:%d:%d:::\n", uid, gid), "644", "644"},
		{"etc/group", fmt.Sprintf("gulm:x:%d:app\n", gid), "644", "644"},
	}
}

func TestRestrict(t *testing.T) {
	const devices = `fence_devices { a { passwd_file = "secrets/pdu" identity_file = "/srv/id" ssh_options = "-4 -i /srv/id2"
		password_script = "/etc/gulm/ask --ca /etc/gulm/ca.pem" snmp_priv_passwd_script = "/usr/bin/pass /srv/snmp" } unfinished {`
	upgrade(t, append(addAccounts(os.Getuid(), os.Getgid()), []entry{
		{"etc/gulm/fence.ccs", devices, "640", "600"},
		{"etc/gulm/nodes.ccs", "-> ../../srv/nodes", "", ""},
		{"srv/nodes", "", "644", "600"},
		{"etc/gulm/secrets/pdu", "x", "440", "400"},
		{"etc/gulm/replicated", "x", "640", "600"},
		{"srv/id", key, "640", "600"},
		{"srv/id2", key, "640", "600"},
		{"srv/snmp", "x", "640", "600"},
		{"etc/gulm/ask", "cat /etc/gulm/answer", "755", "700"},
		{"etc/gulm/answer", "x", "644", "600"},
		{"etc/gulm/lock_gulmd.toml", `tls_key = "/srv/tls"`, "644", "644"},
		{"srv/tls", key, "640", "600"},
		{"etc/gulm/node.key", key, "640", "600"},
		{"etc/gulm/lk1.bundle", key, "644", "600"},
		{"etc/gulm/fence.ccs~", "# " + password, "640", "600"},
		{"etc/gulm/old/cluster.conf", `<fencedevice passwd="x"/>`, "644", "600"},
		{"etc/default/lock_gulmd", "https_proxy=http://me:x@proxy\nGULM_DATA_DIR='/data'\n", "644", "600"},
		{"data/config.key", "x", "644", "600"},
		{"data/", "", "755", "700"},

		{"etc/gulm/other.pem", "-----BEGIN CERTIFICATE-----\nAB/passwd==\n-----END CERTIFICATE-----\n", "644", "644"},
		{"etc/gulm/job.env", "DB_PASSWORD=x", "640", "640 warning"},
		{"etc/gulm/.git/", "", "755", "755 warning"},
		{"etc/cluster/cluster.conf", `<fencedevice passwd="x"/>`, "644", "644 warning"},

		{"etc/gulm/", "", "755", "755"},
		{"etc/gulm/cluster.ccs", `cluster { name = "c" }`, "644", "644"},
		{"etc/gulm/fence.ccs.pulled", `passwd = "sealed:x"`, "644", "644"},
		{"etc/gulm/ca.pem", cert, "644", "644"},
		{"etc/gulm/notes", "x", "640", "640"},
		{"etc/gulm/loop", "-> loop", "", ""},
		{"etc/default/gulm_noded", "GULM_LOG_LEVEL=debug", "644", "644"},
		{"usr/bin/pass", "#!/bin/sh", "755", "755"},
	}...))
}

func TestRestrict_OtherUsers(t *testing.T) {
	proctest.Long(t)
	if os.Geteuid() != 0 {
		proctest.Missing(t, "root, to give files away")
	}
	for name, entries := range map[string][]entry{
		"packaged": {
			{"etc/gulm/fence.ccs", `a { identity_file = "admin-pdu.key" passwd_file = "admin-me.key" }`, "640 0:902", "600 901:902"},
			{"etc/gulm/server.key", key, "640 0:902", "600 901:902"},
			{"etc/gulm/admin-pdu.key", key, "640 0:902", "600 901:902"},
			{"etc/gulm/node.key", key, "640 0:902", "600 0:902"},
			{"etc/gulm/admin-me.pem", cert, "644 0:0", "644 0:0"},
			{"etc/gulm/admin-me.key", key, "640 0:902", "600 0:902"},
			{"etc/default/lock_gulmd", "all_proxy=http://me:x@proxy", "644 0:0", "600 0:0"},
		},
		"container": {
			{"run/lock_gulmd/", "", "700 990:990", "700 990:990"},
			{"etc/gulm/fence.ccs", password, "640 0:990", "600 990:990"},
		},
		"unknown user": {
			{"etc/gulm/fence.ccs", password, "640 0:990", "640 0:990 warning"},
			{"etc/gulm/nodes.ccs", password, "600 990:990", "600 990:990 warning"},
		},
		"not ours": {
			{"etc/gulm/server.key", key, "600 901:902", "600 901:902"},
			{"etc/gulm/observer-web.key", key, "640 0:33", "640 0:33 warning"},
			{"etc/gulm/fence.ccs", `a { passwd_file = "/etc/shadow" identity_file = "hard" }`, "640 0:902", "600 901:902"},
			{"etc/shadow", "x", "640 0:42", "640 0:42 warning"},
			{"etc/hosts", "x", "644 0:0", "644 0:0 warning"},
			{"etc/gulm/nodes.ccs", "-> ../hosts", "", ""},
			{"etc/fstab", "x", "644 0:0", "644 0:0"},
			{"etc/gulm/hard", "= etc/fstab", "644 0:0", "644 0:0 warning"},
		},
	} {
		t.Run(name, func(t *testing.T) { upgrade(t, append(addAccounts(901, 902), entries...)) })
	}
}

func TestExposed_SkipsPipesAndLinksOutOfAnImage(t *testing.T) {
	host := install(t, entry{"key", key, "644", ""})
	root := install(t, entry{"etc/gulm/server.key", "-> " + host + "/key", "", ""}, entry{"etc/gulm/node.key", key, "644", ""})
	must(t, syscall.Mkfifo(root+"/etc/gulm/fence.ccs", 0o644))
	if found := Locate(root, "").Exposed(); len(found) != 1 || found[0].Command() != "chmod 600 "+root+"/etc/gulm/node.key" {
		t.Errorf("found %v", found)
	}
}

func TestCorrect_RejectsAReplacedFile(t *testing.T) {
	root := install(t, entry{"etc/gulm/node.key", key, "644", ""}, entry{"other", "x", "644", ""})
	e := Locate(root, "").Exposed()[0]
	must(t, e.Correct())
	must(t, os.Rename(root+"/other", e.Path))
	if err := e.Correct(); err == nil {
		t.Error("another file was changed")
	}
}

func TestExposed_KeysOfOtherRolesStayTheirOwners(t *testing.T) {
	own, server := os.Getuid(), os.Getuid()+1
	root := install(t, append(addAccounts(server, os.Getgid()), []entry{
		{"etc/gulm/gulm_noded.toml", `tls_key = "/srv/node"`, "644", ""},
		{"srv/node", key, "644", ""},
		{"etc/gulm/fence.ccs", `fence_devices { a { identity_file = "ca.key" passwd_file = "pdu" } }`, "600", ""},
		{"etc/gulm/ca.key", key, "644", ""},
		{"etc/gulm/ca.pem", cert, "644", ""},
		{"etc/gulm/pdu", "x", "644", ""},
	}...)...)
	m := Locate(root, "")
	m.Accepted = func(string, string) (*ccs.Config, error) { return nil, fs.ErrNotExist }
	owners := map[string]int{}
	for _, e := range m.Exposed() {
		owners[filepath.Base(e.Path)], _ = e.Wanted()
	}
	for name, want := range map[string]int{"node": own, "ca.key": own, "pdu": server} {
		if got, found := owners[name]; !found || got != want {
			t.Errorf("%s is exposed: %v, and goes to user %d, want %d", name, found, got, want)
		}
	}
}
