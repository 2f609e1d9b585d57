package disk

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/storage"
)

// oneFile is a directory in which every name has the same content.
type oneFile struct{ content []byte }

func (f *oneFile) Load(string) ([]byte, error) { return f.content, nil }
func (f *oneFile) Remove(string) error         { return nil }

func (f *oneFile) Save(_ string, data []byte) error {
	f.content = data
	return nil
}

// FuzzSmallFiles takes its input as each of the JSON files that a starting server reads.
func FuzzSmallFiles(f *testing.F) {
	ids := strings.NewReplacer("DISK", strings.Repeat("ab", len(storage.Generation{})), "START", strings.Repeat("cd", len(storage.StartID{})))
	f.Add([]byte(ids.Replace(`{"cluster":"a","server":"s1","generation":"DISK","starts":2,"start_ids":["START","START"],"bootstrapped":true,` +
		`"created":1,"host":"h","roster":{"cluster":"DISK","version":1,"disks":{"s1":"DISK"}},"begun":{"cluster":"DISK","term":3}}`)))
	f.Add([]byte(ids.Replace(`{"s2":{"generation":"DISK","starts":1,"life":"START"}}`)))
	f.Add([]byte(ids.Replace(`{"cluster":"a","cluster_id":"DISK","server":"s1","data_dir":"/d","generation":"DISK","changes_wait":true}`)))
	f.Add([]byte("null"))
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		checkIdentityFile(t, data)
		checkPeersFile(t, data)
		checkMembershipFile(t, data)
	})
}

func checkIdentityFile(t *testing.T, data []byte) {
	id := ParseIdentity(data)
	if id == nil {
		return
	}
	generation, newest := id.RawGeneration(), id.RawStartIDs()[0]
	if !strings.EqualFold(hex.EncodeToString(generation[:]), id.Generation) || !strings.EqualFold(hex.EncodeToString(newest[:]), id.StartIDs[0]) {
		t.Errorf("%+v has the generation %x and the start %x", id, generation, newest)
	}
	var file oneFile
	if err := id.Save(&file); err != nil || !reflect.DeepEqual(ParseIdentity(file.content), id) {
		t.Errorf("%+v is saved as %s, %v", id, file.content, err)
	}
}

// checkPeersFile requires that a ledger that is accepted can record a peer, and then knows a copy of its disk.
func checkPeersFile(t *testing.T, data []byte) {
	var file oneFile
	ledger := handshake.NewLedger(&file)
	if ledger.Decode(data) != nil {
		return
	}
	peer := handshake.Hello{Server: "s2", Starts: 2, StartIDs: make([]storage.StartID, 2)}
	copy(peer.Generation[:], bytes.Repeat([]byte{0xab}, len(peer.Generation)))
	if verdict, err := ledger.CheckDisk(peer); err != nil || verdict.Code != handshake.VerdictOK {
		return
	}
	peer.Starts--
	if verdict, err := ledger.CheckDisk(peer); err != nil || verdict.Code != handshake.VerdictOldDisk {
		t.Errorf("an earlier start gets %+v, %v", verdict, err)
	}
}

// checkMembershipFile requires that no damage makes a member look like a new server.
func checkMembershipFile(t *testing.T, data []byte) {
	m := &storage.Membership{Files: &oneFile{append([]byte{}, data...)}}
	r, err := m.Load()
	if r == nil || err != nil {
		t.Fatalf("there is no record: %v", err)
	}
	if err := m.Save(*r); err != nil {
		t.Fatal(err)
	}
	if again, err := m.Load(); err != nil || *again != *r {
		t.Errorf("%+v has become %+v, %v", r, again, err)
	}
}
