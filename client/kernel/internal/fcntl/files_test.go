package fcntl

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

func encoded(r record) []byte {
	b := make([]byte, recordBytes)
	r.version, r.fs = [3]uint32{1, 2, 0}, fsID
	r.encode(b)
	return b
}

// FuzzRecord: an answer has the fields by which the kernel finds its request, and a valid record names a range of a file.
func FuzzRecord(f *testing.F) {
	f.Add(encoded(record{op: opLock, exclusive: true, wait: true, pid: 7, file: 1, end: ranges.Max, owner: 1 << 63}))
	f.Add(encoded(record{op: opUnlock, flags: flagClose, start: 2, end: 1}))
	f.Add(bytes.Repeat([]byte{0xff}, recordBytes))
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		in, out := make([]byte, recordBytes), make([]byte, recordBytes)
		copy(in, data)
		r := decodeRecord(in)
		r.encode(out)
		in[13], in[14] = min(in[13], 1), min(in[14], 1) // booleans
		if !bytes.Equal(in, out) {
			t.Errorf("%x is encoded as %x", in, out)
		}
		if r.valid() {
			checkSpans(t, ranges.List{ranges.NewSpan(5, 9, ranges.Read)}.Set(r.span()))
		}
	})
}

func checkSpans(t *testing.T, held ranges.List) {
	t.Helper()
	for i, s := range held {
		if s.Start > s.End || s.End > ranges.Max || s.Mode != ranges.Read && s.Mode != ranges.Write || i > 0 && s.Start <= held[i-1].End {
			t.Errorf("held: %v", held)
		}
	}
}

// noSpaces is a node that has joined no lockspace.
type noSpaces struct{}

func (noSpaces) ByID(uint32) (*client.Lockspace, bool) { return nil, false }
func (noSpaces) Mount(uint32) (uint64, bool)           { return unknownMount, true }
func (noSpaces) Node() int32                           { return 1 }

// answersIgnored is a device without requests.
type answersIgnored struct{ *life }

func (answersIgnored) Write([][]byte) error { return nil }

func writeRunFiles(t *testing.T, requests, held []byte) string {
	dir := proctest.MemoryDir(t)
	err := errors.Join(os.WriteFile(dir+"/fcntl-requests", requests, 0o600), os.WriteFile(dir+"/fcntl-held", held, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// FuzzRunFiles: with any content of the request file and the held file, a new daemon rejects them or finishes the requests that
// do not wait.
func FuzzRunFiles(f *testing.F) {
	place := func(r record, number, owner, answered byte) []byte {
		b := slices.Concat(encoded(r), encoded(r), make([]byte, recordBytes))
		b[numberAt], b[ownerAt], b[answeredAt] = number, owner, answered
		return b
	}
	held := change{claim{fsID, 7, 1}, 100, changeMode, ranges.NewSpan(0, 9, ranges.Write)}
	used := change{claim: claim{fs: fsID}, kind: changeUsed}
	wait, cancel := record{op: opLock, wait: true, file: 7, owner: 1}, record{op: opCancel, file: 7, owner: 1}
	closes := record{op: opUnlock, flags: flagClose, file: 7, end: ranges.Max, owner: 1}
	f.Add(slices.Concat(place(wait, 1, 100, 0), place(closes, 2, 0, 0), place(closes, 3, 0, 0)), slices.Concat(used.encode(), held.encode()))
	f.Add(slices.Concat(place(wait, 1, 100, 0), place(cancel, 2, 1, 1)), held.encode()[:40])
	f.Add(slices.Concat(place(wait, 1, 0, 0), place(cancel, 2, 0, 0), place(record{op: opUnlock, file: 7, start: 9, owner: 1}, 2, 0, 0)), held.encode())
	f.Add(bytes.Repeat([]byte{0xff}, 2*placeBytes), bytes.Repeat([]byte{0xff}, 2*changeBytes))
	f.Fuzz(func(t *testing.T, requests, held []byte) {
		proctest.Bound(t, len(requests)+len(held))
		dir := writeRunFiles(t, requests, held)
		synctest.Test(t, func(t *testing.T) {
			s := New(Config{
				Dir: dir, Spaces: noSpaces{}, Timeout: time.Second, Log: slog.New(slog.DiscardHandler),
				Open: func() (Device, error) { return answersIgnored{&life{kernel: newKernel(t, 1), steps: -1}}, nil },
			})
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			if err := s.Run(ctx); err != nil || len(s.batch) > 0 {
				t.Errorf("%d requests are left: %v", len(s.batch), err)
			}
			for _, h := range s.holdings {
				checkSpans(t, h.spans)
			}
		})
	})
}

// FuzzProcLocks: no text makes an open file of an owner unless it lists the lock of one.
func FuzzProcLocks(f *testing.F) {
	f.Add("1: OFDLCK ADVISORY  WRITE -1 fe:00:7 0 0\n")
	f.Add("1: POSIX  *NOINODE* READ 5 <none>:0 0 EOF\n1: -> POSIX  ADVISORY  WRITE 6 fe:00:7 0 0\n")
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		if listedForOpenFile(text, heldSpans{7: {firstByte}}, 5) && !strings.Contains(text, "OFDLCK") {
			t.Errorf("%q", text)
		}
	})
}

func TestHeldFile_Damaged(t *testing.T) {
	good := change{claim{fsID, 7, 1}, 100, changeMode, ranges.NewSpan(0, 9, ranges.Write)}
	for _, span := range []ranges.Span{good.Span, ranges.NewSpan(9, 0, ranges.Read), ranges.NewSpan(0, ranges.Max+1, ranges.Read), ranges.NewSpan(0, 9, 3)} {
		second := good
		second.Span = span
		path := writeRunFiles(t, nil, slices.Concat(good.encode(), second.encode())) + "/fcntl-held"
		h, changes, err := openHeld(path, func() {})
		if span != good.Span {
			if err == nil || !strings.Contains(err.Error(), path+": entry 2") {
				t.Errorf("%v: %v", span, err)
			}
		} else if err != nil || len(changes) != 2 || h.close() != nil {
			t.Errorf("%d changes: %v", len(changes), err)
		}
	}
}

// The file is not rewritten for each batch when one owner holds many ranges, and does not grow without limit.
func TestHeldFile_ManyRanges(t *testing.T) {
	h, _, err := openHeld(filepath.Join(t.TempDir(), "held"), func() {})
	if err != nil {
		t.Fatal(err)
	}
	defer h.close()
	const ranges = fewChanges + 1
	c, rewrites := change{kind: changeMode}, 0
	for range 8 * ranges {
		err := errors.Join(h.add(c), h.replace(func(yield func(change) bool) {
			rewrites++
			for i := 0; i < ranges && yield(c); i++ {
			}
		}))
		if err != nil || rewrites > 3 || h.end > 4*ranges*changeBytes {
			t.Fatalf("%d rewrites, %d bytes: %v", rewrites, h.end, err)
		}
	}
}

func TestServer_InvalidRecord(t *testing.T) {
	inCluster(t, []string{"n1"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a := m[0].process(100)
		a.want(t, 7, ranges.NewSpan(0, 9, ranges.Write), granted)
		a.want(t, 7, ranges.NewSpan(5, 4, ranges.Nothing), noLock)
		a.want(t, 7, ranges.NewSpan(0, ranges.Max+1, ranges.Read), noLock)
		a.wantResult(t, a.send(a.request(opCancel+1, 7, firstByte)), noLock)
		m[0].process(101).want(t, 7, ranges.NewSpan(4, 5, ranges.Read), tryAgain)
	})
}
