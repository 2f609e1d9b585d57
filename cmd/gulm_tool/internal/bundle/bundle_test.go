package bundle

import (
	"archive/tar"
	"bytes"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func sample(t testing.TB) (*Bundle, []byte) {
	t.Helper()
	b := &Bundle{
		Cluster: "farm", Machine: "fs1", Addresses: []netip.Addr{netip.MustParseAddr("2001:db8::1")},
		Files: map[string][]byte{CAFile: []byte("the CA"), "node.key": bytes.Repeat([]byte{0xff}, blockSize)},
	}
	data, err := b.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return b, data
}

func TestDecode_ReadsWhatWasEncoded(t *testing.T) {
	want, data := sample(t)
	padded := append(slices.Clone(data), make([]byte, 5000)...) // as tar(1) writes it
	for _, data := range [][]byte{data, padded} {
		if got, err := Decode(data); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v", got, err)
		}
	}
}

func TestDecode_RejectsEveryTruncation(t *testing.T) {
	_, data := sample(t)
	for n := range data {
		_, err := Decode(data[:n])
		if err == nil || n >= len(manifestFile) && !strings.Contains(err.Error(), "truncated") {
			t.Fatalf("%d of %d bytes: %v", n, len(data), err)
		}
	}
}

func TestDecode_Rejects(t *testing.T) {
	_, good := sample(t)
	with := func(h tar.Header) []byte {
		out := bytes.NewBuffer(slices.Clone(good[:len(good)-2*blockSize]))
		w := tar.NewWriter(out)
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		return out.Bytes()
	}
	for want, data := range map[string][]byte{
		`unexpected path "../passwd"`:      with(tar.Header{Name: "../passwd"}),
		`unexpected path "/etc/gulm/x"`:    with(tar.Header{Name: "/etc/gulm/x"}),
		`unexpected path "ca.key"`:         with(tar.Header{Name: "ca.key"}),
		"node.pem is not a regular file":   with(tar.Header{Name: "node.pem", Typeflag: tar.TypeSymlink, Linkname: "x"}),
		"server.pem is not a regular file": with(tar.Header{Name: "server.pem", Typeflag: tar.TypeLink, Linkname: CAFile}),
		"has ca.pem twice":                 with(tar.Header{Name: CAFile}),
		"fence.ccs is missing or damaged":  with(tar.Header{Name: "fence.ccs"}),
		"ca.pem is missing or damaged":     bytes.Replace(good, []byte("the CA"), []byte("the ca"), 1),
		"needs a newer gulm_tool":          bytes.Replace(good, []byte(`"format": 1`), []byte(`"format": 2`), 1),
		"data after its end":               slices.Concat(good, good),
		"larger than 16 MiB":               slices.Concat(good, make([]byte, MaxSize)),
		"not a bundle":                     []byte("-----BEGIN CERTIFICATE-----\n"),
		"empty":                            nil,
	} {
		if _, err := Decode(data); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
