//go:build e2e

package console

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// runJob boots a node whose job runs until the node is killed.
func (s *stage) runJob(node, process, lockspace, lock string) {
	s.startJobs(node, process, lockspace, lock)
	time.Sleep(20 * time.Second)
}

// startJobs boots a node with a job for each lock.
func (s *stage) startJobs(node, process, lockspace string, locks ...string) {
	cfg := client.Config{
		Cluster: s.Config.Name, Node: node, Servers: []string{s.Config.Servers()[0].CoreAddr}, BootID: "boot of " + node, Machine: node, Process: process,
		Container: new(bool), Probes: []client.Probe{}, Dialer: s.Dialer(node), Socket: filepath.Join(s.t.TempDir(), "node.sock"),
	}
	s.Node(node).Boot(func(ctx context.Context, _ *gulmtest.Boot) {
		var running sync.WaitGroup
		for _, lock := range locks {
			running.Go(func() {
				_ = client.RunLocked(ctx, lock, func(ctx context.Context) error { // the page shows whether it runs
					<-ctx.Done()
					return nil
				}, client.WithConfig(cfg), client.WithLockspace(lockspace, client.JoinOptions{}))
			})
		}
		running.Wait()
	})
}

// jobs: a service with a standby and two jobs run. A third job was on a node that has failed and is back.
func jobs(s *stage) {
	s.runJob("n1", "worker", "services", "worker")
	s.runJob("n2", "worker", "services", "worker")
	s.runJob("n3", "rsync", "jobs", "backup")
	s.runJob("n4", hostile, "jobs", hostile)
	s.runJob("n5", hostile, "jobs", "report")
	s.Node("n5").Kill()
	time.Sleep(45 * time.Second)
	for _, node := range []string{"n5", "n6", "n7", "n8", "n9", "n10"} {
		s.boot(node, nil)
	}
}

func TestPage_jobs(t *testing.T) {
	proctest.Long(t)
	b := openBrowser(t)
	play(t, 10, jobs).show(b)
	var links []string
	b.eval(`[...document.querySelectorAll("#jobs table a")].map(a => a.textContent)`, &links)
	if want := []string{"worker", "n1", "1 job", "backup", "n3", hostile, "n4"}; !slices.Equal(links, want) {
		t.Errorf("the jobs are %q, want %q", links, want)
	}
	b.says("#jobs", "report in jobs on n5 lost its lock: the node failed")
	b.click("#jobs a", hostile)
	b.says("#detail", "Held by 1 job n4 runs")
	b.checkLooks(t, "job")

	b.lacks("body", "dropped")
	b.amend(`Object.seal(a.jobs).killed_from_ms = a.now_ms - 60000`)
	b.says("#jobs", "killed or lost before .* may be missing")
	b.says("#detail", "killed or lost before .* may be missing")
}

// The size of a large cluster.
const manyNodes, manyJobs = 300, 5000

// TestPage_large: any of many jobs and nodes can be reached, and the page has only a small part of them at a time.
func TestPage_large(t *testing.T) {
	proctest.Long(t)
	b := openBrowser(t)
	play(t, manyNodes, func(s *stage) {
		for n := range manyNodes {
			var locks []string
			for i := n; i < manyJobs; i += manyNodes {
				locks = append(locks, fmt.Sprint("vm", i))
			}
			s.startJobs(fmt.Sprint("n", n+1), "qemu", "jobs", locks...)
		}
		time.Sleep(5 * time.Second)
	}).show(b)
	b.says("#jobs", "5,000 jobs run", "1 to 50 of 5,000")
	b.eval(`window.longest = 0; new PerformanceObserver(l => l.getEntries().forEach(e => longest = Math.max(longest, e.duration))).observe({type: "longtask"})`, nil)

	seen := map[string]bool{}
	b.eval(`document.querySelector("#jobs [data-key=Next]").focus()`, nil)
	for to := 50; to <= manyJobs; to += 50 {
		b.await(fmt.Sprintf(`document.querySelector("#jobs .pager").textContent.replaceAll(",", "").includes("to %d of")`, to))
		var names []string
		b.eval(`[...document.querySelectorAll("#jobs th a")].map(a => a.textContent)`, &names)
		for _, name := range names {
			seen[name] = true
		}
		b.key("Enter", "\r")
	}
	var page struct{ Elements, Longest int }
	b.eval(`({elements: document.querySelectorAll("*").length, longest: Math.round(longest)})`, &page)
	t.Logf("the page has %d elements, and its longest task above 50 ms took %d ms", page.Elements, page.Longest)
	if len(seen) != manyJobs || page.Elements > 3000 {
		t.Errorf("the pages show %d jobs, with %d elements", len(seen), page.Elements)
	}

	b.click("#nodes button", "Last")
	b.says("#nodes", "251 to 300 of 300")
	b.reload()
	b.says("#nodes", "251 to 300 of 300")
	b.search("vm49")
	b.says("#found", "^vm49 jobs vm490 ", "1 to 10 of 111")
	b.click("#found a", "vm49")
	b.says("#detail", "n50 runs")
}
