package noded

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// FuzzRestart takes its input as the last good settings, as an entry of the setting servers, and as an answer of systemctl.
func FuzzRestart(f *testing.F) {
	f.Add([]byte(`{"config":"/etc/gulm","settings":{"Servers":["lk1:40040"],"Sockets":[{"Lockspace":"a","Mode":432}]},"pem":{"cert":"c"}}`))
	f.Add([]byte("https://[fe80::1]:40040/"))
	f.Add([]byte("lk1.example.com"))
	f.Add([]byte("12 other.service restart running\n\nId=other.service\nActiveState=failed\nJob=\n"))
	f.Add([]byte(`remote-fs.target "srv-a\\x2db.mount"`))
	dir := proctest.MemoryDir(f)
	if err := os.Mkdir(filepath.Join(dir, "good"), 0o700); err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		synctest.Test(t, func(t *testing.T) { checkUnitList(t, string(data)) })
		checkStored(t, filepath.Join(dir, "good", "record"), data, func() any {
			r, _ := service.ReadRecord(filepath.Join(dir, "good"), Settings{})
			return r
		})
		checkServerSetting(t, string(data))
		checkSystemctl(t, string(data))
	})
}

// checkStored requires that a record that one process accepts and saves means the same to the next. load returns a pointer.
func checkStored(t *testing.T, path string, data []byte, load func() any) {
	resave := func(data []byte) []byte {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		saved, err := json.Marshal(load())
		if err != nil {
			t.Fatal(err)
		}
		return saved
	}
	if saved := resave(data); string(saved) != "null" && !bytes.Equal(resave(saved), saved) {
		t.Errorf("%s has become %s", saved, resave(saved))
	}
}

func checkServerSetting(t *testing.T, written string) {
	address, mistake := serverAddress(written)
	if mistake != "" {
		return
	}
	if again, mistake := serverAddress(address); again != address || mistake != "" || len(host.EndpointHosts(address)) != 1 {
		t.Errorf("it is accepted as %q, which gives %q %s", address, again, mistake)
	}
}

// checkSystemctl requires that the lines about other units change nothing.
func checkSystemctl(t *testing.T, others string) {
	answer := func(own string) service.Manager {
		return func(...string) (string, error) { return others + "\n\n" + own, nil }
	}
	if waits, err := answer("7 own.service stop waiting\n").StopWaits("own.service"); !waits || err != nil {
		t.Errorf("the stop job is not found: %v", err)
	}
	if answer("Id=own.service\nActiveState=active\nJob=\n").StaysStopped("own.service") {
		t.Error("an active unit stays stopped")
	}
}

// checkUnitList requires that no other entry of After hides a local mount that logins must wait for.
func checkUnitList(t *testing.T, others string) {
	const login = "systemd-user-sessions.service"
	shown := false
	m := service.Manager(func(args ...string) (string, error) {
		switch {
		case args[0] == "start":
			t.Error("logins do not wait for the mount")
		case args[0] == "show":
			shown = true
			return "Id=" + login + "\nAfter=" + strings.ReplaceAll(others, "\n", " ") + ` "a\\x2db.mount"`, nil
		case !shown:
			time.Sleep(time.Hour)
			return "1 " + login + " start waiting\n" + `2 a\x2db.mount start running`, nil
		}
		return "", nil
	})
	if err := m.PermitLogins(io.Discard); err != nil || !shown {
		t.Errorf("the order of the units is not read: %v", err)
	}
}
