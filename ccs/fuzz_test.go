package ccs

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// FuzzUnpack reads what a server has stored of a configuration: the packed texts, their last lines and their sealed secrets.
// The input also stands for a file that is searched for secrets.
func FuzzUnpack(f *testing.F) {
	box, err := newSealer(make([]byte, KeySize))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(Source{Cluster: WithVersion([]byte("cluster { name = \"a\" }\n"), 7), Fence: []byte("fence_devices { }")}.Pack())
	f.Add([]byte("\x00\x00\x00\x01a\x00\x00\x00\x00\x00\x00\x00\x02bc"))
	f.Add([]byte("\xff\xff\xff\xffa"))
	f.Add(WithVersion([]byte("nodes { }"), 12))
	f.Add([]byte(box.seal("secret", "place")))
	f.Add([]byte("fence_devices { a { passwd = \"x\" # passwd = 'old'\n passwd_script = \"get a\" passwd_file = \"a.pw\" ssh_options = \"-i /k\" } }"))
	// A compressor costs more than all the rest, so one serves all inputs.
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.NoCompression)
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		checkSecretSearch(t, data)
		if src, err := Unpack(data); err == nil {
			again, err := Unpack(src.Pack())
			if err != nil || !bytes.Equal(again.Cluster, src.Cluster) || !bytes.Equal(again.Nodes, src.Nodes) || !bytes.Equal(again.Fence, src.Fence) {
				t.Errorf("%q has become %q, %v", src.Cluster, again.Cluster, err)
			}
		}

		packed.Reset()
		w.Reset(&packed)
		if _, err := w.Write(data); errors.Join(err, w.Close()) != nil {
			t.Fatal("cannot compress", err)
		}
		if src, err := Unpack(packed.Bytes()); err == nil && !bytes.HasPrefix(data, framed(src.Cluster, src.Nodes, src.Fence)) {
			t.Errorf("the texts %q, %q and %q are not those of the input", src.Cluster, src.Nodes, src.Fence)
		}

		if rest, version := CutVersion(WithVersion(data, 5)); version != 5 || !bytes.Equal(rest, data) {
			t.Errorf("with version 5 it is read as %q of version %d", rest, version)
		}
		if rest, version := CutVersion(data); version != 0 && len(rest) >= len(data) {
			t.Errorf("the line of version %d stays", version)
		}
		if isSealed(string(data)) {
			if opened, err := box.open(string(data), "place"); err == nil && opened != "secret" {
				t.Errorf("it opens as %q, which nobody has sealed", opened)
			}
		}
	})
}

func framed(texts ...[]byte) (b []byte) {
	for _, text := range texts {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(text))), text...)
	}
	return b
}

// FuzzConvert: what is written for a cluster.conf is a configuration, or has faults that name their file.
func FuzzConvert(f *testing.F) {
	f.Add([]byte(`<?xml version="1.0" encoding="latin1"?><cluster name="a" config_version="7">
<gulm heartbeat_rate="7.5" allowed_misses="3"><lockserver name="n1"/></gulm><totem token="9000"/><cman deadnode_timeout="21"/>
<fence_daemon post_fail_delay="2" post_join_delay="-1"/><clusternodes><clusternode name="n1" nodeid="1" votes="1"><altname name="m12"/>
<fence><method name="1"><device name="APC 4" port="1"/></method></fence></clusternode></clusternodes>
<fencedevices><fencedevice name="APC 4" agent="fence_apc" ipaddr="pdu" login="apc" passwd="a&quot;b"/></fencedevices><rm/></cluster>`))
	f.Add([]byte(`<cluster><gulm servers="n1, x2"/><clusternodes><clusternode name="x2"/></clusternodes><other a="b"/></cluster>`))
	resolve := func(host string) (string, error) {
		if strings.HasPrefix(host, "x") {
			return "", errors.New("no such host")
		}
		return fmt.Sprint("192.0.2.", 1+len(host)%200), nil
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		files, _, err := Convert(data, resolve)
		if err != nil {
			if !strings.HasPrefix(err.Error(), "not a "+ClusterConf) {
				t.Errorf("%q does not say that the file is wrong", err)
			}
			return
		}
		_, err = Parse(Source{Cluster: files[ClusterFile], Nodes: files[NodesFile], Fence: files[FenceFile], Closed: true})
		if err == nil {
			return
		}
		faults, ok := errors.AsType[*Faults](err)
		if !ok {
			t.Fatalf("%v is no list of faults", err)
		}
		for _, fault := range faults.List {
			if text, ok := files[fault.File]; !ok || fault.Line > bytes.Count(text, []byte("\n"))+1 {
				t.Errorf("%q is not in the files", fault)
			}
		}
	})
}

func checkSecretSearch(t *testing.T, data []byte) {
	if !HasSecrets(fmt.Appendf(nil, "%s\npasswd = \"x\"\n", data)) {
		t.Error("earlier lines hide a password")
	}
	files, commands := SecretSources(data)
	for _, source := range append(files, commands...) {
		if source == "" {
			t.Error("a source of secrets has no name")
		}
	}
	done := 0
	for _, p := range secretsInComments(data) {
		if p.from < done || p.to <= p.from || p.to > len(data) {
			t.Errorf("after byte %d a secret is at %d to %d", done, p.from, p.to)
		}
		done = p.to
	}
}
