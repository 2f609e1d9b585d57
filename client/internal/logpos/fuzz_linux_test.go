package logpos

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// FuzzRunFiles takes its input as each file of the run directory that is overwritten in place: a log position, the proof, and the
// list of servers.
func FuzzRunFiles(f *testing.F) {
	const servers = `{"cluster":"a","configured":["127.0.0.1:1"],"known":["127.0.0.2:1,[::1]:1","192.0.2.1:1"],"expiry_ms":10000}`
	f.Add(entry{Position: Position{Log: 1, Term: 2, Index: 3}}.encode())
	f.Add(entry{unknown: true}.encode())
	f.Add(bytes.Repeat(live.EncodePair(7, 1e9), 2))
	f.Add([]byte(servers))
	f.Add(checksummed([]byte(servers)))
	dir, positions := proctest.MemoryDir(f), proctest.MemoryDir(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		checkPosition(t, positions, data)
		checkProof(t, dir, data)
		checkServers(t, dir, data)
		checkServers(t, dir, checksummed(data))
	})
}

func checksummed(body []byte) []byte {
	return fmt.Appendf(nil, "%08x %s\n", crc32.ChecksumIEEE(body), body)
}

func overwrite(t *testing.T, dir, name string, data []byte) {
	if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// checkPosition requires that all but an intact file counts as a position that no log contains.
func checkPosition(t *testing.T, dir string, data []byte) {
	overwrite(t, dir, "1", data)
	want := Position{Term: math.MaxUint64, Index: math.MaxUint64}
	if len(data) == 2*live.PairBytes {
		at := func(offset int) uint64 { return binary.LittleEndian.Uint64(data[offset:]) }
		if e := (entry{Position: Position{Log: at(live.PairBytes), Term: at(0), Index: at(8)}}); bytes.Equal(e.encode(), data) {
			want = e.Position
		}
	}
	if got := Newest(dir); got.Term != want.Term || got.Index != want.Index {
		t.Errorf("the position is %+v, want %+v", got, want)
	}
}

// checkProof requires that only an intact file proves a heartbeat.
func checkProof(t *testing.T, dir string, data []byte) {
	overwrite(t, dir, live.ProofFile, data)
	session, _, known := live.Silence(dir)
	intact := len(data) >= live.PairBytes && bytes.HasPrefix(data, live.EncodePair(session, binary.LittleEndian.Uint64(data[8:])))
	if known != intact {
		t.Errorf("the silence of session %d is known: %v", session, known)
	}
}

// checkServers requires that a node without TLS recalls only loopback addresses, and those only from an intact file.
func checkServers(t *testing.T, dir string, data []byte) {
	overwrite(t, dir, "servers", data)
	l := route.New(&route.Config{Cluster: "a", RunDir: dir, Log: slog.New(slog.DiscardHandler)})
	l.Recall(true)
	line, _, _ := bytes.Cut(data, []byte("\n"))
	for _, address := range l.Known() {
		if _, body, _ := bytes.Cut(line, []byte(" ")); !host.IsLoopback(address) || !bytes.HasPrefix(data, checksummed(body)) {
			t.Errorf("%q is recalled", address)
		}
	}
}
