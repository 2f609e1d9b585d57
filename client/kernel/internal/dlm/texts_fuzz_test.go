package dlm

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"

	"lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/ranges"
)

// someFiles is a kernel that only has files to read.
type someFiles struct {
	Kernel
	content map[string]string
}

func (k someFiles) ReadFile(name string) (string, error) {
	if text, ok := k.content[name]; ok {
		return text, nil
	}
	return "", fs.ErrNotExist
}

func (k someFiles) Open(name string) (io.ReadCloser, error) {
	text, err := k.ReadFile(name)
	return io.NopCloser(strings.NewReader(text)), err
}

// FuzzNotesAndNames takes its input as the notes of the process before, as the name of a volume group or a resource, as a line
// about a recovery, and as the offer in the grant of a delegation.
// It also stands for the files of GFS2 in sysfs, and for the super block of OCFS2.
func FuzzNotesAndNames(f *testing.F) {
	f.Add([]byte(`{"incarnation":2,"own":{"number":1,"addresses":["192.0.2.1"]},"peers":{"2":{"incarnation":1,"failed":true}},` +
		`"lockspaces":{"data":{"run":"running","started":3,"members":[{"number":2,"incarnation":1,"joined":3}],"unreported":[3]}}}`))
	f.Add([]byte(`{"peers":{"2":null}}`))
	f.Add([]byte(`{"lockspaces":{"data":null}}`))
	f.Add([]byte("       2           1f3a0"))
	f.Add([]byte("M00000000000000000002071a2b3c4d"))
	f.Add([]byte("N0000000000000207\x00\x00\x00\x00\x00\x00\x00\x02\x08\x00\x00\x00\x00\x00"))
	f.Add([]byte(ranges.InodeDelegation(3)))
	f.Add([]byte("my-group"))
	f.Add([]byte("dlm: data: dlm_recover 5 error -110"))
	f.Add(ranges.Offered{Lock: 1, Inode: 2, Value: []byte("value"), Invalid: true}.Append(nil))
	f.Add([]byte("c:data.3"))
	f.Add([]byte("c:data.s"))
	f.Add([]byte("Journal ID: 0\nSpectator:   1\n"))
	f.Add([]byte("OCFSV2" + strings.Repeat("\xab", 0x160)))
	dir := proctest.MemoryDir(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		checkGFS2Files(t, string(data))
		checkSuperBlock(t, data)
		checkNotesFile(t, dir, data)
		checkGroupName(t, string(data))
		checkResourceName(t, data)
		if r := recoveryInLog([]string{string(data)}, "data"); r != (loggedRecovery{}) && !bytes.HasPrefix(data, []byte("dlm: data: ")) {
			t.Errorf("a line of another lockspace gives %+v", r)
		}
		var offer []byte
		for _, o := range ranges.ParseOffer(data) {
			offer = o.Append(offer)
		}
		if offer != nil && len(offer) != len(data) {
			t.Errorf("only %d bytes of the offer count", len(offer))
		}
	})
}

// checkNotesFile requires that the controller can follow every pointer in notes that are accepted.
func checkNotesFile(t *testing.T, dir string, data []byte) {
	read := func(data []byte) (*notes, error) {
		if err := os.WriteFile(path.Join(dir, notesFile), data, 0o600); err != nil {
			t.Fatal(err)
		}
		return readNotes(dir)
	}
	n, err := read(data)
	if err != nil {
		return
	}
	for number, p := range n.Peers {
		if p == nil {
			t.Errorf("peer %d is nil", number)
		}
	}
	for name, note := range n.Lockspaces {
		if note == nil {
			t.Errorf("lockspace %q is nil", name)
		}
	}
	saved, _ := json.Marshal(n)
	n, err = read(saved)
	if again, _ := json.Marshal(n); err != nil || !bytes.Equal(again, saved) {
		t.Errorf("%s has become %s, %v", saved, again, err)
	}
}

func checkGroupName(t *testing.T, group string) {
	if strings.Contains(group, "/") { // LVM does not allow that
		return
	}
	k := someFiles{content: map[string]string{"dm-0/dm/uuid": "LVM-1", "dm-0/dm/name": strings.ReplaceAll(group, "-", "--") + "-volume--1"}}
	if name := lockspaceOfDisk(k, "dm-0"); name != "lvm_"+group {
		t.Errorf("the volume group has the lockspace %q", name)
	}
}

// checkResourceName requires that the inode that is delegated is the one that people are shown.
func checkResourceName(t *testing.T, name []byte) {
	text, shown := names.StandsFor(name)
	if inode, ok := ranges.Delegable(name); ok && shown != 0 && uint64(inode) != shown {
		t.Errorf("inode %d is delegated, and shown as %q", inode, text)
	}
	if number, ok := ranges.Delegated(name); ok && ranges.InodeDelegation(number) != string(name) {
		t.Errorf("it is a second name of delegation %d", number)
	}
}

func checkGFS2Files(t *testing.T, text string) {
	const table = "c:data"
	files := map[string]string{path.Join(gfs2, table, "fsname"): text, path.Join(gfs2, table, "status"): text}
	s := &space{Controller: &Controller{Config: Config{Cluster: "c", Kernel: someFiles{content: files}}}, name: "data"}
	if number, known := s.journal(); known != strings.HasPrefix(text, table+".") || s.isSpectator(table) && number != machine.NoJournal {
		t.Errorf("the journal is %d, %v", number, known)
	}
	files[path.Join(gfs2, table, "fsname")] = table
	if s.isSpectator(table) && !strings.Contains(text, "Spectator:") {
		t.Error("a spectator is invented")
	}
}

func checkSuperBlock(t *testing.T, block []byte) {
	disk := make([]byte, 3*4096)
	copy(disk[2*512:], block)
	name := readOCFS2(someFiles{content: map[string]string{"disk": string(disk)}}, "disk")
	if name == "" && !bytes.HasPrefix(block, []byte("OCFSV2")) {
		return
	}
	if uuid, _ := hex.DecodeString(name); !volumeName.MatchString(name) || !bytes.Contains(disk, uuid) || !bytes.Contains(block, []byte("OCFSV2")) {
		t.Errorf("the disk has the lockspace %q", name)
	}
}
