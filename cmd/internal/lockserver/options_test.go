//go:build e2e

package lockserver

import (
	"crypto/tls"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/dev/localcluster"
)

func TestOptions_OnlyDevelopmentDropsTheSafeguards(t *testing.T) {
	for _, secure := range []bool{true, false} {
		m := newSerialFarm(t, localcluster.Config{TLS: secure}).Machine("lk1")
		cmd, err := parse(m.ServerCommand().Args[1:])
		if err != nil {
			t.Fatal(err)
		}
		c, problems := configure(cmd)
		if c == nil {
			t.Fatal(problems)
		}
		opt := (&daemon{configuration: c, log: slog.New(slog.DiscardHandler)}).options()
		for name, has := range map[string]bool{
			"authorization":              !opt.Insecure,
			"certificates":               opt.Credentials != nil,
			"a membership record":        opt.MembershipDir == m.MembershipDir,
			"a look for the node daemon": opt.Node != nil,
		} {
			if has != secure {
				t.Errorf("with TLS: %v, with %s: %v", secure, name, has)
			}
		}
		if filepath.Dir(opt.RunDir) != m.RunDir {
			t.Errorf("the run directory is %q", opt.RunDir)
		}
	}
}

func TestCheck_NeedsACertificateOrLoopback(t *testing.T) {
	secure, plain := newSerialFarm(t, localcluster.Config{TLS: true}), newSerialFarm(t, localcluster.Config{})
	check := func(f *farm, want int, args ...string) {
		t.Helper()
		var out strings.Builder
		if got := Main(f.Machine("lk1").ServerCommand(append(args, "--check", "--lenient")...).Args[1:], io.Discard, &out); got != want {
			t.Errorf("with TLS: %v, %q: exit status %d, want %d: %s", f.TLS, args, got, want, &out)
		}
	}
	for _, address := range []string{"0.0.0.0:1", ":1", "0.0.0.0:1,127.0.0.1:2"} {
		check(secure, ExitOK, "--core-listen", address)
		check(plain, ExitConfig, "--core-listen", address)
	}
	check(plain, ExitOK)
	check(plain, ExitConfig, "--development=false")
	check(secure, ExitConfig, "--development")
	plain.Machine("lk2").IP = "192.0.2.1"
	plain.Must(plain.WriteConfig())
	check(plain, ExitConfig)
}

// TestCertificates has those who are rejected there, as they would be by a port without TLS.
func TestRaftPort_AcceptsALockServerWithTLS(t *testing.T) {
	f := newFarm(t, localcluster.Config{Servers: []string{"lk1"}, TLS: true})
	conn, err := tls.Dial("tcp", f.Machine(f.StartServers()).Raft, f.ca.Dialer(f.ca.Issue("gulm://farm/server/lk2")))
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
}
