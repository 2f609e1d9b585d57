package storage

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// FuzzFrame takes its input as the content of a snapshot, and as its name.
func FuzzFrame(f *testing.F) {
	var good bytes.Buffer
	w, _ := NewFrameWriter(&good)
	_, _ = w.Write([]byte("body"))
	_ = w.Finish()
	f.Add(good.Bytes(), 3)
	f.Add([]byte(FrameMagic), 1)
	f.Add([]byte("2-0100-1700000000000"), 1)
	zeros := regexp.MustCompile(`\b0+(\d)`)
	f.Fuzz(func(t *testing.T, b []byte, step int) {
		proctest.Bound(t, len(b))
		if term, index, msec, err := ParseSnapshotName(string(b)); err == nil {
			if name := fmt.Sprintf("%d-%d-%d", term, index, msec); name != zeros.ReplaceAllString(string(b), "$1") {
				t.Errorf("as a name it is read as %s", name)
			}
		}
		check := newFrameChecker()
		for rest := b; len(rest) > 0; {
			n := min(len(rest), max(step, 1))
			_, _ = check.Write(rest[:n])
			rest = rest[n:]
		}
		var body []byte
		r, err := NewFrameReader(bytes.NewReader(b))
		if err == nil {
			body, err = io.ReadAll(r)
		}
		if (err == nil) != (check.check() == nil) {
			t.Fatalf("reader says %v, checker %v", err, check.check())
		}
		if err == nil && len(body)+len(FrameMagic)+frameTrailerLen != len(b) {
			t.Fatalf("body of %d bytes out of %d", len(body), len(b))
		}
	})
}

func TestFrameOfEveryLength(t *testing.T) {
	for n := range 200 {
		var buf bytes.Buffer
		w, err := NewFrameWriter(&buf)
		must(t, err)
		body := bytes.Repeat([]byte{7}, n)
		_, _ = w.Write(body)
		must(t, w.Finish())
		r, err := NewFrameReader(bytes.NewReader(buf.Bytes()))
		must(t, err)
		got, err := io.ReadAll(r)
		must(t, err)
		if !bytes.Equal(got, body) {
			t.Fatalf("length %d: got %d bytes", n, len(got))
		}
		for i := range buf.Bytes() {
			bad := bytes.Clone(buf.Bytes())
			bad[i] ^= 4
			c := newFrameChecker()
			_, _ = c.Write(bad)
			if c.check() == nil {
				t.Fatalf("length %d: flipped bit in byte %d unnoticed", n, i)
			}
		}
	}
}
