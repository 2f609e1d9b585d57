//go:build e2e

package proc

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestFind_InAnImage(t *testing.T) {
	root := t.TempDir()
	const passwd = "#old:x:1:1:\n+nis:x:2:2:\nshort:x:3\ngulm:x:77:78::/:/bin/false\n"
	if err := errors.Join(os.Mkdir(filepath.Join(root, "etc"), 0o700), os.WriteFile(filepath.Join(root, "etc/passwd"), []byte(passwd), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"gulm", "77"} {
		if user, err := Users.Find(root, key); err != nil || user != (Account{"gulm", 77, 78}) {
			t.Errorf("%s: %v, %v", key, user, err)
		}
	}
	for _, key := range []string{"root", "1", "2", "short", ""} {
		if user, err := Users.Find(root, key); !errors.Is(err, ErrUnknownAccount) {
			t.Errorf("%q: %v, %v", key, user, err)
		}
	}
}

// TestFind_InADirectory repeats itself in a mount namespace, where the real getent has nss-systemd as its directory service.
func TestFind_InADirectory(t *testing.T) {
	const inside = "GULM_TEST_DIRECTORY"
	if os.Getenv(inside) == "" {
		proctest.Long(t)
		modules, _ := filepath.Glob("/usr/lib/*/libnss_systemd.so.2")
		if len(modules) == 0 || exec.Command("unshare", "--mount", "true").Run() != nil {
			proctest.Missing(t, "root and libnss-systemd")
		}
		cmd := exec.Command("unshare", "--mount", "sh", "-ec", `
			mount -t tmpfs run /run; mkdir /run/userdb; cd /run/userdb
			echo '{"groupName": "site-dba", "gid": 4242}' >site-dba.group; ln -s site-dba.group 4242.group
			echo '{"userName": "site-app", "uid": 4711, "gid": 4242}' >site-app.user; ln -s site-app.user 4711.user
			echo '{"groupName": "site-ops", "gid": 4243}' >site-ops.group; ln -s site-ops.group 4243.group; echo '{}' >site-app:site-ops.membership
			printf 'passwd: files systemd\ngroup: files systemd\n' >/run/nsswitch.conf; mount --bind /run/nsswitch.conf /etc/nsswitch.conf
			cd "$OLDPWD"; exec "$0" -test.run '^TestFind_InADirectory$'`, os.Args[0])
		cmd.Env = append(os.Environ(), inside+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v:\n%s", err, out)
		}
		return
	}
	if gid, err := Groups.ID("site-dba"); gid != 4242 || err != nil {
		t.Errorf("group: %d, %v", gid, err)
	}
	if uid, err := Users.ID("site-app"); uid != 4711 || err != nil {
		t.Errorf("user: %d, %v", uid, err)
	}
	if known, unknown := UserName(4711), UserName(4712); known != "site-app" || unknown != "4712" {
		t.Errorf("names: %s, %s", known, unknown)
	}
	user, _ := Users.Find("/", "4711")
	for gid, want := range map[int]bool{4242: true, 4243: true, 0: false} {
		if got, err := user.IsMember(gid); got != want || err != nil {
			t.Errorf("member of %d: %v, %v", gid, got, err)
		}
	}
	if groups, err := user.Groups(); !slices.Equal(groups, []int{4242, 4243}) || err != nil {
		t.Errorf("memberships: %v, %v", groups, err)
	}
	for _, name := range []string{"site-none", "--help"} {
		if gid, err := Groups.ID(name); !errors.Is(err, ErrUnknownAccount) {
			t.Errorf("%s: %d, %v", name, gid, err)
		}
	}
}

func TestFind_AsksADirectoryThatHangsOnce(t *testing.T) {
	bin := t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "getent"), []byte("#!/bin/sh\necho \"$2\" >>"+bin+"/asked\nexec sleep 600\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	t.Cleanup(func() { silentUntil.Store(nil) })
	for _, name := range []string{"site-a", "site-b"} {
		if _, err := Groups.ID(name); !errors.Is(err, errSilent) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, want := range map[string]int{"root": 0, "4711": 4711} {
		if uid, err := Users.ID(name); uid != want || err != nil {
			t.Errorf("%s: %d, %v", name, uid, err)
		}
	}
	if asked, _ := os.ReadFile(filepath.Join(bin, "asked")); strings.Count(string(asked), "\n") > 1 {
		t.Errorf("the directory was asked for %q", asked)
	}
}

func TestFind_WithoutGetentNamesTheFile(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if _, err := Groups.ID("site-dba"); err == nil || !strings.Contains(err.Error(), "/etc/group") {
		t.Error(err)
	}
}
