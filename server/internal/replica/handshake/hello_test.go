package handshake

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/storage"
)

func TestHelloRoundTrip(t *testing.T) {
	h := sampleHello()
	got, err := ReadHello(bytes.NewReader(EncodeMessage(KindHello, h.Encode())))
	must(t, err)
	if !reflect.DeepEqual(got, h) {
		t.Errorf("got %+v, want %+v", got, h)
	}
	v := Verdict{VerdictNewDisk, strings.Repeat("x", 2*maxVerdictText)}
	gotV, err := ReadVerdict(bytes.NewReader(EncodeMessage(KindVerdict, v.Encode())))
	must(t, err)
	if gotV.Code != v.Code || gotV.Text != v.Text[:maxVerdictText] {
		t.Errorf("got %+v", gotV)
	}
	long := Hello{
		Cluster: strings.Repeat("c", MaxName), Server: strings.Repeat("s", MaxName), Target: strings.Repeat("t", MaxName),
		Starts: storage.MaxStartIDs, StartIDs: make([]storage.StartID, storage.MaxStartIDs), Digest: strings.Repeat("d", MaxDigest),
		Address: strings.Repeat("a", MaxName),
	}
	if _, err := ReadHello(bytes.NewReader(EncodeMessage(KindHello, long.Encode()))); err != nil {
		t.Errorf("the longest hello is refused: %v", err)
	}
}

// Versions that add fields to the hello, or refusals, can talk to this one.
func TestHelloFieldsOfLaterVersionsAreSkipped(t *testing.T) {
	h := sampleHello()
	body := append(h.Encode(), 200, 0, 3, 'n', 'e', 'w')
	got, err := decodeHello(body)
	must(t, err)
	if !reflect.DeepEqual(got, h) {
		t.Errorf("got %+v, want %+v", got, h)
	}
	if _, err := decodeHello(body[:len(body)-1]); err == nil {
		t.Error("a field that is cut off is accepted")
	}

	v, err := decodeVerdict(append(Verdict{verdictEnd + 3, "too warm"}.Encode(), 1, 2))
	if err != nil || v.Text != "too warm" || v.Code.Field() != "" {
		t.Errorf("got %+v, %v", v, err)
	}
}

func TestHelloNotices(t *testing.T) {
	good := EncodeMessage(KindHello, sampleHello().Encode())
	for i := range good {
		bad := bytes.Clone(good)
		bad[i] ^= 1
		if _, err := ReadHello(bytes.NewReader(bad)); err == nil {
			t.Errorf("a flipped bit in byte %d went unnoticed", i)
		}
		if _, err := ReadHello(bytes.NewReader(good[:i])); err == nil {
			t.Errorf("a hello of %d bytes was accepted", i)
		}
	}
}

// FuzzHello: no input makes the decoder panic, read beyond its bound, or return
// what does not encode to the same bytes.
func FuzzHello(f *testing.F) {
	good := sampleHello().Encode()
	f.Add(EncodeMessage(KindHello, good))
	f.Add(EncodeMessage(KindVerdict, Verdict{VerdictBusy, "later"}.Encode()))
	f.Add([]byte(HelloMagic + "\x01\x01\xff\xff"))
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		proctest.Bound(t, len(b))
		for _, msg := range [][]byte{b, EncodeMessage(KindHello, b[:min(len(b), helloMax)])} {
			r := bytes.NewReader(msg)
			h, err := ReadHello(r)
			if read := len(msg) - r.Len(); read > helloMax {
				t.Fatalf("%d bytes read", read)
			}
			if err == nil {
				again, err := decodeHello(h.Encode())
				if err != nil || !reflect.DeepEqual(again, h) {
					t.Fatalf("%+v becomes %+v, %v", h, again, err)
				}
			}
			if v, err := ReadVerdict(bytes.NewReader(msg)); err == nil {
				_ = v.Code.Field()
			}
		}
	})
}

func sampleHello() Hello {
	return Hello{
		Cluster:    "alpha",
		Server:     "lk1",
		Target:     "lk2",
		Generation: storage.Generation{1, 2, 3},
		Starts:     3,
		StartIDs:   []storage.StartID{{3}, {2}, {1}},
		Digest:     "nodes=ab;fence=cd",
		Roster: Roster{Cluster: strings.Repeat("0a", 16), Version: 57, Disks: map[string]string{
			"lk1": strings.Repeat("01", 16), "lk2": strings.Repeat("02", 16),
		}},
		Created: 1766005000000, Host: "rack4", Former: "alpha",
		Level: 7, Release: "v1.2.3",
	}
}
