package ccs

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	testKey  = bytes.Repeat([]byte{7}, KeySize)
	otherKey = bytes.Repeat([]byte{8}, KeySize)
)

func baseSource(t *testing.T) Source {
	t.Helper()
	return Source{Dir: t.TempDir(), Cluster: []byte(base[ClusterFile]), Nodes: []byte(base[NodesFile]), Fence: []byte(base[FenceFile])}
}

func mustSeal(t *testing.T, src Source) Source {
	t.Helper()
	sealed, err := Seal(src, testKey)
	if err != nil {
		t.Fatal(err)
	}
	sealed.Key = testKey
	return sealed
}

func mustParse(t *testing.T, src Source) *Config {
	t.Helper()
	cfg, err := Parse(src)
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestSeal_hidesSecretsAndKeepsTheRest(t *testing.T) {
	src := baseSource(t)
	src.Fence = []byte("\ufeff# passwd = \"geheim-old\", before that 'geheim'\n" + strings.Replace(base[FenceFile], "}",
		"# login = \"x\" pw='geheim-c' # token=geheim-d\n url = \"https://root:geheim@192.0.2.1\" }", 1))
	sealed := mustSeal(t, src)
	for i, text := range [][]byte{sealed.Cluster, sealed.Nodes, sealed.Fence} {
		if bytes.Contains(text, []byte("geheim-")) || bytes.Contains(text, []byte("root:")) {
			t.Errorf("file %d shows a secret:\n%s", i, text)
		}
	}
	if !bytes.Equal(sealed.Cluster, src.Cluster) {
		t.Error("a file without secrets changed")
	}
	without := func(text []byte) string {
		for _, p := range []string{`"geheim[^"]*"`, `'geheim-c'`, `geheim-d`, `"https:[^"]*"`, `"sealed:[^"]*"`} {
			text = regexp.MustCompile(p).ReplaceAll(text, []byte("X"))
		}
		return string(text)
	}
	if got, want := without(sealed.Fence), strings.TrimPrefix(without(src.Fence), "\ufeff"); got != want {
		t.Errorf("the layout changed:\n%s\nwant:\n%s", got, want)
	}

	plain, err := Parse(src)
	if err != nil {
		t.Fatal(err)
	}
	opened, err := Parse(sealed)
	if err != nil {
		t.Fatal(err)
	}
	if opened.Digest() != plain.Digest() || fmt.Sprint(opened.Settings()) != fmt.Sprint(plain.Settings()) {
		t.Error("sealed secrets differ from the same in clear")
	}
	again := mustSeal(t, sealed)
	if !bytes.Equal(again.Fence, sealed.Fence) || !bytes.Equal(again.Nodes, sealed.Nodes) {
		t.Error("sealed secrets changed when they were sealed again")
	}
}

func TestParse_sealedSecretOpensOnlyInItsPlace(t *testing.T) {
	sealed := mustSeal(t, baseSource(t))
	fence := string(sealed.Fence)
	pdu := regexp.MustCompile(`passwd = ("sealed:[^"]*")`).FindStringSubmatch(fence)[1]
	for _, c := range []struct {
		name, old, new string
		key            []byte
		fault          string
	}{
		{name: "no key", fault: `fence.ccs:2: the value of "passwd" is encrypted, and the key of the cluster is missing; write the secret itself`},
		{name: "short key", key: testKey[1:], fault: `fence.ccs:2: the value of "passwd" is encrypted, and the key for secrets has 31 bytes, not 32`},
		{name: "other key", key: otherKey, fault: `fence.ccs:2: the value of "passwd" was encrypted for another cluster, device or parameter`},
		{name: "renamed device", key: testKey, old: "pdu  {", new: "pdu3 {", fault: `fence.ccs:2: the value of "passwd" was encrypted for another`},
		{name: "other parameter", key: testKey, old: `login = "gulm"`, new: "secret = " + pdu, fault: `fence.ccs:2: the value of "secret" was encrypted for another`},
		{name: "damaged", key: testKey, old: pdu, new: `"sealed:no base64"`, fault: `fence.ccs:2: the value of "passwd" is damaged`},
		{name: "new name of the parameter", key: testKey, old: "passwd =", new: "password ="},
	} {
		t.Run(c.name, func(t *testing.T) {
			src := sealed
			src.Key = c.key
			src.Fence = []byte(strings.Replace(fence, c.old, c.new, 1))
			_, err := Parse(src)
			if c.fault == "" && err == nil {
				return
			}
			if err == nil || !strings.Contains(err.Error(), c.fault) || c.fault == "" {
				t.Errorf("got %v, want %q", err, c.fault)
			}
		})
	}
}

// TestParse_closed reads a configuration where there is neither the key nor a file with a secret.
func TestParse_closed(t *testing.T) {
	src := mustSeal(t, baseSource(t))
	src.Key, src.Closed = nil, true
	src.Fence = []byte(strings.Replace(string(src.Fence), `login = "gulm"`, `community_file = "/nowhere"`, 1))
	if cfg := mustParse(t, src); len(cfg.Devices[0].Params) != 3 || !cfg.Devices[0].Params[1].Hidden || cfg.Devices[0].Params[1].Key != "community" {
		t.Errorf("got %v", cfg.Devices[0].Params)
	}
}

// TestParse_manySecrets would take 6 seconds if each secret were hashed slowly.
func TestParse_manySecrets(t *testing.T) {
	cfg, err := Parse(manySecrets(t, 4000))
	if err != nil {
		t.Fatal(err)
	}
	if len(cfg.agreed.settings) > 0 || cfg.agreed.digest != "" {
		t.Error("secrets were hashed before they were asked for")
	}
}

func BenchmarkParse_manySecrets(b *testing.B) {
	src := manySecrets(b, 4000)
	for b.Loop() {
		if _, err := Parse(src); err != nil {
			b.Fatal(err)
		}
	}
}

// manySecrets returns sealed texts with n nodes, each with a board and a password of its own.
func manySecrets(t testing.TB, n int) Source {
	t.Helper()
	var nodes, fence strings.Builder
	fmt.Fprint(&nodes, "nodes {\n")
	fmt.Fprint(&fence, "fence_devices {\n")
	for i := range n {
		fmt.Fprintf(&nodes, "n%d { ip_interfaces { eth0 = \"10.1.%d.%d\" } fence { ipmi { b%d { } } } }\n", i, i/250, i%250+1, i)
		fmt.Fprintf(&fence, "b%d { agent = \"fence_ipmilan\" ip = \"10.2.%d.%d\" password = \"geheim%d\" }\n", i, i/250, i%250+1, i)
	}
	src, err := Seal(Source{
		Cluster: []byte(`cluster { name = "farm7" lock_gulm { servers = ["n0", "n1", "n2"] } }`),
		Nodes:   []byte(nodes.String() + "}\n"), Fence: []byte(fence.String() + "}\n"),
	}, testKey)
	if err != nil {
		t.Fatal(err)
	}
	src.Key = testKey
	return src
}

func TestLoad_warnsOfASecretThatItLeavesOut(t *testing.T) {
	for want, l := range map[string]*loader{"does not have the key": {keyless: true}, "a key that is lost": {key: otherKey, accepted: true}} {
		sealed := mustSeal(t, baseSource(t))
		l.dir = t.TempDir()
		for name, text := range map[string][]byte{ClusterFile: sealed.Cluster, NodesFile: sealed.Nodes, FenceFile: sealed.Fence} {
			if err := os.WriteFile(filepath.Join(l.dir, name), text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		cfg, err := l.load()
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(cfg.Warnings()); !strings.Contains(got, want) {
			t.Errorf("the warnings lack %q: %s", want, got)
		}
	}
}
