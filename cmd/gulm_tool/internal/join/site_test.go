package join

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/identity"
)

// double stands in for systemctl and both daemons. It records its calls, and fails the one that the file "fail" names.
// TestSetup in cmd/internal/testbed/e2e has the real ones.
const double = `#!/bin/sh
call="${0##*/} $*" state=${0%/*}
echo "$call" >>"$state/calls"
if [ -e "$state/fail" ]; then
	read -r fail <"$state/fail"
	case $call in "$fail"*) echo "it is broken" >&2; exit 1 ;; esac
fi
case $1 in
is-enabled) [ -e "$ROOT/$2.enabled" ] ;;
is-active) [ -e "$ROOT/$2.active" ] ;;
enable) : >"$ROOT/$2.enabled" ;;
disable) rm "$ROOT/$2.enabled" ;;
esac
`

// site is an operator's directory with the lock server and node lk1 and the node fs2, and one machine.
type site struct {
	t        *testing.T
	dir, bin string
	host     *localHost
	warnings strings.Builder
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// withSite runs a test on a clock of its own, since certificates are ordered by whole seconds.
func withSite(t *testing.T, test func(t *testing.T, s *site)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, bin: t.TempDir()}
		s.newCluster("farm")
		for _, name := range []string{"systemctl", "lock_gulmd", "gulm_noded"} {
			s.write(filepath.Join(s.bin, name), double)
		}
		t.Setenv("PATH", s.bin+":"+os.Getenv("PATH"))
		s.newMachine("lk1")
		test(t, s)
	})
}

func (s *site) write(path, text string) {
	s.t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o700)); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) newCluster(name string) {
	s.dir = proctest.MemoryDir(s.t)
	s.write(s.dir+"/cluster.ccs", `cluster { name = "`+name+`" lock_gulm { servers = ["lk1"] } }`)
	s.write(s.dir+"/fence.ccs", `fence_devices { me { agent = "fence_manual" } }`)
	s.write(s.dir+"/nodes.ccs", `nodes {
		lk1 { ip_interfaces { eth0 = "192.0.2.1" } fence { m { me { } } } }
		fs2 { ip_interfaces { eth0 = "192.0.2.2" } fence { m { me { } } } } }`)
	must(cert.Create(s.dir, name, "admin", []cert.Machine{{Name: "lk1", Server: true, Node: true}, {Name: "fs2", Node: true}}))
}

// serverIDs are those of the account gulm: unlike the test's own if it may give files away.
func serverIDs() (uid, gid int) {
	if os.Geteuid() == 0 {
		return 901, 902
	}
	return os.Getuid(), os.Getgid()
}

func (s *site) newMachine(hostname string, addresses ...netip.Addr) {
	s.host = &localHost{options: options{root: proctest.MemoryDir(s.t)}, hostname: hostname, addresses: addresses, warnings: &s.warnings, step: func() error { return nil }}
	uid, gid := serverIDs()
	s.write(s.host.path("etc/passwd"), fmt.Sprintf("root:x:0:0:::\ngulm:x:%d:%d:::\n", uid, gid))
	s.write(s.host.path("etc/group"), fmt.Sprintf("gulm:x:%d:app\n", gid))
	s.t.Setenv("ROOT", s.host.root)
	s.calls()
}

func (s *site) cert(line string) string {
	s.t.Helper()
	var out bytes.Buffer
	if tool.Main(append(strings.Fields(line), "--dir", s.dir), nil, &out, &out, cert.Command) != 0 {
		s.t.Fatalf("cert %s: %s", line, &out)
	}
	return out.String()
}

func (s *site) bundle(name string) *bundle.Bundle {
	return must(read(nil, filepath.Join(s.dir, name+bundle.Suffix)))
}

func (s *site) join(b *bundle.Bundle) *JSON {
	s.t.Helper()
	result, err := s.host.join(b)
	if err != nil {
		s.t.Fatal(err)
	}
	return result
}

// rejects checks that a bundle gives an error and changes nothing.
func (s *site) rejects(b *bundle.Bundle, want string) {
	s.t.Helper()
	before := s.state()
	if _, err := s.host.join(b); err == nil || !strings.Contains(err.Error(), want) {
		s.t.Errorf("got %v, want %q", err, want)
	}
	s.hasState(before)
}

// calls returns and forgets the calls of the doubles.
func (s *site) calls() string {
	text, _ := os.ReadFile(s.bin + "/calls")
	_ = os.Remove(s.bin + "/calls")
	return strings.ReplaceAll(string(text), s.host.root, "")
}

// actions is calls without the question whether a unit is enabled.
func (s *site) actions() string {
	return strings.NewReplacer("systemctl is-enabled lock_gulmd\n", "", "systemctl is-enabled gulm_noded\n", "").Replace(s.calls())
}

// warned checks and forgets the warnings; for "", that there are none.
func (s *site) warned(want string) {
	s.t.Helper()
	if got := strings.ReplaceAll(s.warnings.String(), s.host.root, ""); !strings.Contains(got, want) || want == "" && got != "" {
		s.t.Errorf("warnings %q, want %q", got, want)
	}
	s.warnings.Reset()
}

func (s *site) remove(paths ...string) {
	s.t.Helper()
	for _, path := range paths {
		if err := os.RemoveAll(path); err != nil {
			s.t.Fatal(err)
		}
	}
}

// state describes every path of the machine.
func (s *site) state() map[string]string {
	state := map[string]string{}
	err := filepath.WalkDir(s.host.root, func(path string, e fs.DirEntry, err error) error {
		name := strings.TrimPrefix(path, s.host.root)
		if state[name] = "directory"; err == nil && !e.IsDir() {
			f := must(load(path))
			state[name] = fmt.Sprintf("%o %d:%d %s%s", f.mode, f.uid, f.gid, f.link, f.data)
		}
		return err
	})
	return must(state, err)
}

func (s *site) hasState(want map[string]string) {
	s.t.Helper()
	got := s.state()
	all := maps.Clone(got)
	maps.Copy(all, want)
	for path := range all {
		if got[path] != want[path] {
			s.t.Errorf("%s is %.40q, want %.40q", path, got[path], want[path])
		}
	}
}

// credentials reads the files of a role as its daemon does.
func (s *site) credentials(role string) (*identity.Credentials, error) {
	return identity.Files{Cert: s.host.file(role + ".pem"), Key: s.host.file(role + ".key"), CA: s.host.file("ca.pem")}.Read()
}

// interrupted runs join as a process that is killed before its change number n. It returns false if there are fewer.
func (s *site) interrupted(b *bundle.Bundle, n int) (killed bool) {
	s.host.step = func() error {
		if n--; n < 0 {
			killed = true
			panic("killed")
		}
		return nil
	}
	defer func() {
		if s.host.step = func() error { return nil }; killed {
			_ = recover()
			s.write(s.host.file(scratch), "half a file")
		}
	}()
	s.join(b)
	return false
}
