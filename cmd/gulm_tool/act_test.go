//go:build e2e

package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"

	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

func TestExpire_PromisesOnlyAFenceThatWillCome(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	for want, n := range map[string]*gulmv1.Node{
		"will be fenced": {}, "waits for its lease": {NoAgents: true}, "has no fence method": {NoFenceMethod: true}, "is not fenced": {NeededForQuorum: true},
		"is fenced once the other lock servers": {Server: true},
	} {
		n.Name, n.State = "fs01", gulmv1.NodeState_NODE_STATE_LOGGED_IN
		c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Nodes = []*gulmv1.Node{n} })
		if r := on(c, "expire", "fs01", "--reason", "hangs", "--yes"); !strings.Contains(r.Stdout, "is expired and "+want) {
			t.Errorf("%+v, want %q", r, want)
		}
	}
}

func TestDropValues(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "drop-values/done.txt", 0, on(c, "drop-values", "orders"))
	for code, refusal := range map[int]error{4: gulmerr.ErrNoLockspace, 5: gulmerr.ErrInUse} {
		c.Servers[0].Set(func(s *tooltest.Script) { s.Refuse = map[string]error{"DropValues": refusal} })
		if r := on(c, "drop-values", "orders"); r.Code != code || !strings.Contains(r.Stderr, "gulm_tool lockspaces") {
			t.Errorf("%v: %+v", refusal, r)
		}
	}
}

func TestEndHold(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "end-hold/done.txt", 0, on(c, "end-hold", "report"))
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Refuse = map[string]error{"EndHold": gulmerr.New(gulmerr.ErrInUse, "report on node fs01 is running")}
	})
	golden(t, c, "end-hold/running.txt", 5, on(c, "end-hold", "report"))
}

func TestExpire(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "expire/done.txt", 0, on(c, "expire", "--yes", "fs01", "--reason", "hangs"))
	golden(t, c, "expire/done.json", 0, on(c, "forceexpire", "--yes", "fs01", "--reason", "hangs", "--json"))
	want := fmt.Sprintf("ForceExpire node:\"fs01\" reason:\"hangs\" operator:%q", tool.Operator())
	if got := c.Servers[0].Requests(); !slices.Equal(got, []string{want, want}) {
		t.Errorf("requests %q", got)
	}
	for name, err := range map[string]error{
		"unknown": gulmerr.New(gulmerr.ErrUnknownNode, "node fs09 has never logged in"),
		"state":   gulmerr.New(gulmerr.ErrWrongState, "node fs09, which is fenced: node is in the wrong state for this"),
		"unsure":  gulmerr.New(gulmerr.ErrUnavailable, "leadership changed; unknown whether the command was applied"),
	} {
		c.Servers[0].Set(func(s *tooltest.Script) { s.Refuse = map[string]error{"ForceExpire": err} })
		golden(t, c, "expire/"+name+".txt", gulmerr.ExitCode(err), on(c, "expire", "--yes", "fs09", "--reason", "hangs"))
	}
}

// TestExpire_ReasonNotUTF8: a reason that was typed on a Latin-1 terminal is recorded as far as it
// can be read.
func TestExpire_ReasonNotUTF8(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	if r := on(c, "expire", "--yes", "fs01", "--reason", "h\xe4ngt"); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	if r := on(c, "fence", "pause", "--reason", "h\xe4ngt"); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	if r := on(c, "locks", "--lockspace", "h\xe4ngt", "--node", "\xff", "--prefix", "\xff"); r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	if got := strings.Join(c.Servers[0].Requests(), "\n"); strings.Count(got, "h\uFFFDngt") != 3 {
		t.Errorf("requests %s", got)
	}
}

// TestRefusals: each refusal of the servers has its exit code and a remedy.
func TestRefusals(t *testing.T) {
	t.Parallel()
	c := tooltest.Start(t, 1, nil)
	for _, row := range gulmerr.Table() {
		refusal := gulmerr.New(row.Err, "refused because of %s", row.Reason)
		c.Servers[0].Set(func(s *tooltest.Script) {
			s.Refuse = map[string]error{"ForceExpire": refusal, "AcknowledgeFence": refusal, "Locks": refusal, "Shutdown": refusal}
		})
		c.Expire("fs01")
		for _, args := range [][]string{{"expire", "--yes", "fs01", "--reason", "x"}, {"ack", "fs01", "--yes"}, {"locks"}, {"shutdown", "lk1"}} {
			passing := row.Exit == gulmerr.ExitNoQuorum
			if passing { // waited for until the time limit
				args = append(args, "--timeout", "150ms")
			}
			r := on(c, args...)
			if r.Code != row.Exit || strings.Contains(r.Stderr, "--help ") || !passing && !strings.Contains(r.Stderr, row.Reason) {
				t.Errorf("%s: %q ends with %d, want %d: %s", row.Reason, args, r.Code, row.Exit, r.Stderr)
			}
		}
	}
	if got := c.Servers[0].Requests(); len(got) > 0 {
		t.Errorf("refused requests were recorded: %q", got)
	}
}

func TestShutdown(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "shutdown/done.json", 0, on(c, "shutdown", "lk3", "--json"))
	if r := on(c, "shutdown", "lk3", "--force"); r.Code != 0 || r.Stdout != "lk3 has logged out and is stopping\n" {
		t.Errorf("%+v", r)
	}
	if got := c.Servers[2].Requests(); !slices.Equal(got, []string{"Shutdown", "Shutdown force:true"}) {
		t.Errorf("requests %q", got)
	}
	c.Servers[1].Set(func(s *tooltest.Script) {
		s.Refuse = map[string]error{"Shutdown": gulmerr.New(gulmerr.ErrLastQuorum, "without lk2 the lock servers have no quorum and nodes are logged in")}
	})
	golden(t, c, "shutdown/last_quorum.txt", gulmerr.ExitRefused, on(c, "shutdown", "lk2"))
	c.Servers[1].Set(func(s *tooltest.Script) {
		err := gulmerr.New(gulmerr.ErrLastQuorum, "without lk2 the lock servers have no quorum until lk3 has caught up")
		err.Meta = map[string]string{gulmerr.MetaCatchingUp: "lk3"}
		s.Refuse = map[string]error{"Shutdown": err}
	})
	golden(t, c, "shutdown/catching_up.txt", gulmerr.ExitRefused, on(c, "shutdown", "lk2"))

	// Another server than the one that was named is never shut down.
	unfolded(t)
	c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Server = "lk2" })
	if r := on(c, "shutdown", "lk1"); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "nothing was shut down") {
		t.Errorf("%+v", r)
	}
	c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Server, s.Status.Cluster = "lk1", "other" })
	if r := on(c, "shutdown", "lk1"); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, `cluster "other"`) {
		t.Errorf("%+v", r)
	}
	c.Servers[0].Stop()
	if r := on(c, "shutdown", "lk1"); r.Code != gulmerr.ExitNoQuorum || !strings.Contains(r.Stderr, "connection refused") {
		t.Errorf("%+v", r)
	}
	for i, s := range c.Servers[:2] {
		if got := s.Requests(); len(got) > 0 {
			t.Errorf("server %d: %q", i, got)
		}
	}
}

// TestFollowsTheMaster: a command that reaches another server is redirected to the master.
func TestFollowsTheMaster(t *testing.T) {
	t.Parallel()
	expire := []string{"expire", "--yes", "fs01", "--reason", "x"}
	arrived := func(t *testing.T, s *tooltest.Server, r tooltest.Result) {
		t.Helper()
		if got := s.Requests(); r.Code != 0 || len(got) != 1 {
			t.Errorf("%s got %q: %+v", s.Name, got, r)
		}
	}
	t.Run("named by a standby", func(t *testing.T) {
		c := tooltest.Start(t, 3, nil)
		arrived(t, c.Servers[0], run(append(expire, "--server", c.Servers[2].Address)...))
	})
	t.Run("some servers are down", func(t *testing.T) {
		c := tooltest.Start(t, 3, nil)
		c.Servers[1].Stop()
		arrived(t, c.Servers[0], on(c, expire...))
	})
	t.Run("redirected", func(t *testing.T) {
		c := tooltest.Start(t, 3, nil)
		// lk1 lost its office between the two calls.
		c.Servers[0].Set(func(s *tooltest.Script) {
			s.Refuse = map[string]error{"ForceExpire": gulmerr.NotMaster("lk2", c.Servers[1].Address)}
		})
		c.Servers[1].Set(func(s *tooltest.Script) { s.Status.Role = gulmv1.ServerRole_SERVER_ROLE_MASTER })
		arrived(t, c.Servers[1], on(c, expire...))
	})
	t.Run("two claim it", func(t *testing.T) {
		c := tooltest.Start(t, 3, nil)
		for _, s := range c.Servers[1:] {
			s.Set(func(s *tooltest.Script) { s.Status.Term, s.Status.Master = 5, "lk2" })
		}
		c.Servers[1].Set(func(s *tooltest.Script) { s.Status.Role = gulmv1.ServerRole_SERVER_ROLE_MASTER })
		arrived(t, c.Servers[1], on(c, expire...))
	})
	t.Run("after an election", func(t *testing.T) {
		c := tooltest.Start(t, 3, nil)
		noMaster(c)
		asked := 0
		c.Servers[1].Set(func(s *tooltest.Script) {
			s.Before = func(_ string, s *tooltest.Script) {
				if asked++; asked == 3 {
					s.Status.Role, s.Status.Master = gulmv1.ServerRole_SERVER_ROLE_MASTER, "lk2"
				}
			}
		})
		arrived(t, c.Servers[1], on(c, expire...))
	})
	t.Run("two that point at each other", func(t *testing.T) {
		c := tooltest.Start(t, 2, nil)
		for i, s := range c.Servers {
			other := c.Servers[1-i]
			s.Set(func(s *tooltest.Script) {
				s.Refuse = map[string]error{"ForceExpire": gulmerr.NotMaster(other.Name, other.Address)}
			})
		}
		r := run(append(expire, "--server", c.Servers[0].Address, "--timeout", "300ms")...)
		if r.Code != gulmerr.ExitNoQuorum {
			t.Errorf("%+v", r)
		}
	})
	t.Run("none in time", func(t *testing.T) {
		c := tooltest.Start(t, 3, nil)
		noMaster(c)
		r := on(c, append(expire, "--timeout", runsOut)...)
		if r.Code != gulmerr.ExitNoQuorum || !strings.Contains(flat(r.Stderr), "found no master within "+runsOut+": lk1 is pending; lk2 is pending; lk3 is pending") {
			t.Errorf("%+v", r)
		}
	})
}

// TestTimeLimit: each command ends when servers accept connections and never answer.
func TestTimeLimit(t *testing.T) {
	t.Parallel()
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) { s.Hangs = true })
	for _, args := range [][]string{
		{"status", "--json"}, // the text has the error on standard output
		{"status", "--json"},
		{"nodelist"},
		{"nodeinfo", "fs01"},
		{"locks"},
		{"shutdown", "lk1"},
		{"expire", "--yes", "fs01", "--reason", "x"},
		{"ack", "fs01", "--yes"},
	} {
		r := on(c, append(args, "--timeout", "200ms")...)
		if r.Code != gulmerr.ExitNoQuorum || !strings.Contains(flat(r.Stderr), "no answer within") || !strings.Contains(flat(r.Stderr), "what to do: ") {
			t.Errorf("%q: %+v", args, r)
		}
	}
}

// TestTimeLimit_UnknownOutcome: a request that the master received and never answered may
// have been applied, so it is not repeated.
func TestTimeLimit_UnknownOutcome(t *testing.T) {
	t.Parallel()
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Before = func(method string, s *tooltest.Script) { s.Hangs = method == "ForceExpire" }
	})
	r := on(c, "expire", "--yes", "fs01", "--reason", "x", "--timeout", runsOut)
	if r.Code != gulmerr.ExitNoQuorum || !strings.Contains(flat(r.Stderr), "it is unknown whether it took effect: see gulm_tool nodeinfo fs01") {
		t.Errorf("%+v", r)
	}
}

// TestStatus_HangingServer: the other servers are shown if one hangs.
func TestStatus_HangingServer(t *testing.T) {
	t.Parallel()
	c := tooltest.Start(t, 3, nil)
	c.Servers[1].Set(func(s *tooltest.Script) { s.Hangs = true })
	r := on(c, "status", "--timeout", runsOut)
	if r.Code != 0 || !strings.Contains(r.Stdout, "unreachable: no answer within") || strings.Count(r.Stdout, "standby") != 1 {
		t.Errorf("%+v", r)
	}
}

func TestAck(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	c.Expire("fs01")
	t.Setenv("SUDO_USER", "")
	t.Setenv("USER", "alice")
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	if r := tooltest.Run(Main, "fs01\n", "--config", c.Dir, "ack", "fs01"); r.Code != 0 || !strings.Contains(r.Stdout, "fence acknowledged by alice@"+host) {
		t.Errorf("%+v", r)
	}
	if r := on(c, "ack", "fs01", "--yes", "--json"); r.Code != 0 || !strings.HasPrefix(r.Stdout, "{\n  \"node\": \"fs01\"") {
		t.Errorf("%+v", r)
	}
	want := `AcknowledgeFence node:"fs01" operator:"alice@` + host + `" incarnation:3`
	if got := c.Servers[0].Requests(); !slices.Equal(got, []string{want, want}) {
		t.Errorf("requests %q, want twice %q", got, want)
	}
}

// certFlags returns the flags that give gulm_tool a new certificate.
func certFlags(t *testing.T, ca *testbed.CA, uri string, malform ...func(*x509.Certificate)) []string {
	files := testbed.TempFiles(t)
	testbed.WriteCertificate(t, files, ca.Issue(uri, malform...), ca)
	return []string{"--tls-cert", files.Cert, "--tls-key", files.Key, "--tls-ca", files.CA}
}

// serverCredentials returns those of a server that requires a certificate of the CA. Its own is valid for
// servers even if it names another role, so that only the name can be wrong.
func serverCredentials(ca *testbed.CA, uri string) credentials.TransportCredentials {
	pair := ca.Issue(uri, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })
	return credentials.NewTLS(&tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: ca.Pool(),
	})
}

func TestTLS(t *testing.T) {
	unfolded(t)
	a := testbed.NewCA(t)
	c := tooltest.Start(t, 3, func(name string) credentials.TransportCredentials {
		return serverCredentials(a, "gulm://farm7/server/"+name)
	})
	admin := certFlags(t, a, "gulm://farm7/admin/alice")
	if r := on(c, append(admin, "status")...); r.Code != 0 || strings.Count(r.Stdout, "standby") != 2 {
		t.Errorf("with the configuration: %+v", r)
	}
	if r := run(append(admin, "locks", "--server", c.Servers[2].Address)...); r.Code != 0 {
		t.Errorf("with one server: %+v", r)
	}
	t.Setenv("GULM_TLS_CERT", admin[1])
	t.Setenv("GULM_TLS_KEY", admin[3])
	t.Setenv("GULM_TLS_CA", admin[5])
	if r := on(c, "status"); r.Code != 0 || strings.Contains(on(c, "status", "-h").Stdout, admin[1]) {
		t.Errorf("from the environment: %+v", r)
	}
}

func TestTLS_refused(t *testing.T) {
	unfolded(t)
	a, stranger := testbed.NewCA(t), testbed.NewCA(t)
	uris := map[string]string{"lk1": "gulm://farm7/node/lk1", "lk2": "gulm://other/server/lk2", "lk3": "gulm://farm7/server/lk4"}
	c := tooltest.Start(t, 3, func(name string) credentials.TransportCredentials { return serverCredentials(a, uris[name]) })
	r := on(c, append(certFlags(t, a, "gulm://farm7/admin/alice"), "status")...)
	for _, want := range []string{"node/lk1, not for a lock server", `for cluster "other", this is "farm7"`, `that of lock server "lk4", not of "lk3"`} {
		if r.Code != gulmerr.ExitNoQuorum || !strings.Contains(r.Stdout, want) {
			t.Errorf("want %q: %+v", want, r)
		}
	}
	r = on(c, append(certFlags(t, stranger, "gulm://farm7/admin/eve"), "status")...)
	if r.Code != gulmerr.ExitNoQuorum || strings.Count(r.Stdout, "unknown authority") != 3 {
		t.Errorf("another CA: %+v", r)
	}
	if r := on(c, "status"); r.Code != gulmerr.ExitNoQuorum || !strings.Contains(r.Stdout, "if it requires certificates, give --tls-cert") {
		t.Errorf("plain text to TLS: %+v", r)
	}
	for name, flags := range map[string][]string{
		`is for cluster "other"`:     certFlags(t, a, "gulm://other/admin/alice"),
		"must have exactly one gulm": certFlags(t, a, "gulm://farm7/admin/alice", func(c *x509.Certificate) { c.URIs[0].Scheme = "https" }),
		"no such file":               {"--tls-cert", "missing.pem", "--tls-key", "missing.key", "--tls-ca", certFlags(t, a, "gulm://farm7/admin/alice")[5]},
	} {
		r := on(c, append(flags, "status")...)
		if r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, name) || strings.Contains(r.Stderr, "--help ") {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

// TestOutputFails: a broken pipe is an error.
func TestOutputFails(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	var stderr strings.Builder
	for _, verb := range []string{"status", "nodelist", "locks", "version"} {
		if code := Main([]string{"--config", c.Dir, verb}, strings.NewReader(""), brokenPipe{}, &stderr); code != gulmerr.ExitFailed {
			t.Errorf("%s: exit code %d", verb, code)
		}
	}
}

type brokenPipe struct{}

func (brokenPipe) Write([]byte) (int, error) { return 0, errors.New("broken pipe") }

func TestExpire_sparesALoginDuringTheQuestion(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Before = func(_ string, s *tooltest.Script) {
			for _, n := range s.Status.GetNodes() {
				n.Incarnation++
			}
		}
	})
	r := tooltest.Run(Main, "fs01\n", "--config", c.Dir, "expire", "fs01", "--reason", "hangs")
	if got := c.Servers[0].Requests(); r.Code == 0 || !strings.Contains(flat(r.Stderr), "logged in again") || len(got) > 0 {
		t.Errorf("%+v, requests %q", r, got)
	}
}

func TestOutput_thatIsLostIsAFailure(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	var said strings.Builder
	if code := Main([]string{"help"}, nil, full, &said); code == 0 || !strings.Contains(said.String(), "no space left") {
		t.Errorf("exit status %d: %s", code, &said)
	}
}

func TestShutdown_forcedWithoutAMasterIsNoLogout(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	c.Servers[2].Set(func(s *tooltest.Script) { s.LogoutError = "no route to the master" })
	r := on(c, "shutdown", "lk3", "--force")
	said := flat(r.Stderr)
	if r.Code != gulmerr.ExitNoQuorum || r.Stdout != "lk3 is stopping\n" || !strings.Contains(said, "may be fenced") || !strings.Contains(said, "no route") {
		t.Errorf("%+v", r)
	}
}

func TestConfiguration_changeAfterAnElectionSucceeds(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	noMaster(c)
	elect := time.AfterFunc(3*time.Second, func() { // a command that only reads has turned to a standby by then
		c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Role, s.Status.Master = gulmv1.ServerRole_SERVER_ROLE_MASTER, "lk1" })
	})
	defer elect.Stop()
	if r := on(c, "node", "remove", "fs01", "--yes", "--timeout", "1m"); r.Code != 0 {
		t.Errorf("%+v", r)
	}
}

// TestExpire_asks: a node that is logged in is expired after its name was typed, or with --yes.
func TestExpire_asks(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	args := func(node string) []string { return []string{"--config", c.Dir, "expire", node, "--reason", "hangs"} }
	for _, x := range []struct {
		node, answer, says string
		code               int
	}{
		{"fs01", "", "fs01 is logged in and holds", gulmerr.ExitCode(gulmerr.ErrCanceled)},
		{"fs01", "fs02\n", "fs01 is logged in and holds", gulmerr.ExitCode(gulmerr.ErrCanceled)},
		{"fs01", "fs01\n", "fs01 is expired", 0},
	} {
		r := tooltest.Run(Main, x.answer, args(x.node)...)
		if r.Code != x.code || !strings.Contains(r.Stdout, x.says) {
			t.Errorf("%s, answer %q: %+v", x.node, x.answer, r)
		}
	}
	if got := c.Servers[0].Requests(); len(got) != 1 {
		t.Errorf("requests %q", got)
	}
}

func TestJobs_AndDrains(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	golden(t, c, "jobs/failed.txt", 0, on(c, "jobs"))
	golden(t, c, "node/drained.txt", 0, on(c, "node", "drain", "fs01"))
	golden(t, c, "node/resumed.txt", 0, on(c, "node", "resume", "fs01"))
}
