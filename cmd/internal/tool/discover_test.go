package tool

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
)

// machine has a configuration directory and a current one, both empty.
type machine struct {
	t   *testing.T
	ca  *testbed.CA
	etc string
	env *Env
}

func newMachine(t *testing.T) *machine {
	t.Setenv(ccs.EnvDir, "")
	t.Setenv(EnvSocket, "")
	t.Chdir(t.TempDir())
	m := &machine{t: t, ca: testbed.NewCA(t), etc: t.TempDir()}
	m.must(os.Chmod(".", 0o700))
	m.env = &Env{Stderr: io.Discard, machineDir: m.etc}
	return m
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) install(dir, base, who string) {
	testbed.WriteCertificate(m.t, pairIn(dir, base), m.ca.Issue("gulm://farm/"+who), m.ca)
}

func (m *machine) write(dir, name, text string) {
	m.must(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
}

// finds checks the identity or socket that is found, or else the reasons.
func (m *machine) finds(want string) {
	m.t.Helper()
	s := m.env.newSearch(nil)
	err := s.run()
	got := "nothing: " + strings.Join(s.tried, "; ")
	switch {
	case err != nil:
		got = "error: " + err.Error()
	case s.credential != nil:
		got = s.credential.ID.String()
	case s.socket != "":
		got = "socket " + filepath.Base(s.socket)
	}
	if !strings.HasPrefix(got, want) {
		m.t.Errorf("found %q, want %q", got, want)
	}
}

func TestSearch_order(t *testing.T) {
	m := newMachine(t)
	m.finds("nothing")
	run, err := os.MkdirTemp("", "run") //nolint:usetesting // the path of a socket must be short
	m.must(err)
	defer os.RemoveAll(run)
	m.write(m.etc, nodeSettings, "run_dir = '"+run+"'\nkernel_dlm = false\n")
	m.finds("nothing: node daemon: " + run + "/node.sock: no such file")
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", filepath.Join(run, "node.sock"))
	m.must(err)
	defer l.Close()
	m.finds("socket node.sock")

	m.install(m.etc, "node", "node/n1")
	m.finds("node/n1")
	m.install(m.etc, "server", "server/lk1")
	m.finds("server/lk1")
	m.install(".", "server-lk2", "server/lk2")
	m.install(".", "node", "node/n2")
	m.finds("server/lk1")
	m.install(".", "observer-eve", "observer/eve")
	m.finds("observer/eve")
	m.install(".", "admin-ann", "admin/ann")
	m.finds("admin/ann")
	m.install(".", "admin-bob", "admin/bob")
	m.finds("error: current directory: the keys of admin-ann and admin-bob")
	m.install(".", "admin-"+proc.UserName(os.Geteuid()), "admin/self")
	m.finds("admin/self")
	m.install(".", "admin-admin", "admin/admin")
	m.finds("admin/admin")

	t.Setenv(EnvSocket, l.Addr().String())
	m.finds("socket node.sock")
	t.Setenv(EnvSocket, "gone.sock")
	m.finds("nothing: node daemon: gone.sock")
	t.Setenv(ccs.EnvDir, t.TempDir())
	m.finds("nothing")
	m.env.Config = m.etc
	m.finds("server/lk1")
}

func TestSearch_settingsOfTheDaemons(t *testing.T) {
	m := newMachine(t)
	m.install(m.etc, "node", "node/n1")
	m.install(m.etc, "other", "server/lk1")
	m.write(m.etc, serverSettings, "tls_cert = '"+m.etc+"/other.pem'\ntls_key = '"+m.etc+"/other.key'\n")
	m.finds("server/lk1")
	m.write(m.etc, "other.key", "damaged")
	m.finds("node/n1")

	m.install(".", "relative", "server/lk2")
	m.write(m.etc, serverSettings, "tls_cert = 'relative.pem'\ntls_key = 'relative.key'\n")
	m.finds("node/n1")
	m.write(m.etc, nodeSettings, "development = true\nrun_dir = '"+m.etc+"'\n")
	m.finds("nothing")
}

func TestSearch_ignoresWhatOthersCouldWrite(t *testing.T) {
	for _, path := range []string{".", "admin-ann.pem", "admin-ann.key", caFile, ccs.ClusterFile, ccs.NodesFile, nodeSettings} {
		for name, spoil := range map[string]func(*machine){
			"mode": func(m *machine) { m.must(os.Chmod(path, 0o702)) },
			"owner": func(m *machine) {
				if os.Geteuid() != 0 {
					proctest.Missing(m.t, "root")
				}
				m.must(os.Chown(path, 4711, 4711))
			},
		} {
			t.Run(name+" of "+path, func(t *testing.T) {
				if name == "owner" {
					proctest.Long(t) // the default tier runs without root
				}
				m := newMachine(t)
				m.install(m.etc, "server", "server/lk1")
				m.install(".", "admin-ann", "admin/ann")
				for _, file := range []string{ccs.ClusterFile, ccs.NodesFile, nodeSettings} {
					m.write(".", file, "")
				}
				m.finds("admin/ann")
				spoil(m)
				m.finds("server/lk1")
				if len(m.env.warned) != 1 {
					t.Errorf("warnings: %q", m.env.warned)
				}
			})
		}
	}
}

// TestSearch_brokenOperatorDirectory must not send the command to the cluster of the machine.
func TestSearch_brokenOperatorDirectory(t *testing.T) {
	m := newMachine(t)
	m.install(m.etc, "server", "server/lk1")
	m.install(".", "admin-ann", "admin/ann")
	m.must(os.Chmod("admin-ann.key", 0o644))
	m.finds("error: current directory: tls_key: admin-ann.key has mode 0644")
}

// TestSearch_ignoredOperatorDirectory must not send a change to the cluster of the machine.
func TestSearch_ignoredOperatorDirectory(t *testing.T) {
	m := newMachine(t)
	m.install(m.etc, "admin-bob", "admin/bob")
	m.must(os.Chmod(".", 0o777))
	m.finds("admin/bob")
	m.install(".", "admin-ann", "admin/ann")
	m.finds("nothing: current directory: ignored, because it is writable by other users; certificate: " + m.etc + "/admin-bob.pem: not used")
	m.install(m.etc, "server", "admin/bob")
	m.finds("nothing")
	m.install(m.etc, "server", "server/lk1")
	m.finds("server/lk1")
	m.env.Config = m.etc
	m.finds("admin/bob")
}

func TestCluster_isConfiguredOnLoopback(t *testing.T) {
	local, remote := Server{"lk1", "127.0.0.1:40040"}, Server{"lk2", "192.0.2.1:40040"}
	for name, tc := range map[string]struct {
		configured []Server
		asked      Server
		want       bool
	}{
		"loopback only":    {[]Server{local}, local, true},
		"one is remote":    {[]Server{local, remote}, local, false},
		"another port":     {[]Server{local}, Server{Address: "127.0.0.1:1"}, false},
		"no configuration": {nil, local, false},
	} {
		if c := (&Cluster{listed: tc.configured, Servers: []Server{tc.asked}}); c.isConfiguredOnLoopback() != tc.want {
			t.Errorf("%s: want %t", name, tc.want)
		}
	}
}

// TestSearch_insideTheMachinesDirectory: its fence.ccs is writable by another user, the lock server's.
func TestSearch_insideTheMachinesDirectory(t *testing.T) {
	m := newMachine(t)
	m.install(m.etc, "admin-bob", "admin/bob")
	m.write(m.etc, ccs.FenceFile, "")
	t.Chdir(m.etc)
	m.must(os.Chmod(ccs.FenceFile, 0o602)) // only root could give it away
	m.finds("admin/bob")
}
