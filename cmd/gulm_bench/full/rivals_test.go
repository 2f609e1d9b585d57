package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lock_gulmd/cmd/internal/dev/bench"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence"
)

// TestMain is a part of a local cluster when it is started as one.
func TestMain(m *testing.M) {
	fence.Supervise()
	if name := filepath.Base(os.Args[0]); name == localcluster.AgentBinary {
		main()
	}
	os.Exit(m.Run())
}

// shared lets compare use servers that outlive it, since starting them takes longer than the test.
type shared struct{ bench.Rival }

func (shared) Close() error { return nil }

// sharedEtcd is shared with all that compare looks for in etcd.
type sharedEtcd struct{ *etcd }

func (sharedEtcd) Close() error { return nil }

func TestRivals(t *testing.T) {
	proctest.Long(t)
	for _, program := range []string{"etcd", "etcdctl", "python3", "java", "redis-server"} {
		proctest.Need(t, program)
	}
	if _, err := os.Stat(zooKeeperJar); err != nil {
		proctest.Missing(t, "%v", err)
	}
	rivals, running := map[string]bench.Rival{}, bench.Extras{Rivals: map[string]bench.StartRival{}}
	for name, start := range extras.Rivals {
		rival, err := start(t.Context(), t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { must(t, rival.Close()) })
		rivals[name] = rival
		running.Rivals[name] = func(context.Context, string) (bench.Rival, error) { return shared{rival}, nil }
	}
	running.Rivals["etcd"] = func(context.Context, string) (bench.Rival, error) { return sharedEtcd{rivals["etcd"].(*etcd)}, nil }
	for name, rival := range rivals {
		t.Run(name+" excludes", func(t *testing.T) { testExcludes(t, rival) })
	}
	t.Run("Redis syncs", func(t *testing.T) { testRedisSyncs(t, rivals["redlock"].(redlock)) })
	t.Run("etcd wants a certificate", func(t *testing.T) { testMutualTLS(t, rivals["etcd"].(*etcd)) })
	t.Run("compare", func(t *testing.T) { testCompare(t, running) })
	t.Run("etcd fails over", func(t *testing.T) { testFailover(t, rivals["etcd"].(bench.Failover)) })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openSession(t *testing.T, service bench.Service) *session {
	t.Helper()
	s, err := service.Open(context.WithoutCancel(t.Context()), 0)
	must(t, err)
	t.Cleanup(func() { must(t, s.Close(context.Background())) })
	return s.(*session)
}

// testExcludes: a second session gets other locks, but the held one only after its release.
func testExcludes(t *testing.T, rival bench.Rival) {
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
	defer cancel()
	holder, waiter := openSession(t, rival), openSession(t, rival)
	unlock, err := holder.lock(ctx, "a")
	must(t, err)
	got := make(chan error, 1)
	go func() { got <- waiter.Pair(ctx, "a", false) }()
	for range 10 {
		must(t, waiter.Pair(ctx, "b", false))
	}
	select {
	case err := <-got:
		t.Fatalf("the second caller did not wait for the holder: %v", err)
	case <-time.After(300 * time.Millisecond):
	}
	must(t, unlock())
	must(t, <-got)
}

func testRedisSyncs(t *testing.T, r redlock) {
	for _, address := range r.addresses() {
		c := redis.NewClient(&redis.Options{Addr: address})
		config, err := c.ConfigGet(t.Context(), "append*").Result()
		must(t, err)
		must(t, c.Close())
		if config["appendonly"] != "yes" || config["appendfsync"] != "always" {
			t.Errorf("%s: %v", address, config)
		}
	}
}

func testMutualTLS(t *testing.T, e *etcd) {
	for config, isAdmitted := range map[*tls.Config]bool{e.tls: true, {RootCAs: e.tls.RootCAs}: false, nil: false} {
		ctx, cancel := context.WithTimeout(t.Context(), 2*probeLimit)
		if _, err := (&etcd{tls: config}).probe(ctx, e.addresses()[0]); (err == nil) != isAdmitted {
			t.Errorf("with TLS: %v; want to be admitted: %v; got %v", config != nil, isAdmitted, err)
		}
		cancel()
	}
}

// testCompare: each kind of unlock is set against the rivals, and Redlock has no figure for a queue.
func testCompare(t *testing.T, running bench.Extras) {
	root, err := filepath.Abs("../../..")
	must(t, err)
	bin := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-C", root, "-o", bin, "./cmd/...").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	t.Setenv("PYTHONPATH", filepath.Join(root, "deploy/examples"))
	var out, errs bytes.Buffer
	args := []string{"compare", "--json", "--rounds", "1", "--time", "1ms", "--failovers", "0", "--dir", t.TempDir()}
	if code := bench.Main(args, nil, &out, &errs, running); code != 0 {
		t.Fatalf("exit status %d: %s", code, &errs)
	}
	var rows []bench.Row
	must(t, json.Unmarshal(out.Bytes(), &rows))
	if idle := rows[0]; !strings.HasSuffix(idle.Measured, "% of a core") || len(idle.Rivals) != len(running.Rivals) {
		t.Errorf("the first row is not the idle cost of all services: %+v", idle)
	}
	var compared, timed []string
	for _, row := range rows[1:] {
		if row.Ratio == nil {
			if row.Rival != "-" || len(row.Rivals) > 0 || strings.Contains(row.Measured+row.Target, " x") {
				t.Errorf("a feature is compared with a rival: %+v", row)
			}
			continue
		}
		if row.Ratio.Median <= 0 || row.Rivals["etcd"] == "" {
			t.Errorf("%+v", row)
		}
		if len(row.Services) == 0 {
			timed = append(timed, strings.Fields(row.Work)[0])
			continue
		}
		var names []string
		for i, f := range row.Services {
			names = append(names, f.Service)
			if f.Pairs == 0 || f.MedianPerSecond <= 0 || (f.Ratio != nil) != (i > 0) {
				t.Errorf("%s: %+v", row.Work, f)
			}
		}
		if strings.HasSuffix(row.Work, "UnlockWait") != strings.HasSuffix(names[0], "UnlockWait") {
			t.Errorf("%s has the figure of %s", row.Work, names[0])
		}
		compared = append(compared, strings.Join(names[1:], " "))
	}
	if got, want := strings.Join(timed, " "), "gulm_run gulm_tool gulm_run hand-off Python, Python, leader change change"; got != want {
		t.Errorf("the rows of times begin with %s, want %s", got, want)
	}
	want := strings.Repeat("etcd ZooKeeper Redlock, ", 6) + "etcd ZooKeeper, etcd ZooKeeper"
	if got := strings.Join(compared, ", "); got != want {
		t.Errorf("compared with %s, want %s", got, want)
	}
}

// testFailover: without a deadline, a call to the stopped master would never return.
func testFailover(t *testing.T, rival bench.Failover) {
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
	defer cancel()
	s := openSession(t, rival.Impatient())
	must(t, s.Pair(ctx, "a", false))
	master, err := rival.Master(ctx)
	must(t, err)
	must(t, rival.Fail(ctx, master, bench.Stop))
	for range 3 { // the client takes the servers in turn
		must(t, s.Pair(ctx, "a", false))
	}
	must(t, rival.Restart(master))
	must(t, rival.WaitReady(ctx))
}
