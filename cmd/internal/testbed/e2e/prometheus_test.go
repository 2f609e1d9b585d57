//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
)

// workMounted is a machine: it mounts the file system, takes locks and works with the last one, until it is
// killed. The replay of a journal never ends.
func workMounted(ctx context.Context, node *client.Node, locks []string) error {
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

// farm is a cluster that Prometheus scrapes. Its name is its label there.
type farm struct {
	*testbed.Cluster
	nodes map[string]*proctest.Command
}

// newFarm configures a cluster with the servers lk1, lk2, ... and the nodes fs00, fs01, ...
func newFarm(t testing.TB, servers, nodes int, cfg localcluster.Config) *farm {
	t.Helper()
	cfg.Servers = localcluster.Names("lk", servers)
	for i := range nodes {
		cfg.Nodes = append(cfg.Nodes, fmt.Sprintf("fs%02d", i))
	}
	return &farm{newCluster(t, withPDU(cfg)), map[string]*proctest.Command{}}
}

// startNode starts a node that takes locks.
func (f *farm) startNode(name string, locks ...string) {
	f.T.Helper()
	f.nodes[name] = startApplication(f.Cluster, "mounted_node", name, locks...)
}

// breakOutlet makes the fence agent fail for a node.
func (f *farm) breakOutlet(node string) { f.Must(os.WriteFile(f.Path("broken."+node), nil, 0o600)) }

// scraper is a running Prometheus with the alert rules.
type scraper struct{ address string }

// startPrometheus starts one that scrapes these clusters and evaluates rules.
func startPrometheus(t testing.TB, rules string, farms ...*farm) *scraper {
	t.Helper()
	var targets strings.Builder
	for _, f := range farms {
		for _, name := range f.Servers {
			fmt.Fprintf(&targets, "      - {targets: [%q], labels: {cluster: %q, server: %q}}\n", f.Machine(name).HTTP, f.Name, name)
		}
	}
	return runPrometheus(t, rules, "scrape_configs:\n  - job_name: gulm\n    static_configs:\n"+targets.String()+
		"  - job_name: gulm-jobs\n    metrics_path: /metrics/jobs\n    static_configs:\n"+targets.String())
}

// runPrometheus starts one with the given section scrape_configs.
func runPrometheus(t testing.TB, rules, scrapes string) *scraper {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"rules.yml":      rules,
		"prometheus.yml": "global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}\nrule_files: [rules.yml]\n" + scrapes,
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
