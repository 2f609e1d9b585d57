package lockserver

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/proto/host"
	"lock_gulmd/server"
)

func TestRelocation(t *testing.T) {
	const own, both = "/srv/gulm", "--data-dir=/srv/gulm --membership-dir " + defaultMembershipDir
	huge := strings.Repeat("\n", host.MaxText+1)
	copied := t.TempDir()
	if err := os.WriteFile(filepath.Join(copied, server.AcceptedFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		// before is data_dir of the previous process, "" for the default. want is in the error, "" for none.
		before, file, args, env, want string
	}{
		"typo elsewhere":         {file: "log_level = 3\nverbosity = 3\n[server]"},
		"comments":               {file: "# data_dir = \"/new\"\nlevel = 3 # see /usr/share"},
		"default spelled out":    {file: "data_dir = '/var/lib/gulm/' # as ever\r\nx = 1"},
		"same, key misspelled":   {file: `data-dir = "/var/lib/gulm"`},
		"other key misspelled":   {file: `tls_crt = "/missing/data/server.pem"`},
		"other flag misspelled":  {args: "--audit-lgo /missing/audit"},
		"same, twice":            {before: own, file: "data_dir = \"/srv/gulm\"\nDATA_DIR = \"/srv/gulm\""},
		"same by variable":       {before: own, env: own, file: `data_dir = "/new"`},
		"flags, unreadable file": {before: own, args: both, file: huge},
		"unknown flag":           {before: own, args: both + " --verbose --audit-log /var/log/gulm"},

		"changed":                {file: `data_dir = "/new"`, want: "data_dir is no longer"},
		"below the old one":      {before: own, file: `data_dir = "/srv/gulm/new"`, want: "data_dir is no longer"},
		"no quotes":              {file: "data_dir = /new", want: "may have changed"},
		"relative":               {file: `data_dir = "new"`, want: "data_dir is no longer"},
		"appended":               {before: own, file: "data_dir = \"/srv/gulm\"\ndata_dir = \"/new\"", want: "may have changed"},
		"invented key":           {file: "storage = '" + copied + "'", want: "may name"},
		"flag misspelled, apart": {args: "--datadir /new", want: "--datadir /new"},
		"in a table":             {file: "[server]\ndata_dir = \"/new\"", want: "may name"},
		"UTF-16":                 {file: "\xff\xfe" + strings.Join(strings.Split(`data_dir = "/new"`, ""), "\x00") + "\x00", want: "data_dir is no longer"},
		"key misspelled":         {file: "\ndta_dir = \"/new\"", want: "may name"},
		"no newline before":      {file: `log_level = "info"data_dir = "/new"`, want: "may have changed"},
		"membership":             {file: `membership_dir = "/new"`, want: "membership_dir is no longer"},
		"variable":               {env: "/new", want: "data_dir is no longer"},
		"flag":                   {args: "--membership-dir /new", want: "membership_dir is no longer"},
		"flag misspelled":        {args: "--data_dir=/new", want: "--data_dir=/new"},
		"unreadable file":        {file: huge, want: "may have changed"},
		"no such configuration":  {args: "--config /missing/gulm", want: "may have changed"},
	} {
		dir, before := t.TempDir(), defaults()
		if c.before != "" {
			before.DataDir = c.before
		}
		if err := os.WriteFile(filepath.Join(dir, SettingsFile), []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv("GULM_DATA_DIR", c.env)
		cmd, _ := parse(append([]string{"--config", dir}, strings.Fields(c.args)...))
		if err := cmd.relocation(&service.Record[Settings]{Config: dir, Settings: before, Stamp: noStamp}, before.storedDirs()); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestRelocation_WithoutTheFile(t *testing.T) {
	var dir, file, preset string
	var record *service.Record[Settings]
	edit := func() error { return os.Chtimes(file, time.Time{}, time.Unix(1, 0)) }
	remove := func() error { return os.Remove(file) }
	removeDir := func() error { return os.RemoveAll(dir) }
	empty := func() error { return os.Truncate(file, 0) }
	put := func(name string) func() error {
		return func() error { return os.MkdirAll(filepath.Join(preset, name), 0o700) }
	}
	type steps []func() error
	for name, c := range map[string]struct {
		steps steps
		want  string
	}{
		"chmod":                  {steps: steps{func() error { return os.Chmod(file, 0) }}},
		"missing":                {steps: steps{remove}},
		"missing, empty default": {steps: steps{remove, put("lost+found")}},
		"missing directory":      {steps: steps{removeDir}},
		"emptied":                {steps: steps{empty}},

		"edited":                  {steps{edit}, "may have changed"},
		"variable removed":        {steps{func() error { record.Stamp = strings.Replace(record.Stamp, `""`, `"/srv/gulm"`, 1); return nil }}, "may have changed"},
		"missing, copy":           {steps{remove, put(server.AcceptedFile)}, "data_dir is no longer"},
		"missing directory, copy": {steps{removeDir, put(server.AcceptedFile)}, "data_dir is no longer"},
		"emptied, misplaced copy": {steps{empty, put("gulm")}, "data_dir is no longer"},
	} {
		dir, preset = t.TempDir(), filepath.Join(t.TempDir(), "default")
		file = filepath.Join(dir, SettingsFile)
		err := os.WriteFile(file, make([]byte, host.MaxText+1), 0o600) // root cannot read that either
		cmd, _ := parse([]string{"--config", dir})
		record = &service.Record[Settings]{Config: dir, Stamp: cmd.stamp()}
		for _, step := range c.steps {
			err = errors.Join(err, step())
		}
		if err != nil {
			t.Fatal(err)
		}
		err = cmd.relocation(record, []storedDir{{"data_dir", "/srv/gulm", preset}})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestHasCluster_UnreadableIsNotEmpty(t *testing.T) {
	dir := t.TempDir()
	loop := filepath.Join(dir, "loop") // root cannot read that either
	if err := os.Symlink(loop, loop); err != nil {
		t.Fatal(err)
	}
	if hasCluster(dir) || !hasCluster(loop) {
		t.Errorf("empty: %v, unreadable: %v", hasCluster(dir), hasCluster(loop))
	}
}

func TestCheckOwner(t *testing.T) {
	t.Setenv("TMPDIR", "/tmp") // every user may enter it
	parent := t.TempDir()
	d, self := storedDir{path: filepath.Join(parent, "data")}, uint32(os.Geteuid())
	vote := filepath.Join(d.path, "vote")
	for _, step := range []struct {
		change func() error
		want   string
	}{
		{func() error { return errors.Join(os.Chmod(filepath.Dir(parent), 0o755), os.Chmod(parent, 0o700)) }, "may not enter " + parent},
		{func() error { return os.Chmod(parent, 0o755) }, "may not create " + d.path},
		{func() error { return os.MkdirAll(filepath.Join(d.path, "lost+found"), 0o700) }, d.path + " belongs to"},
		{func() error { return os.Chmod(d.path, 0o770) }, ""},
		{func() error { return os.WriteFile(vote, nil, 0o600) }, vote + " belongs to"},
	} {
		if err := errors.Join(step.change(), d.checkOwner(self)); err != nil {
			t.Fatalf("for the owner: %v", err)
		}
		if err := d.checkOwner(self + 1); (err == nil) != (step.want == "") || err != nil && !strings.Contains(err.Error(), step.want) {
			t.Errorf("for another user: %v, want %q", err, step.want)
		}
	}
}
