//go:build e2e

package server_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// configuration returns the present configuration as a server has it; it waits for the first one.
func (w *world) configuration(server string) (reply *gulmv1.ConfigurationReply) {
	w.t.Helper()
	w.Await(time.Minute, "a configuration", func() bool {
		ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
		defer cancel()
		var err error
		reply, err = w.admin(server).Configuration(ctx, &gulmv1.ConfigurationRequest{})
		return err == nil
	})
	return reply
}

// edited returns a request for the present configuration with a piece of its texts replaced.
func (w *world) edited(old, changed string) *gulmv1.ConfigureRequest {
	w.t.Helper()
	now := w.configuration(w.Master())
	f := now.GetFiles()
	found := false
	for _, text := range []*string{&f.Cluster, &f.Nodes, &f.Fence} {
		found = found || strings.Contains(*text, old)
		*text = strings.Replace(*text, old, changed, 1)
	}
	if !found {
		w.t.Fatalf("the configuration has no %q", old)
	}
	return &gulmv1.ConfigureRequest{Base: now.GetVersion().GetVersion(), Files: f, Operator: "alice"}
}

// apply sends a configuration to the master.
func (w *world) apply(req *gulmv1.ConfigureRequest) (*gulmv1.ConfigureReply, error) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
	defer cancel()
	return w.admin(w.Master()).Configure(ctx, req)
}

// configure applies an edit or fails the test.
func (w *world) configure(old, changed string) *gulmv1.ConfigureReply {
	w.t.Helper()
	reply, err := w.apply(w.edited(old, changed))
	if err != nil {
		w.t.Fatalf("configure: %v", err)
	}
	return reply
}

// nodeSection is the entry of a simulated node in nodes.ccs.
func nodeSection(name, address string) string {
	return "  " + name + " { ip_interfaces { eth0 = \"" + address + "\" } fence { power { switch { port = \"" + name + "\" } } } }\n"
}

// TestConfigure_FirstVersion: the first master writes what its files say, and all servers use it.
func TestConfigure_FirstVersion(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		first := w.configuration(w.Master())
		if v := first.GetVersion(); v.GetVersion() != 1 || v.GetOperator() != "" || len(first.GetHistory()) != 1 {
			t.Errorf("the first version is %v of %d", v, len(first.GetHistory()))
		}
		if !strings.Contains(first.GetFiles().GetNodes(), "n3") {
			t.Errorf("nodes.ccs is %q", first.GetFiles().GetNodes())
		}
		for _, name := range w.servers() {
			w.Await(time.Second, "version 1 on "+name, func() bool { return w.status(name).GetConfiguration() == 1 })
			if differing := w.status(name).GetDifferingFiles(); len(differing) > 0 {
				t.Errorf("the files of %s differ in %q", name, differing)
			}
		}
	})
}

// TestConfigure_NewNodeLogsInAtOnce: it needs no restart of a server.
func TestConfigure_NewNodeLogsInAtOnce(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		holder := w.boot("n1")
		held := holder.take("r", client.EX)
		login := &gulmv1.LoginRequest{Cluster: "sim", Node: "n9", BootId: "b9", LoginId: []byte("0123456789abcdef"), Process: "test"}
		if _, err := w.core(w.Master()).Login(t.Context(), login); err == nil {
			t.Fatal("an unknown node has logged in")
		}

		reply := w.configure("nodes {\n", "nodes {\n"+nodeSection("n9", "127.0.2.9"))
		if c := reply.GetChanges(); reply.GetVersion() != 2 || len(c) != 1 || c[0].GetKey() != "nodes/n9" {
			t.Errorf("the answer is %v", reply)
		}
		if _, err := w.core(w.Master()).Login(t.Context(), login); err != nil {
			t.Errorf("the new node: %v", err)
		}
		if err := held.Valid(); err != nil {
			t.Errorf("a holder: %v", err)
		}
	})
}

// unpacked returns the texts that a command has.
func unpacked(t *testing.T, files []byte) string {
	source, err := ccs.Unpack(files)
	if err != nil {
		t.Error(err)
	}
	return string(source.Cluster) + string(source.Nodes) + string(source.Fence)
}

// TestConfigure_KeyOfNewDisk: a server whose disk was replaced gets the key for the secrets from the
// others, also if it was the first master, which has drawn the key.
func TestConfigure_KeyOfNewDisk(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.configure(`agent = "fence_sim"`, `agent = "fence_sim" passwd = "geheim"`)
		drew := w.Master()
		w.WipeServer(drew)
		w.StartServer(drew)
		w.AwaitMaster(time.Minute)
		w.letIn(drew)
		w.awaitVoters()
		for _, other := range w.others(drew) {
			w.Await(time.Minute, "the configuration", func() bool { return w.status(drew).GetConfiguration() == 2 })
			w.KillServer(other)
			w.AwaitMaster(time.Minute)
			w.boot("n1").take("r", client.EX)
			w.Node("n1").Kill()
			w.awaitState("n1", member.Fenced, time.Minute)
			calls := w.Power.Calls()
			if p := calls[len(calls)-1].Plan.Methods[0].Steps[0].Params; p[len(p)-1].Value != "geheim" {
				t.Errorf("%s fences with %v", w.Master(), p)
			}
			w.StartServer(other)
			w.agree()
		}
	})
}

// TestConfigure_NextStart: a server begins with the version that it has used last, not with the
// files of its machine, so it has the addresses of the others without them.
func TestConfigure_NextStart(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.configure("nodes {\n", "nodes {\n"+nodeSection("n9", "127.0.2.9"))
		w.agree()
		time.Sleep(time.Second)
		for _, s := range w.servers() {
			w.KillServer(s)
		}
		w.StartServer("lk2")
		if v := w.status("lk2").GetConfiguration(); v != 2 {
			t.Errorf("without the others it begins with version %d", v)
		}
		w.StartServer("lk1")
		w.StartServer("lk3")
		w.AwaitMaster(time.Minute)
		if v := w.configuration(w.Master()).GetVersion().GetVersion(); v != 2 {
			t.Errorf("the cluster has version %d", v)
		}
	})
}

// TestConfigure_RepeatedLogin: the answer to a login names the time that the servers have recorded, also
// if the configuration was another one when the login was sent first.
func TestConfigure_RepeatedLogin(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		request := &gulmv1.LoginRequest{Cluster: "sim", Node: "n1", BootId: "b1", LoginId: []byte("0123456789abcdef"), Process: "test"}
		for _, c := range []struct {
			misses string
			want   time.Duration
		}{{"2", 6 * time.Second}, {"4", 10 * time.Second}, {"1", 10 * time.Second}} {
			w.configure("allowed_misses = ", "allowed_misses = "+c.misses+" # ")
			time.Sleep(time.Second) // the term begins again
			reply, err := w.core(w.Master()).Login(t.Context(), request)
			if err != nil {
				t.Fatal(err)
			}
			var recorded int64
			w.view(w.Master(), func(s *state.State) {
				x, _ := s.Members().Session(reply.GetSession())
				recorded = x.Expiry
			})
			if told := reply.GetExpiryMs(); told != c.want.Milliseconds() || recorded != told {
				t.Errorf("with %s misses the session is told %d ms and has %d ms", c.misses, told, recorded)
			}
		}
	})
}

// TestConfigure_TimesOfAProgram: the servers judge a program by the silence of its node daemon, so it is told
// the expiry time of that one, also if the configuration has another one by now.
// The daemon keeps a longer one.
func TestConfigure_TimesOfAProgram(t *testing.T) {
	checkTimesOfAProgram(t, "1.5", 6000)
	checkTimesOfAProgram(t, "7.0", 21000)
}

func checkTimesOfAProgram(t *testing.T, rate string, want int64) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		request := &gulmv1.LoginRequest{Cluster: "sim", Node: "n1", BootId: "b1", LoginId: []byte("0123456789abcdef"), Process: "daemon"}
		daemon, err := w.core(w.Master()).Login(t.Context(), request)
		if err != nil {
			t.Fatal(err)
		}
		w.configure("heartbeat_rate = ", "heartbeat_rate = "+rate+" # ")
		time.Sleep(time.Second) // the term begins again
		program, err := w.core(w.Master()).Login(t.Context(), &gulmv1.LoginRequest{
			Cluster: "sim", Node: "n1", BootId: "b1", LoginId: []byte("0123456789abcdeg"), Process: "test",
			Program: &gulmv1.Program{Daemon: daemon.GetSession(), DaemonLoginId: request.GetLoginId()},
		})
		if err != nil {
			t.Fatal(err)
		}
		var session member.Session
		w.view(w.Master(), func(s *state.State) { session, _ = s.Members().Session(daemon.GetSession()) })
		if told := program.GetExpiryMs(); told != want || told != session.Expiry || program.GetHeartbeatRateMs() > told {
			t.Errorf("the program is told %d ms with heartbeats every %d ms, its daemon %d ms", told, program.GetHeartbeatRateMs(), session.Expiry)
		}
	})
}

// TestConfigure_FirstMasterDies: wherever the first master dies, the passwords of its files can be read
// afterwards by all servers.
func TestConfigure_FirstMasterDies(t *testing.T) {
	for name, step := range map[string]func(stored bool, c state.Command) bool{
		"founding":        func(stored bool, c state.Command) bool { _, ok := c.(state.FoundCluster); return ok && stored },
		"version is sent": func(stored bool, c state.Command) bool { _, ok := c.(state.Configure); return ok && !stored },
		"version":         func(stored bool, c state.Command) bool { _, ok := c.(state.Configure); return ok && stored },
	} {
		for _, after := range []time.Duration{0, 2 * time.Millisecond, 50 * time.Millisecond, 105 * time.Millisecond} {
			t.Run(name+" "+after.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { foundWhileMasterDies(t, step, after) })
			})
		}
	}
}

func foundWhileMasterDies(t *testing.T, step func(bool, state.Command) bool, after time.Duration) {
	w := &world{t: t, logs: newLogRecorder()}
	died := make(chan string)
	var once sync.Once
	w.Cluster = gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{
		Log: slog.New(w.logs),
		OnStore: func(server string, stored bool, c state.Command) {
			if step(stored, c) {
				once.Do(func() {
					go func() {
						time.Sleep(after)
						w.KillServer(server)
						died <- server
					}()
				})
			}
		},
	})
	defer w.Close()
	defer w.closeConns()
	w.Config = simulated(t, `"fence_sim"`, `"fence_sim" passwd = "geheim"`)
	w.StartAll()
	victim := <-died
	w.AwaitMaster(time.Minute)
	w.configuration(w.Master())
	time.Sleep(time.Second)
	w.StartServer(victim)
	w.agree()
	for _, server := range w.servers() {
		w.Await(10*time.Second, "version 1 on "+server, func() bool { return w.status(server).GetConfiguration() == 1 })
		if differing := w.status(server).GetDifferingFiles(); len(differing) > 0 {
			t.Errorf("%s has another password: %q", server, differing)
		}
	}
}

// TestConfigure_LostKey: if no server has the key for the passwords any more, an operator applies a
// configuration that has them, and the cluster draws another key.
func TestConfigure_LostKey(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		with := w.edited(`agent = "fence_sim"`, `agent = "fence_sim" passwd = "geheim"`)
		if _, err := w.apply(with); err != nil {
			t.Fatal(err)
		}
		for _, s := range w.servers() {
			w.KillServer(s)
			w.ChangeDisk(s, func(disk *replica.Memory) {
				if err := replica.NewFiles("", disk).Save(server.KeyFile, nil); err != nil {
					t.Error(err)
				}
			})
		}
		w.StartAll()
		w.AwaitMaster(time.Minute)
		time.Sleep(10 * time.Second)
		if n := len(w.logs.find("new configuration cannot be read yet, will retry: if the key is lost, apply one with the passwords in it")); n == 0 || n > 3 {
			t.Errorf("the servers say %d times that the key is missing", n)
		}
		sealed := w.configuration(w.Master())
		if _, err := w.apply(&gulmv1.ConfigureRequest{Base: 2, Files: sealed.GetFiles(), Operator: "alice"}); !is(err, gulmerr.ErrInvalid) {
			t.Errorf("sealed passwords without their key: %v", err)
		}

		with.Base = 2
		if reply, err := w.apply(with); err != nil || reply.GetVersion() != 3 {
			t.Fatalf("with passwords: %v, %v", reply, err)
		}
		for _, s := range w.servers() {
			w.Await(time.Minute, "version 3 on "+s, func() bool { return w.status(s).GetConfiguration() == 3 })
		}
	})
}
