//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/identity"
)

// TestScrape_AsDocumented changes only the addresses and paths in the manual's block.
func TestScrape_AsDocumented(t *testing.T) {
	proctest.Long(t)
	proctest.Need(t, "prometheus")
	f := newFarm(t, 3, 1, localcluster.Config{Name: "farm7", TLS: true})
	page, err := os.ReadFile(filepath.Join(root, "deploy/docs/monitoring.md"))
	f.Must(err)
	block := regexp.MustCompile("scrape_configs:[^`]*").FindString(string(page))
	if strings.Contains(block, "insecure") {
		t.Error("the manual turns verification off")
	}
	f.Must(f.Issue(identity.Observer, "prometheus"))
	files := f.Cert(identity.Observer, "prometheus")
	changes := []string{"observer-prometheus.pem", files.Cert, "observer-prometheus.key", files.Key, "ca.pem", files.CA}
	for i, port := range proctest.FreePorts(t, "127.0.0.1", len(f.Servers)) {
		f.Machine(f.Servers[i]).HTTP = fmt.Sprint("0.0.0.0:", port) // a loopback address turns TLS off
		changes = append(changes, fmt.Sprintf("192.0.2.%d:40042", i+1), fmt.Sprint("127.0.0.1:", port))
	}
	f.StartServers()
	block = strings.NewReplacer(changes...).Replace(block)
	otherName := strings.NewReplacer("scrape_configs:\n", "", "job_name: gulm", "job_name: other", "server_name: ", "server_name: other.").Replace(block)

	p := runPrometheus(t, "", block+otherName)
	p.await(t, `sum(up{job="gulm"}) == 3 and sum(gulm_server_role{cluster="farm7", role="master"}) == 1`, true)
	p.await(t, `sum(up{job="gulm-jobs"}) == 3 unless on () gulm_server_role{job="gulm-jobs"}`, true)
	p.await(t, `count(max_over_time(up{job="other"}[1h]) == 0) == 3`, true)
}
