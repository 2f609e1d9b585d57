//go:build e2e

package lockserver

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
)

// TestConsole_ShowsNoMoreThanTheSocket: the user nobody reads the console exactly if its group may use the node's socket.
func TestConsole_ShowsNoMoreThanTheSocket(t *testing.T) {
	proctest.Long(t)
	if os.Geteuid() != 0 {
		proctest.Missing(t, "root, to act as another user")
	}
	const nobody, secret = 65534, "payroll-acme"
	account, err := user.LookupId(fmt.Sprint(nobody))
	if err != nil || account.Gid != fmt.Sprint(nobody) {
		proctest.Missing(t, "the user nobody: %v", err)
	}
	f := alone(t)
	m := f.Machine(f.StartServers())
	for _, node := range []string{"fs01", "fs02"} {
		space, err := f.Login(node).Join(t.Context(), "orders", client.JoinOptions{})
		f.Must(err)
		_, err = space.Lock(t.Context(), secret, client.PR)
		f.Must(err)
	}
	host, port, err := net.SplitHostPort(m.HTTP)
	f.Must(err)
	read := func(uid uint32, path string) string {
		cmd := exec.Command("bash", "-c", `exec 3<>"/dev/tcp/$0/$1"; printf 'GET %s HTTP/1.0\r\nHost: localhost\r\n\r\n' "$2" >&3; cat <&3`, host, port, path)
		cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		out, err := cmd.CombinedOutput()
		f.Must(err)
		return string(out)
	}

	const noSocket, find = -1, "/console/state?q=pay"
	for _, c := range []struct {
		settings  string
		gid       int
		mode      os.FileMode
		rejection string
	}{
		{"", nobody, 0o660, ""},
		{"", 4711, 0o660, "usermod --append --groups 4711 " + account.Username},
		{"", nobody, 0o600, "no group may use the socket"},
		{`group = "65534"`, 0, 0o660, "the superuser's group"},
		{`group = "65534"`, noSocket, 0, ""},
		{`group = "root"`, noSocket, 0, "the superuser's group"},
		{`group = ""`, noSocket, 0, "no group may use the socket"},
		{`group = "no-such-group"`, noSocket, 0, "no-such-group"},
		{"", noSocket, 0, "group gulm"},
	} {
		runDir := t.TempDir()
		f.Must(os.WriteFile(filepath.Join(f.ConfigDir(), "gulm_noded.toml"), fmt.Appendf(nil, "run_dir = %q\n%s\n", runDir, c.settings), 0o600))
		if socket := filepath.Join(runDir, "node.sock"); c.gid != noSocket {
			f.Must(syscall.Mknod(socket, syscall.S_IFSOCK, 0))
			f.Must(os.Chown(socket, 0, c.gid))
			f.Must(os.Chmod(socket, c.mode))
		}
		if page := read(0, find); !strings.Contains(page, secret) {
			t.Errorf("%+v: root reads\n%s", c, page)
		}
		for _, path := range []string{"/", "/console/state", fmt.Sprintf("/console/state?panel=lock/%x/%x", "orders", secret), "/console/state?panel=node/fs01", find} {
			page := read(nobody, path)
			if c.rejection == "" && !strings.HasPrefix(page, "HTTP/1.0 200") {
				t.Errorf("%+v: a user of the socket is rejected at %s:\n%s", c, path, page)
			}
			if c.rejection != "" && (!strings.HasPrefix(page, "HTTP/1.0 403") || !strings.Contains(page, c.rejection)) {
				t.Errorf("%+v: another user reads at %s:\n%.500s", c, path, page)
			}
		}
	}
	for _, path := range []string{"/metrics", "/healthz", "/readyz"} {
		if page := read(nobody, path); !strings.HasPrefix(page, "HTTP/1.0 200") || strings.Contains(page, secret) {
			t.Errorf("any user reads at %s:\n%.500s", path, page)
		}
	}
}
