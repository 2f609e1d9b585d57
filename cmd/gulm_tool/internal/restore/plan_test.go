package restore

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/server/servertest"
)

var key = bytes.Repeat([]byte{1}, ccs.KeySize)

// farm returns a configuration with lk1 and further nodes, given as NAME=OUTLET.
func farm(password string, nodes ...string) ccs.Source {
	text := ""
	for i, node := range append([]string{"lk1=1"}, nodes...) {
		name, port, _ := strings.Cut(node, "=")
		text += fmt.Sprintf(`%s { ip_interfaces { eth0 = "192.0.2.%d" } fence { power { pdu { port = %s } } } } `, name, i+1, port)
	}
	return ccs.Source{
		Cluster: []byte(`cluster { name = "farm" lock_gulm { servers = ["lk1"] } }`), Nodes: []byte("nodes { " + text + "}"),
		Fence: fmt.Appendf(nil, `fence_devices { pdu { agent = "fence_sim" passwd = %q } }`, password),
	}
}

// backupAt returns a version of a cluster that adds fs5, changes its password, and gives the outlet of fs5 to fs6.
func backupAt(t *testing.T, version int) *Backup {
	t.Helper()
	b := &Backup{Name: "the backup", Written: 1, ClusterID: "id", Nodes: []string{"lk1"}, LastChange: uint64(version)}
	for i, source := range []ccs.Source{farm("first"), farm("first", "fs5=5"), farm("second", "fs5=5"), farm("second", "fs6=5")}[:version] {
		sealed, err := ccs.Seal(source, key)
		if err != nil {
			t.Fatal(err)
		}
		v := Version{servertest.StateConfiguration{Version: uint64(i + 1), At: int64(i+1) * 1000, Key: ccs.KeyID(key)}, sealed}
		if v.Version == 4 {
			v.Removed = []string{"fs5"}
		}
		b.Versions = append(b.Versions, v)
	}
	return b
}

// directoryAt returns the operator's directory of that cluster, as init leaves it for version 0.
func directoryAt(t *testing.T, version int) *Directory {
	t.Helper()
	d := &Directory{Source: farm("first"), Operators: true, Written: 9000, Keys: [][]byte{key}}
	if version > 0 {
		p, path := &Plan{backup: backupAt(t, version), dir: d}, t.TempDir()
		if err := WriteHistory(path, p.Saved(), nil); err != nil {
			t.Fatal(err)
		}
		d.Source, d.Version, d.History, d.Clusters = p.backup.last().Source, uint64(version), ReadHistory(path), []string{"id"}
	}
	return d
}

func TestChoose(t *testing.T) {
	type change func(*Backup, *Directory)
	edit := func(s ccs.Source) change { return func(_ *Backup, d *Directory) { d.Source = s } }
	oldBackup := func(b *Backup, _ *Directory) { b.Versions = nil }
	oldDirectory := func(_ *Backup, d *Directory) { d.Keys, d.Clusters, d.History = nil, nil, History{} }
	trimmed := func(b *Backup, _ *Directory) { b.Versions = b.Versions[2:] }
	for name, tt := range map[string]struct {
		backup, dir int
		change      change
		use, want   string
	}{
		"equal":                    {2, 2, nil, "", "backup first [] []"},
		"untouched since init":     {3, 0, nil, "", "backup second [] []"},
		"backup records a removal": {4, 2, nil, "", "backup second [] []"},
		"directory newer":          {1, 3, nil, "", "directory second [] []"},
		"outlet reassigned":        {2, 4, nil, "", "directory second [fs5] []"},
		"edit applied elsewhere":   {4, 2, edit(farm("second", "fs5=5")), "", "backup second [] []"},
		"edited, same version":     {2, 2, edit(farm("first", "fs5=6")), "", "have edits"},
		"edited password":          {2, 2, edit(farm("third", "fs5=5")), "", "have edits"},
		"edited after init":        {2, 0, edit(farm("first", "fs7=7")), "", "have edits"},
		"edited and newer":         {2, 3, edit(farm("second", "fs5=6")), "", "have edits"},
		"backup chosen":            {2, 2, edit(farm("first", "fs7=5")), UseBackup, "backup first [fs7] []"},
		"directory chosen":         {2, 2, edit(farm("first", "fs7=5")), UseDirectory, "directory first [fs5] []"},
		"prepared":                 {2, 2, func(_ *Backup, d *Directory) { d.History.Absent = map[string][]string{"id": {"fs7"}, "other": {"fs8"}} }, "", "backup first [fs7] []"},
		"unfenced in the chosen copy": {2, 2, func(_ *Backup, d *Directory) {
			d.Source.Nodes = bytes.Replace(farm("").Nodes, []byte("{"), []byte(`{ unfenced = ["fs*"]`), 1)
		}, UseDirectory, "directory first [fs5] []"},
		"older copy chosen":       {3, 2, nil, UseDirectory, "has the lower version"},
		"files of unknown origin": {2, 4, func(_ *Backup, d *Directory) { d.Operators, d.History = false, History{} }, "", "origin is unknown"},
		"fork":                    {2, 4, func(b *Backup, _ *Directory) { b.Versions[1].At++ }, "", "histories differ"},
		"history trimmed":         {3, 1, trimmed, "", "backup second [] [the copies have no common history"},
		"reinitialized":           {3, 1, func(b *Backup, d *Directory) { trimmed(b, d); d.History.Applied[1] = 9000 }, "", "histories differ"},
		"other cluster":           {1, 0, func(b *Backup, _ *Directory) { b.Versions[0].Key = "other" }, "", "another cluster"},
		"other name": {1, 1, func(_ *Backup, d *Directory) {
			d.Source.Cluster = bytes.ReplaceAll(d.Source.Cluster, []byte("farm"), []byte("barn"))
		}, UseBackup, "another cluster"},
		"old backup":                {2, 2, oldBackup, "", "directory first [] [the backup is of an earlier release"},
		"old backup, first day":     {2, 0, oldBackup, "", "had version 2"},
		"old backup, other ID":      {2, 2, func(b *Backup, _ *Directory) { b.Versions, b.ClusterID = nil, "other" }, "", "another cluster"},
		"old backup, other servers": {1, 0, func(b *Backup, _ *Directory) { b.Versions, b.Nodes = nil, []string{"x"} }, "", "another cluster"},
		"old directory, plain":      {3, 0, oldDirectory, "", "backup first [] [the directory lacks the key"},
		"old directory, sealed":     {2, 3, oldDirectory, "", "encrypted passwords: pdu/password"},
	} {
		t.Run(name, func(t *testing.T) {
			b, d := backupAt(t, tt.backup), directoryAt(t, tt.dir)
			if tt.change != nil {
				tt.change(b, d)
			}
			p, err := Choose(b, d, tt.use)
			got := fmt.Sprint(err)
			if err == nil {
				from := map[bool]string{false: UseBackup, true: UseDirectory}[p.FromDirectory]
				got = fmt.Sprintln(from, p.Config.Devices[0].Params[0].Secret.Reveal(), p.Absent, p.Warnings)
			}
			if !strings.Contains(got, tt.want) {
				t.Errorf("got %s, want %s", got, tt.want)
			}
		})
	}
}

func TestWriteHistory_KeepsAbsentNodes(t *testing.T) {
	dir := t.TempDir()
	for i, absent := range []map[string][]string{{"id": {"fs7"}}, nil} {
		p := &Plan{backup: backupAt(t, i+1), dir: directoryAt(t, 0)}
		if err := WriteHistory(dir, p.Saved(), absent); err != nil || len(ReadHistory(dir).Absent["id"]) != 1 {
			t.Errorf("%+v, %v", ReadHistory(dir), err)
		}
	}
}

func TestPrint(t *testing.T) {
	p, err := Choose(backupAt(t, 2), directoryAt(t, 4), "")
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := p.Print(&out); err != nil || strings.Contains(out.String(), "second") {
		t.Fatalf("%v:\n%s", err, &out)
	}
	for _, want := range []string{"the backup: version 2, applied 1970", "the directory: version 4", " ago)", "pdu port=5", "gulm_tool ack fs5"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing:\n%s", want, &out)
		}
	}
}

func TestSucceeds(t *testing.T) {
	d, path := directoryAt(t, 4), t.TempDir()
	for version := 2; version <= 4; version++ {
		if err := WriteHistory(path, (&Plan{backup: backupAt(t, version), dir: d}).Saved(), nil); err != nil {
			t.Fatal(err)
		}
	}
	d.History = ReadHistory(path)
	for name, x := range map[string]struct {
		version int
		node    string
		want    bool
	}{
		"first day":           {0, "fs9=9", true},
		"ancestor":            {2, "fs5=5", true},
		"reinitialized since": {2, "fs5=7", false},
		"later":               {5, "fs5=5", false},
	} {
		files := farm("first", x.node)
		files.Nodes = fmt.Appendf(files.Nodes, "\n# version %d of the cluster's configuration", x.version)
		if got := d.Succeeds(files); got != x.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
