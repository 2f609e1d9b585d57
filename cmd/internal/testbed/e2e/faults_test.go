//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/identity"
)

// scaled are times and numbers of the rules that are too large for a test, with those that it has instead.
var scaled = []struct{ alert, rule, test string }{
	{"GulmDegraded", "offset 5m", "offset 1s"},
	{"GulmNoMaster", "85s", "3s"},
	{"GulmNoSpareServer", "[5m]", "[3s]"},
	{"GulmFencePending", "> 180", "> 1"},
	{"GulmStorageFailing", "> 60", "> 1"},
	{"GulmLockWaitsLong", "> 300", "> 1"},
	{"GulmJobHasNotSucceeded", "> 26 * 3600", "> 15"},
	{"GulmJobRunsLong", "[2m])) > 6 * 3600", "[3s])) > 1"},
	{"GulmJournalNotReplayed", "> 600", "> 1"},
	{"GulmNodeUnsteady", "> 5", "> 0"},
	{"GulmSyncSlow", "[5m]", "[10s]"},
	{"GulmDiskLatencyHigh", "0.75", "0.15"},
	{"GulmNetworkLatencyHigh", "0.75", "0.15"},
}

// testRules returns the rules without "for": their expressions alone decide. Each is there twice, as it is and
// scaled, which then has the label scaled.
func testRules(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "deploy/package/monitoring/gulm.rules.yml"))
	if err != nil {
		t.Fatal(err)
	}
	_, rules, _ := strings.Cut(string(text), "    rules:\n")
	rules = regexp.MustCompile(`(?m)^        for: .*\n`).ReplaceAllString(rules, "")

	short := strings.ReplaceAll(rules, "cluster:masters", "cluster:masters_scaled")
	short = strings.ReplaceAll(short, "problems:max", "problems_scaled:max")
	short = strings.ReplaceAll(short, "labels: {", `labels: {scaled: "yes", `)
	for _, s := range scaled {
		short = replaceIn(t, short, s.alert, s.rule, s.test)
	}
	return "groups:\n  - name: gulm\n    rules:\n" + rules + "  - name: scaled\n    rules:\n" + short
}

// replaceIn changes the expression of an alert.
func replaceIn(t *testing.T, rules, alert, old, by string) string {
	t.Helper()
	before, rule, found := strings.Cut(rules, "- alert: "+alert+"\n")
	expr, after, _ := strings.Cut(rule, "        labels:")
	if !found || !strings.Contains(expr, old) {
		t.Fatalf("the expression of %s has no %q", alert, old)
	}
	return before + "- alert: " + alert + "\n" + strings.ReplaceAll(expr, old, by) + "        labels:" + after
}

// faults makes the expressions of alerts true, one after the other.
type faults struct {
	*testing.T
	*scraper
	cluster string
}

// alerts returns a selector for an alert of the cluster.
func (f *faults) alerts(alert string) string {
	return fmt.Sprintf(`ALERTS{alertname=%q, cluster=%q, scaled="yes"}`, alert, f.cluster)
}

// before checks that expressions are false before the fault.
func (f *faults) before(alerts ...string) {
	f.Helper()
	for _, alert := range alerts {
		f.await(f.T, f.alerts(alert), false)
	}
}

// after waits until the fault has made an expression true.
func (f *faults) after(alert string) {
	f.Helper()
	f.await(f.T, f.alerts(alert), true)
	f.Log(alert)
}

// TestFaults: with real lock servers and nodes each fault makes the expression of its alert true, and a rolling
// restart makes none true. That alerts come after the right time is checked by promtool in TestRules.
func TestFaults(t *testing.T) {
	proctest.Long(t)
	proctest.Need(t, "prometheus")
	disk := newFarm(t, 1, 2, localcluster.Config{Name: "disk", TLS: true})
	noDisk := startOnOwnDisk(disk)
	trio := newFarm(t, 3, 2, localcluster.Config{Name: "trio"})
	solo := newFarm(t, 1, 8, localcluster.Config{
		Name: "solo", Settings: "heartbeat_rate = 1.0 allowed_misses = 7 max_locks = 20 max_resources = 22 lt_high_locks = 20 fence_rehearsal_interval = 1.0",
	})
	cron := newFarm(t, 1, 1, localcluster.Config{Name: "cron"})
	cron.StartServers()
	trio.StartServers()
	solo.StartServers()
	trio.startNode("fs00", "a", "b")
	trio.startNode("fs01", "c")

	rules := testRules(t)
	p := startPrometheus(t, rules, trio, solo, disk, cron)
	told := 0
	t.Run("clusters", func(t *testing.T) {
		for _, x := range []struct {
			farm  *farm
			story func(*faults, *farm)
		}{{trio, serverFaults}, {solo, nodeFaults}, {disk, diskFaults}, {cron, jobFaults}} {
			t.Run(x.farm.Name, func(t *testing.T) {
				if x.farm == disk && noDisk != nil {
					proctest.Missing(t, "mkfs.ext4, fsfreeze, a loop device and the right to mount it: %v", noDisk)
				}
				told++
				t.Parallel()
				x.story(&faults{T: t, scraper: p, cluster: x.farm.Name}, x.farm)
			})
		}
	})
	if told < 4 {
		return
	}
	for _, m := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(rules, -1) {
		ever, err := p.ask(fmt.Sprintf(`last_over_time(ALERTS{alertname=%q, scaled="yes"}[1h])`, m[1]))
		if err != nil || len(ever) == 0 {
			t.Errorf("no fault makes %s true: %v", m[1], err)
		}
	}
}

// serverFaults restarts lock servers, which makes no expression true, and then too many of them.
func serverFaults(f *faults, farm *farm) {
	spare := func(n int) {
		f.Helper()
		f.await(f.T, fmt.Sprintf("max(gulm_failure_tolerance{cluster=%q}) == %d", f.cluster, n), true)
	}
	restart := func(name string) {
		f.Helper()
		farm.Procs[name].End(syscall.SIGTERM)
		spare(0)
		farm.StartServer(name)
		spare(1)
	}
	spare(1)
	began := time.Now()
	for _, name := range farm.Servers {
		restart(name)
	}
	// GulmSyncSlow judges the disk of this machine, which may have more to do than this test.
	ever, err := f.ask(fmt.Sprintf(`last_over_time(ALERTS{cluster=%q, scaled="", alertname!="GulmSyncSlow"}[%ds])`,
		f.cluster, int(time.Since(began).Seconds())))
	if err != nil || len(ever) > 0 {
		f.Errorf("a rolling restart alerts: %v, %v", ever, err)
	}

	slowStandby(f, farm)
	spare(1)

	f.before("GulmElectionsOften")
	proctest.Eventually(f.T, func() string {
		if often, err := f.ask(f.alerts("GulmElectionsOften")); err != nil || len(often) > 0 {
			return ""
		}
		restart(f.master())
		return "elections do not alert"
	})
	f.after("GulmElectionsOften")

	f.before("GulmNoSpareServer", "GulmNoMaster")
	farm.Procs["lk1"].End(syscall.SIGKILL)
	f.after("GulmNoSpareServer")
	f.before("GulmNoMaster")
	farm.Procs["lk2"].End(syscall.SIGKILL)
	f.after("GulmNoMaster")
}

// slowStandby lets a standby run only for moments, so that each of its answers is late.
func slowStandby(f *faults, farm *farm) {
	standby := farm.Procs["lk1"].Process
	if f.master() == "lk1" {
		standby = farm.Procs["lk2"].Process
	}
	f.before("GulmNetworkLatencyHigh")
	proctest.Eventually(f.T, func() string {
		_ = standby.Signal(syscall.SIGSTOP) // without the process no alert comes
		defer func() { _ = standby.Signal(syscall.SIGCONT) }()
		time.Sleep(500 * time.Millisecond)
		if slow, err := f.ask(f.alerts("GulmNetworkLatencyHigh")); err != nil || len(slow) == 0 {
			return fmt.Sprintf("no alert for late answers: %v", err)
		}
		return ""
	})
}

// master returns the lock server that was master at the last scrape.
func (f *faults) master() (name string) {
	f.Helper()
	proctest.Eventually(f.T, func() string {
		masters, err := f.ask(fmt.Sprintf(`gulm_server_role{cluster=%q, role="master"} == 1`, f.cluster))
		if err != nil || len(masters) != 1 {
			return fmt.Sprintf("%d masters, %v", len(masters), err)
		}
		name = masters[0].Labels["server"]
		return ""
	})
	return name
}

// nodeFaults lets nodes fail in all ways.
func nodeFaults(f *faults, farm *farm) {
	const nodes = 7
	// The first mounter gets the replay. With fs02, which cannot be fenced, the journal would wait for that fence instead.
	farm.startNode("fs00", "root of fs00")
	f.await(f.T, fmt.Sprintf(`sum(gulm_node_locks{cluster=%q}) == 1`, f.cluster), true)
	for i := 1; i < nodes; i++ {
		name := fmt.Sprintf("fs%02d", i)
		farm.startNode(name, "root of "+name)
	}
	f.await(f.T, fmt.Sprintf(`sum(gulm_node_locks{cluster=%q}) == %d`, f.cluster, nodes), true)
	f.before("GulmLocksNearLimit", "GulmLockWaitsLong", "GulmNodeUnsteady", "GulmFencePending", "GulmJournalNotReplayed", "GulmFenceLied",
		"GulmNodeCannotBeFenced", "GulmFencingPaused", "GulmStopped", "GulmStateNearLimit")

	farm.breakOutlet("fs02")
	farm.nodes["fs02"].End(syscall.SIGKILL)
	farm.nodes["fs03"].End(syscall.SIGKILL)
	_ = farm.nodes["fs01"].Process.Signal(syscall.SIGSTOP)
	// These reach max_locks.
	farm.startNode("fs07", "a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "root of fs00")
	time.Sleep(5 * time.Second) // of the eight until it is expired
	_ = farm.nodes["fs01"].Process.Signal(syscall.SIGCONT)
	f.after("GulmNodeUnsteady")
	f.after("GulmLocksNearLimit")
	f.after("GulmStateNearLimit")
	f.after("GulmStopped")
	f.after("GulmLockWaitsLong")
	f.after("GulmFencePending")
	f.after("GulmJournalNotReplayed")

	f.before("GulmFenceLied")
	farm.startNode("fs03") // with the same boot ID, although its power was cut
	f.after("GulmFenceLied")

	f.before("GulmNodeCannotBeFenced")
	farm.breakOutlet("fs00")
	f.after("GulmNodeCannotBeFenced")

	f.before("GulmFencingPaused")
	for _, name := range []string{"fs04", "fs05", "fs06"} {
		farm.nodes[name].End(syscall.SIGKILL)
	}
	f.after("GulmFencingPaused")
}

// startOnOwnDisk starts the lock server of a farm. Its data folder is a disk of its own, which
// goes away with the process. The error says why none can be mounted.
func startOnOwnDisk(f *farm) error {
	f.T.Helper()
	const mount = "mount -o loop disk data/lk1"
	apart := func(script string, args ...string) *exec.Cmd {
		cmd := exec.Command("sh", append([]string{"-c", script, "sh"}, args...)...)
		cmd.Dir, cmd.SysProcAttr = f.Dir, &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		return cmd
	}
	out, err := apart("command -v fsfreeze && truncate -s 1500M disk && mkfs.ext4 -q disk && mkdir data/lk1 && " + mount).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	f.Procs["lk1"] = proctest.Start(f.T, apart(mount+` && exec "$@"`, f.Machine("lk1").ServerCommand().Args...))
	return nil
}

// diskFaults has a node whose certificate was not renewed, and a disk that becomes slow and full.
func diskFaults(f *faults, farm *farm) {
	f.await(f.T, fmt.Sprintf(`gulm_server_role{cluster=%q, role="master"} == 1`, f.cluster), true)
	f.before("GulmCertificateExpiresSoon", "GulmSyncSlow", "GulmDataFolderFull")
	ca := testbed.CAOf(f.T, farm.CA)
	ca.Lifetime = 10 * 24 * time.Hour
	testbed.WriteCertificate(f.T, farm.Cert(identity.Node, "fs00"), ca.Issue("gulm://disk/node/fs00"), ca)
	farm.startNode("fs00", "a")
	f.after("GulmCertificateExpiresSoon")

	folder := fmt.Sprintf("/proc/%d/cwd/data/lk1", farm.Procs["lk1"].Process.Pid) // where the disk is mounted
	f.before("GulmSyncSlow", "GulmDiskLatencyHigh")
	proctest.Eventually(f.T, func() string {
		freeze := exec.Command("sh", "-c", "fsfreeze -f $0 && sleep 0.7; fsfreeze -u $0", folder)
		if out, err := freeze.CombinedOutput(); err != nil {
			f.Fatalf("%v: %s", err, out)
		}
		for _, alert := range []string{"GulmSyncSlow", "GulmDiskLatencyHigh"} {
			if slow, err := f.ask(f.alerts(alert)); err != nil || len(slow) == 0 {
				return fmt.Sprintf("no %s for a slow disk: %v", alert, err)
			}
		}
		return ""
	})
	f.after("GulmSyncSlow")

	f.before("GulmDataFolderFull")
	file, err := os.Create(filepath.Join(folder, "large"))
	if err != nil {
		f.Fatal(err)
	}
	defer file.Close()
	if err := unix.Fallocate(int(file.Fd()), 0, 0, 500<<20); err != nil {
		f.Fatal(err)
	}
	f.after("GulmDataFolderFull")

	storageFault(f, farm)
}
