//go:build e2e

package server_test

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// get reads a page of a server.
func (w *world) get(server, path string) (status int, text string) {
	w.t.Helper()
	answer := httptest.NewRecorder()
	w.Server(server).Pages().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
	return answer.Code, answer.Body.String()
}

// scrape returns the metrics of a server by name and labels. It is at least as new as the call.
func (w *world) scrape(server string) map[string]float64 {
	w.t.Helper()
	time.Sleep(2 * time.Second)
	status, text := w.get(server, "/metrics")
	if status != http.StatusOK {
		w.t.Fatalf("metrics of %s: %d %s", server, status, text)
	}
	values := map[string]float64{}
	for lines := bufio.NewScanner(strings.NewReader(text)); lines.Scan(); {
		name, number, ok := strings.Cut(lines.Text(), " ")
		if v, err := strconv.ParseFloat(number, 64); ok && err == nil && name != "#" {
			values[name] = v
		}
	}
	return values
}

// TestMetrics_everyServer: what follows from the state is the same on every server, so that a new master
// restarts no alert.
func TestMetrics_everyServer(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.take("r", client.EX)
		n2.take("s", client.EX)
		n2.enqueue("r", client.PR)
		n1.enqueue("s", client.PR)
		facts := func(server string) string {
			got := w.scrape(server)
			var text strings.Builder
			for _, name := range []string{
				`gulm_locks`, `gulm_locks_limit_used`, `gulm_sessions`, `gulm_node_state{node="n1",state="expired"}`, `gulm_node_state{node="n1",state="logged_in"}`,
				`gulm_node_locks{node="n1"}`, `gulm_node_locks{node="n2"}`,
				`gulm_lock_waits{blocked_by="holder",lockspace="fs"}`, `gulm_lock_waits{blocked_by="fence",lockspace="fs"}`,
				`gulm_fence_pending_since_timestamp_seconds{node="n1"}`, `gulm_nodes_expired_total{cause="silence"}`,
				`gulm_fence_duration_seconds_count`,
			} {
				if v, ok := got[name]; ok {
					fmt.Fprintf(&text, "%s %v\n", strings.TrimPrefix(name, "gulm_"), v)
				}
			}
			return text.String()
		}
		check := func(want string) {
			t.Helper()
			for _, s := range w.servers() {
				if w.Server(s) == nil {
					continue
				}
				if got := facts(s); got != want {
					t.Errorf("%s says\n%swant\n%s", s, got, want)
				}
			}
		}
		check(`locks 2
locks_limit_used 4
sessions 2
node_state{node="n1",state="expired"} 0
node_state{node="n1",state="logged_in"} 1
node_locks{node="n1"} 1
node_locks{node="n2"} 1
lock_waits{blocked_by="holder",lockspace="fs"} 2
nodes_expired_total{cause="silence"} 0
fence_duration_seconds_count 0
`)

		w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		w.Node("n1").Kill()
		w.awaitState("n1", member.Expired, time.Minute)
		w.agree()
		pending := fmt.Sprintf(`locks 2
locks_limit_used 3
sessions 2
node_state{node="n1",state="expired"} 1
node_state{node="n1",state="logged_in"} 0
node_locks{node="n1"} 1
node_locks{node="n2"} 1
lock_waits{blocked_by="fence",lockspace="fs"} 1
fence_pending_since_timestamp_seconds{node="n1"} %v
nodes_expired_total{cause="silence"} 1
fence_duration_seconds_count 0
`, float64(w.member("n1").Fence.Wanted)/1000)
		check(pending)

		w.KillServer(w.Master())
		w.AwaitMaster(time.Minute)
		check(pending)

		if _, err := w.admin(w.Master()).AcknowledgeFence(t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "n1", Operator: "anna"}); err != nil {
			t.Fatal(err)
		}
		check(`locks 2
locks_limit_used 2
sessions 1
node_state{node="n1",state="expired"} 0
node_state{node="n1",state="logged_in"} 0
node_locks{node="n1"} 0
node_locks{node="n2"} 2
nodes_expired_total{cause="silence"} 1
fence_duration_seconds_count 1
`)
	})
}

// TestMetrics_master: what only the master knows is counted there.
func TestMetrics_master(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		held := n1.take("r", client.EX)
		waits := n2.enqueue("r", client.EX)
		time.Sleep(5 * time.Second)
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		waits.granted(time.Minute)
		w.Power.Set("n1", fencetest.Behaviour{Fail: 1})
		w.disconnect("n1")
		time.Sleep(expiry*2/3 + 500*time.Millisecond)
		w.reconnect("n1")
		time.Sleep(expiry)
		got := w.scrape(w.Master())
		for name, want := range map[string]float64{
			`gulm_server_role{role="master"}`: 1, `gulm_server_role{role="standby"}`: 0, `gulm_servers_configured`: 3, `gulm_failure_tolerance`: 1,
			`gulm_requests_total{op="lock",result="granted"}`: 1, `gulm_requests_total{op="lock",result="queued"}`: 1,
			`gulm_requests_total{op="unlock",result="granted"}`:       1,
			`gulm_lock_wait_duration_seconds_count{result="granted"}`: 1, `gulm_lock_wait_duration_seconds_bucket{result="granted",le="1"}`: 0,
			`gulm_lock_wait_duration_seconds_bucket{result="granted",le="10"}`: 1,
			`gulm_node_heartbeats_late_total{node="n1"}`:                       1, `gulm_node_heartbeats_late_total{node="n2"}`: 0,
		} {
			if v, ok := got[name]; !ok || v != want {
				t.Errorf("%s is %v (%v), want %v", name, v, ok, want)
			}
		}
		for _, name := range []string{"gulm_log_sync_duration_seconds_count", "gulm_log_commit_duration_seconds_count", "gulm_request_duration_seconds_count"} {
			if got[name] == 0 {
				t.Errorf("%s is 0", name)
			}
		}

		w.KillServer(w.others(w.Master())[0])
		time.Sleep(10 * time.Second)
		if v := w.scrape(w.Master())[`gulm_failure_tolerance`]; v != 0 {
			t.Errorf("with two of three servers %v may fail", v)
		}
	})
}

// TestHealth: a server that takes no part is healthy, but not ready.
func TestHealth(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		master := w.Master()
		last := w.others(master)[0]
		for server, want := range map[string]string{master: "master\n", last: "standby\n"} {
			if status, text := w.get(server, "/readyz"); status != http.StatusOK || text != want {
				t.Errorf("%s is ready: %d %q, want %q", server, status, text, want)
			}
		}
		for _, s := range w.others(last) {
			w.KillServer(s)
		}
		time.Sleep(time.Minute)
		if status, text := w.get(last, "/readyz"); status != http.StatusServiceUnavailable {
			t.Errorf("without quorum %s is ready: %d %q", last, status, text)
		}
		if status, text := w.get(last, "/healthz"); status != http.StatusOK {
			t.Errorf("without quorum %s is unhealthy: %d %q", last, status, text)
		}
	})
}

// BenchmarkScrape measures a scrape of an idle master.
func BenchmarkScrape(b *testing.B) {
	c := gulmtest.NewCluster(b, 1, gulmtest.ClusterOptions{Servers: 1})
	defer c.Close()
	c.StartAll()
	c.AwaitMaster(time.Minute)
	pages := c.Server("lk1").Pages()
	for b.Loop() {
		pages.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "http://localhost/metrics", nil))
	}
}
