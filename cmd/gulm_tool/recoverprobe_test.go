package main

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/servertest"
)

const savedClusterID = "0f1e2d3c4b5a69788796a5b4c3d2e1f0"

func sourceIn(t *testing.T, dir string) ccs.Source {
	t.Helper()
	config, err := ccs.LoadWithoutSecrets(dir)
	if err != nil {
		t.Fatal(err)
	}
	return config.Source()
}

func putFile(t *testing.T, path string, data []byte) {
	t.Helper()
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func putSource(t *testing.T, dir, suffix string, s ccs.Source) {
	t.Helper()
	for name, text := range map[string][]byte{ccs.ClusterFile: s.Cluster, ccs.NodesFile: s.Nodes, ccs.FenceFile: s.Fence} {
		putFile(t, filepath.Join(dir, name+suffix), text)
	}
}

// stateWith returns the state of a cluster that has had these versions of the configuration.
func stateWith(t *testing.T, versions ...ccs.Source) *servertest.State {
	t.Helper()
	st := servertest.StateNew()
	for i, s := range versions {
		v := servertest.StateConfiguration{Version: uint64(i + 1), At: 1_700_000_000_000, Files: s.Pack(), Servers: []string{"lk1"}}
		if s.Key != nil {
			v.Key = ccs.KeyID(s.Key)
		}
		st.RestoreConfiguration(v)
	}
	if why := st.Recover(4711, 1, servertest.StateRecovery{Term: 1, Operator: "alice", Disks: servertest.StateDisks{Cluster: savedClusterID, Version: 1}}); why != servertest.ReasonNone {
		t.Fatal(why)
	}
	return st
}

// backupOf returns the path of a backup of a state.
func backupOf(t *testing.T, st *servertest.State) string {
	t.Helper()
	var data bytes.Buffer
	if err := servertest.MachineSave(&data, st); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "farm.state")
	putFile(t, path, data.Bytes())
	return path
}

// emptyDisks makes scripted servers answer as they do with an empty data directory.
func emptyDisks(servers ...*tooltest.Server) {
	for _, s := range servers {
		s.Set(func(x *tooltest.Script) {
			x.Status = &gulmv1.StatusReply{Cluster: "farm7", Server: s.Name, Level: oldestLevel}
		})
	}
}

func spareServers(t *testing.T, n int) *tooltest.Cluster {
	t.Helper()
	c := tooltest.Start(t, n, nil)
	emptyDisks(c.Servers...)
	return c
}

func restoreOn(spare *tooltest.Cluster, file string, more ...string) tooltest.Result {
	return on(spare, append([]string{"recover", "--from-file", file, "--off", "lk1,lk2,lk3"}, more...)...)
}

// wantStopped checks that a recovery has named the address that answers, and has asked no server to begin a cluster.
func wantStopped(t *testing.T, spare *tooltest.Cluster, r tooltest.Result, address string) {
	t.Helper()
	if r.Code != gulmerr.ExitFailed || !strings.Contains(r.Stderr, address) {
		t.Errorf("%s answers, but: %+v", address, r)
	}
	for _, s := range spare.Servers {
		if got := s.Requests(); len(got) > 0 {
			t.Errorf("%s has been asked to recover", s.Name)
		}
	}
}

func wantSuccess(t *testing.T, r tooltest.Result) {
	t.Helper()
	if r.Code != 0 {
		t.Errorf("%+v", r)
	}
}

// TestRecover_BesideLiveCluster: wherever the address of a running server is recorded, the recovery stops until it is off.
func TestRecover_BesideLiveCluster(t *testing.T) {
	unfolded(t)
	type copies struct {
		live, spare ccs.Source
		dir         string
	}
	for name, x := range map[string]struct {
		use    string
		backup func(t *testing.T, c copies) []ccs.Source
	}{
		"former address of the restoring server": {"directory", func(_ *testing.T, c copies) []ccs.Source { return []ccs.Source{c.live} }},
		"renamed": {"directory", func(t *testing.T, c copies) []ccs.Source {
			c.live.Cluster, c.live.Nodes = bytes.ReplaceAll(c.live.Cluster, []byte("lk1"), []byte("lk2")), bytes.ReplaceAll(c.live.Nodes, []byte("lk1"), []byte("lk2"))
			return []ccs.Source{c.live}
		}},
		"second network": {"directory", func(_ *testing.T, c copies) []ccs.Source {
			c.live.Nodes = regexp.MustCompile(`lo = "127.0.0.(\d+)"`).ReplaceAll(c.live.Nodes, []byte(`a = "127.9.0.$1" b = "127.0.0.$1"`))
			return []ccs.Source{c.live}
		}},
		"earlier version": {"backup", func(_ *testing.T, c copies) []ccs.Source { return []ccs.Source{c.live, c.spare} }},
		"only in the directory": {"backup", func(t *testing.T, c copies) []ccs.Source {
			putSource(t, c.dir, "", c.live)
			return []ccs.Source{c.spare}
		}},
		"replaced files": {"backup", func(t *testing.T, c copies) []ccs.Source {
			putSource(t, c.dir, ".before-1", c.live)
			return []ccs.Source{c.spare}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			live, spare := tooltest.Start(t, 1, nil), spareServers(t, 1)
			file := backupOf(t, stateWith(t, x.backup(t, copies{sourceIn(t, live.Dir), sourceIn(t, spare.Dir), spare.Dir})...))
			wantStopped(t, spare, restoreOn(spare, file, "--use", x.use, "--prepare"), live.Servers[0].Address)
			wantStopped(t, spare, restoreOn(spare, file, "--use", x.use), live.Servers[0].Address)
			live.Servers[0].Stop()
			wantSuccess(t, restoreOn(spare, file, "--use", x.use))
		})
	}
}

// TestRecover_OnlyEmptyServersMayAnswer: one standby of three is reachable. Whatever it says, short of being empty, stops a restore.
func TestRecover_OnlyEmptyServersMayAnswer(t *testing.T) {
	unfolded(t)
	for name, script := range map[string]func(*tooltest.Script){
		"no quorum":                  func(s *tooltest.Script) { s.Status.ClusterId = savedClusterID },
		"earlier release":            func(s *tooltest.Script) { s.Status.AppliedIndex = 7 },
		"earlier release, restarted": func(s *tooltest.Script) { s.Status.Term = 4 },
		"follows a master":           func(s *tooltest.Script) { s.Status.Master = "lk2" },
		"revoked operator": func(s *tooltest.Script) {
			s.Refuse = map[string]error{"Status": gulmerr.New(gulmerr.ErrPermission, "the certificate is revoked")}
		},
	} {
		t.Run(name, func(t *testing.T) {
			live, spare := spareServers(t, 3), spareServers(t, 3)
			file := backupOf(t, stateWith(t, sourceIn(t, live.Dir)))
			live.Servers[0].Stop()
			live.Servers[1].Stop()
			wantSuccess(t, restoreOn(spare, file, "--use", "directory", "--prepare"))
			live.Servers[2].Set(script)
			wantStopped(t, spare, restoreOn(spare, file, "--use", "directory"), live.Servers[2].Address)
		})
	}
}

func TestRecover_BesideHungServer(t *testing.T) {
	unfolded(t)
	live, spare := spareServers(t, 1), spareServers(t, 1)
	file := backupOf(t, stateWith(t, sourceIn(t, live.Dir)))
	wantSuccess(t, restoreOn(spare, file, "--use", "directory", "--prepare"))
	live.Servers[0].Set(func(s *tooltest.Script) { s.Hangs = true })
	wantStopped(t, spare, restoreOn(spare, file, "--use", "directory", "--prepare", "--timeout", "200ms"), live.Servers[0].Address)
}

func TestRecover_BesideClusterWithAnotherCA(t *testing.T) {
	unfolded(t)
	ca := testbed.NewCA(t)
	live := tooltest.Start(t, 1, func(name string) credentials.TransportCredentials {
		pair := ca.Issue("gulm://farm7/server/" + name)
		return credentials.NewServerTLSFromCert(&pair)
	})
	spare, file := spareServers(t, 1), backupOf(t, stateWith(t, sourceIn(t, live.Dir)))
	wantStopped(t, spare, restoreOn(spare, file, "--use", "directory"), live.Servers[0].Address)
	live.Servers[0].Stop()
	wantSuccess(t, restoreOn(spare, file, "--use", "directory"))
}

// TestRecover_BesideCopyOfSurvivor: a server with the survivor's name and data is the survivor only if it is the same process.
func TestRecover_BesideCopyOfSurvivor(t *testing.T) {
	unfolded(t)
	live, spare := tooltest.Start(t, 1, nil), tooltest.Start(t, 1, nil)
	putSource(t, spare.Dir, ".before-1", sourceIn(t, live.Dir))
	spare.Servers[0].Set(func(s *tooltest.Script) { s.Status.UptimeMs = time.Minute.Milliseconds() })
	args := []string{"recover", "--from", "lk1", "--off", "lk2,lk3"}
	wantStopped(t, spare, on(spare, args...), live.Servers[0].Address)
	live.Servers[0].Stop()
	wantSuccess(t, on(spare, args...))
}

// TestRecover_PrepareBesideUnchangedCluster: the directory may be brought up to date, but the restore is rejected.
func TestRecover_PrepareBesideUnchangedCluster(t *testing.T) {
	unfolded(t)
	live := tooltest.Start(t, 1, nil)
	live.Servers[0].Set(func(s *tooltest.Script) { s.Status.Level = oldestLevel })
	file := backupOf(t, stateWith(t, sourceIn(t, live.Dir)))
	if r := restoreOn(live, file, "--prepare"); r.Code != 0 || !strings.Contains(r.Stderr, "warning: lk1 at "+live.Servers[0].Address) {
		t.Errorf("%+v", r)
	}
	wantStopped(t, live, restoreOn(live, file), live.Servers[0].Address)
}

// TestRecover_PrepareKeepsFormerAddresses: an address stays known when the files that had it are edited, and the bundles rewritten.
func TestRecover_PrepareKeepsFormerAddresses(t *testing.T) {
	unfolded(t)
	t.Chdir(t.TempDir())
	wantSuccess(t, run(strings.Fields("init farm --device me agent=fence_manual lk1 127.0.0.1 --fence me")...))
	t.Chdir("farm")
	servers := tooltest.Start(t, 3, func(string) credentials.TransportCredentials {
		creds, err := credentials.NewServerTLSFromFile("server-lk1.pem", "server-lk1.key")
		if err != nil {
			t.Fatal(err)
		}
		return creds
	}).Servers
	emptyDisks(servers...)
	saved, former, spare := servers[0], servers[1], servers[2]
	files := sourceIn(t, ".")
	at := func(server *tooltest.Server) ccs.Source {
		_, port, _ := net.SplitHostPort(server.Address)
		s := files
		s.Cluster = bytes.Replace(files.Cluster, []byte("lock_gulm {"), []byte("lock_gulm { core_port = "+port), 1)
		return s
	}
	putSource(t, ".", "", at(former))
	wantSuccess(t, run("cert", "bundle"))
	putSource(t, ".", "", at(spare))
	args := []string{"recover", "--from-file", backupOf(t, stateWith(t, at(saved))), "--use", "directory"}
	wantSuccess(t, run(append(args, "--prepare")...))

	former.Set(func(s *tooltest.Script) { s.Status.ClusterId = savedClusterID })
	wantStopped(t, &tooltest.Cluster{Servers: servers}, run(args...), former.Address)
}
