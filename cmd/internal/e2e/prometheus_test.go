//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
)

// TestMain lets tests start nodes from this test binary.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "3"); err != nil { // most of the time nothing happens
		panic(err)
	}
	testscript.Main(m, map[string]func(){
		"node": func() { fmt.Fprintln(os.Stderr, runNode(os.Args[1], os.Args[2], os.Args[3], os.Args[4:])) },
	})
}

// runNode is a machine: it logs in, mounts the file system, takes locks and works with the last one, until it is
// killed. The replay of a journal never ends. dir may have a certificate.
func runNode(dir, name, servers string, locks []string) error {
	ctx := context.Background()
	cfg := client.Config{
		Cluster: "farm", Node: name, Servers: strings.Split(servers, ","), BootID: "boot of " + name, Machine: name, Container: new(bool),
	}
	if cert := filepath.Join(dir, "node.pem"); fileExists(cert) {
		var err error
		if cfg.TLS, err = client.TLSFiles(cert, filepath.Join(dir, "node.key"), filepath.Join(dir, "ca.pem")); err != nil {
			return err
		}
	}
	node, err := client.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	space, err := node.Join(ctx, "data", client.JoinOptions{})
	if err != nil {
		return err
	}
	mount, err := space.Mount(ctx, client.MountOptions{Journals: 8, OnRecover: func(ctx context.Context, _ client.Recovery) error {
		<-ctx.Done()
		return context.Cause(ctx)
	}})
	if err == nil && mount.First() {
		err = mount.OthersMayMount(ctx)
	}
	var last *client.Lock
	for _, lock := range locks {
		if err == nil {
			last, err = space.Lock(ctx, lock, client.EX)
		}
	}
	for ; err == nil; time.Sleep(100 * time.Millisecond) {
		if err = last.Convert(ctx, client.PR); err == nil {
			err = last.Convert(ctx, client.EX)
		}
	}
	return err
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// farm is a cluster of lock servers and nodes on loopback addresses.
type farm struct {
	t       testing.TB
	program string // lock_gulmd
	cluster string // its label in Prometheus
	dir     string
	names   []string
	core    []string // addresses of all lock servers
	http    map[string]string
	args    []string // of all lock servers
	procs   map[string]*proctest.Command
}

// agent is a fence agent. It fails for nodes that have a file broken.NODE.
const agent = `#!/bin/sh
call=$(cat | tr '\n' ' ')
case $call in
*action=metadata*)
	echo '<?xml version="1.0" ?><resource-agent name="fence_test" shortdesc="test"><parameters>'
	for p in action port; do
		echo "<parameter name=\"$p\"><getopt mixed=\"--$p\"/><content type=\"string\"/><shortdesc lang=\"en\">$p</shortdesc></parameter>"
	done
	echo '</parameters><actions><action name="off"/><action name="on"/><action name="status"/><action name="metadata"/></actions></resource-agent>'
	exit ;;
esac
for word in $call; do
	case $word in port=*) port=${word#port=} ;; esac
done
[ ! -e DIR/broken.$port ] || exit 1
case $call in
*action=off*) touch DIR/off.$port ;;
*action=on*) rm -f DIR/off.$port ;;
*action=status*) [ ! -e DIR/off.$port ] || exit 2 ;;
esac
`

// newFarm writes the configuration of a cluster. net is the second number of its addresses.
func newFarm(t testing.TB, program, cluster string, net, servers, nodes int, settings string) *farm {
	t.Helper()
	f := &farm{t: t, program: program, cluster: cluster, dir: t.TempDir(), http: map[string]string{}, procs: map[string]*proctest.Command{}}
	var list strings.Builder
	for i := range servers + nodes {
		name, ip := fmt.Sprintf("lk%d", i+1), fmt.Sprintf("127.%d.%d.%d", net, i/250, i%250+1)
		if i >= servers {
			name = fmt.Sprintf("fs%02d", i-servers)
		}
		fmt.Fprintf(&list, "  %s { ip_interfaces { lo = %q } fence { power { pdu { port = %q } } }", name, ip, name)
		if i < servers {
			ports := proctest.FreePorts(t, ip, 3)
			f.names = append(f.names, name)
			f.core = append(f.core, fmt.Sprintf("%s:%d", ip, ports[0]))
			f.http[name] = fmt.Sprintf("%s:%d", ip, ports[2])
			fmt.Fprintf(&list, " core_port = %d raft_port = %d", ports[0], ports[1])
		}
		list.WriteString(" }\n")
	}
	f.write("cluster.ccs", fmt.Sprintf("cluster { name = \"farm\" lock_gulm { servers = [\"%s\"] %s } }\n", strings.Join(f.names, `", "`), settings))
	f.write("nodes.ccs", "nodes {\n"+list.String()+"}\n")
	f.write("fence.ccs", "fence_devices { pdu { agent = \"fence_test\" action = \"off\" } }\n")
	f.write("fence_test", strings.ReplaceAll(agent, "DIR", f.dir))
	f.args = []string{"--config", f.dir, "--agent-path", f.dir + ":/usr/bin:/bin"}
	return f
}

func (f *farm) write(name, text string) {
	f.t.Helper()
	if err := os.WriteFile(filepath.Join(f.dir, name), []byte(text), 0o700); err != nil {
		f.t.Fatal(err)
	}
}

// buildServer returns the program lock_gulmd.
func buildServer(t testing.TB) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "lock_gulmd")
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", program, "lock_gulmd/cmd/lock_gulmd").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return program
}

// server returns the command of a lock server.
func (f *farm) server(name string) *exec.Cmd {
	return exec.Command(f.program, append([]string{
		"--name", name, "--data-dir", filepath.Join(f.dir, "data-"+name), "--run-dir", filepath.Join(f.dir, "run-"+name), "--http-listen", f.http[name],
	}, f.args...)...)
}

// startServer starts a lock server without certificates.
func (f *farm) startServer(name string) {
	f.t.Helper()
	cmd := f.server(name)
	cmd.Args = append(cmd.Args, "--development")
	f.procs[name] = proctest.Start(f.t, cmd)
}

// startNode starts a node that takes locks.
func (f *farm) startNode(name string, locks ...string) {
	f.t.Helper()
	f.procs[name] = proctest.Start(f.t, exec.Command("node", append([]string{f.dir, name, strings.Join(f.core, ",")}, locks...)...))
}

// scraper is a running Prometheus with the alert rules.
type scraper struct{ address string }

// startPrometheus starts one that scrapes these clusters and evaluates rules.
func startPrometheus(t testing.TB, rules string, farms ...*farm) *scraper {
	t.Helper()
	dir := t.TempDir()
	var targets strings.Builder
	for _, f := range farms {
		for _, name := range f.names {
			fmt.Fprintf(&targets, "      - {targets: [%q], labels: {cluster: %q, server: %q}}\n", f.http[name], f.cluster, name)
		}
	}
	for name, text := range map[string]string{
		"rules.yml": rules,
		"prometheus.yml": "global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}\nrule_files: [rules.yml]\n" +
			"scrape_configs:\n  - job_name: gulm\n    static_configs:\n" + targets.String(),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p := &scraper{fmt.Sprintf("127.0.0.1:%d", proctest.FreePorts(t, "127.0.0.1", 1)[0])}
	proctest.Start(t, exec.Command("prometheus", "--config.file", filepath.Join(dir, "prometheus.yml"), "--storage.tsdb.path", filepath.Join(dir, "data"),
		"--web.listen-address", p.address, "--log.level", "warn"))
	proctest.Eventually(t, func() string {
		if _, err := p.ask("up"); err != nil {
			return err.Error()
		}
		return ""
	})
	return p
}

// sample is a value that a query returns.
type sample struct {
	Labels map[string]string `json:"metric"`
	Value  [2]any            `json:"value"` // time and value
}

// ask evaluates an expression.
func (p *scraper) ask(expr string) ([]sample, error) {
	reply, err := http.PostForm("http://"+p.address+"/api/v1/query", url.Values{"query": {expr}})
	if err != nil {
		return nil, err
	}
	defer reply.Body.Close()
	var answer struct {
		Error string
		Data  struct{ Result []sample }
	}
	if err := json.NewDecoder(reply.Body).Decode(&answer); err != nil {
		return nil, fmt.Errorf("%s: %w", reply.Status, err)
	}
	if answer.Error != "" {
		return nil, errors.New(answer.Error)
	}
	return answer.Data.Result, nil
}

// await waits until an expression returns something, or nothing.
func (p *scraper) await(t testing.TB, expr string, something bool) {
	t.Helper()
	proctest.Eventually(t, func() string {
		got, err := p.ask(expr)
		if err != nil || (len(got) > 0) != something {
			return fmt.Sprintf("%s is %v, %v", expr, got, err)
		}
		return ""
	})
}
