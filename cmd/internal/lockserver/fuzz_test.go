package lockserver

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/proctest"
)

// FuzzRestart takes its input as each text by which a restarting server finds its data: the record of its last good
// settings, a settings file that need not be TOML, and /etc/fstab.
func FuzzRestart(f *testing.F) {
	recorded := Settings{}
	recorded.DataDir, recorded.MembershipDir, recorded.HeartbeatTimeout = "/srv/gulm", "/srv/member", minTimeout
	record, err := json.Marshal(service.Record[Settings]{Config: "/etc/gulm", Settings: recorded, Stamp: "1 2"})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(record)
	f.Add([]byte("\ufeffDATA_DIR = '/srv/gulm/' # old\r\nmembership_dir = \"/srv/member\nlog_level = [\nd\x00a\x00t\x00a\x00"))
	f.Add([]byte("# fstab\nUUID=1 / ext4 defaults 0 1\n/dev/b /srv/gulm\\040x xfs\n/dev/c /srv/ xfs\n"))
	dir := proctest.MemoryDir(f)
	if err := os.Chmod(dir, 0o700); err != nil {
		f.Fatal(err)
	}
	cmd, err := parse([]string{"--config", dir})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		checkLastGood(t, dir, data)
		checkMoved(t, cmd, &service.Record[Settings]{Config: dir, Settings: recorded}, data)
		checkFstab(t, string(data))
	})
}

func checkLastGood(t *testing.T, dir string, data []byte) {
	load := func(data []byte) *service.Record[Settings] {
		if err := os.WriteFile(filepath.Join(dir, "record"), data, 0o600); err != nil {
			t.Fatal(err)
		}
		r, _ := service.ReadRecord(dir, Settings{})
		return r
	}
	r := load(data)
	if r == nil {
		return
	}
	written, _ := json.Marshal(r)
	if again, _ := json.Marshal(load(written)); r.Config == "" || !slices.Equal(again, written) {
		t.Errorf("%s has become %s", written, again)
	}
}

// checkMoved requires that no damage in other lines hides a new data directory.
func checkMoved(t *testing.T, cmd *commandLine, r *service.Record[Settings], data []byte) {
	path := filepath.Join(r.Config, SettingsFile)
	if err := os.WriteFile(path, slices.Concat(data, []byte("\ndata_dir = \"/srv/moved\"\n"), data), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := cmd.relocation(r, r.Settings.storedDirs()); err == nil || !strings.Contains(err.Error(), "data_dir") {
		t.Errorf("the move is reported as %v", err)
	}
}

// checkFstab requires that the server waits for its own file system, and only for one that it is on.
func checkFstab(t *testing.T, fstab string) {
	const dir = "/srv/gulm"
	if point := missingMount(dir, fstab, ""); point != "" && point != "/srv" && point != dir {
		t.Errorf("%s waits for %q", dir, point)
	}
	for _, own := range []string{dir, dir + "\u00a0new"} { // only blanks and tabs separate fields
		listed, mounted := fstab+"\n/dev/b\t"+own+" xfs defaults 0 0\n", "30 1 8:16 / "+own+" rw - xfs /dev/b rw\n"
		if before, after := missingMount(own, listed, ""), missingMount(own, listed, mounted); before != own || after != "" {
			t.Errorf("%q waits for %q before the mount, and for %q after it", own, before, after)
		}
	}
}
