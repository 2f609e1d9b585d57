package election

import (
	"bytes"
	"os"
	"testing"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
)

// FuzzMarkAndNotes takes its input as a mark, as the file of marks, and as the address of a message with its note.
func FuzzMarkAndNotes(f *testing.F) {
	dir := proctest.MemoryDir(f)
	keeper, err := OpenMark(dir, "data")
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = keeper.Close() })
	for term := range uint64(2) {
		mark := (&Mark{Start: 3, Trusted: true, Term: term}).Encode()
		if err := keeper.Save(mark); err != nil {
			f.Fatal(err)
		}
		f.Add(mark)
	}
	slots, err := os.ReadFile(keeper.path)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(slots)
	f.Add(append([]byte("s1"), requestNote{Kind: electDoubt, Probe: true}.encode()...))
	f.Add(append([]byte("s2"), answerNote{Start: 1, Counts: true, Term: 9}.encode()...))
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		if m, err := DecodeMark(data); err == nil {
			if again, err := DecodeMark(m.Encode()); err != nil || again != m {
				t.Errorf("%+v has become %+v, %v", m, again, err)
			}
		}
		checkMarkFile(t, &markFile{path: keeper.path, f: keeper.f}, data)
		checkNote(t, data, takeRequestNote)
		checkNote(t, data, takeAnswerNote)
	})
}

// checkMarkFile requires that the next mark replaces whatever the file has.
func checkMarkFile(t *testing.T, k *markFile, content []byte) {
	if err := os.WriteFile(k.path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	if found, err := k.Load(); err != nil || !bytes.Contains(content, found) {
		t.Errorf("the file has the mark %x, %v", found, err)
	}
	next := (&Mark{Start: 4}).Encode()
	if err := k.Save(next); err != nil {
		t.Fatal(err)
	}
	if found, err := (&markFile{f: k.f}).Load(); err != nil || !bytes.Equal(found, next) {
		t.Errorf("the next start finds the mark %x, %v", found, err)
	}
}

func checkNote[N interface {
	comparable
	encode() []byte
}](t *testing.T, addr []byte, take func(*raft.RPCHeader) (N, error)) {
	h := raft.RPCHeader{Addr: addr}
	note, err := take(&h)
	if err != nil {
		return
	}
	if len(h.Addr) >= len(addr) || !bytes.HasPrefix(addr, h.Addr) {
		t.Errorf("the address without its note is %q", h.Addr)
	}
	sent := withNote(h, note.encode())
	if again, err := take(&sent); err != nil || again != note || !bytes.Equal(sent.Addr, h.Addr) {
		t.Errorf("%+v of %q has become %+v of %q, %v", note, h.Addr, again, sent.Addr, err)
	}
}
