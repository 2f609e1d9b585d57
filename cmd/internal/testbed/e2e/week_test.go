//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/lockserver"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/servertest"
)

// heldLocks are held all the week by one machine.
var heldLocks = flag.Int("locks", 0, "locks that a machine holds during TestWeek and BenchmarkWeek")

// TestWeek is a week of an operator, with commands that the documentation shows: no application is told
// that its locks are in doubt, and no machine is fenced.
func TestWeek(t *testing.T) {
	proctest.Long(t)
	s := newSite(t)
	s.week(func(day string, longest time.Duration) { t.Logf("%s: a lock took %v at most", day, longest) })
}

// BenchmarkWeek reports the longest time that a lock took on each day. Run it with -benchtime 5x.
func BenchmarkWeek(b *testing.B) {
	days := map[string][]time.Duration{}
	for b.Loop() {
		newSite(b).week(func(day string, longest time.Duration) { days[day] = append(days[day], longest) })
	}
	for day, longest := range days {
		slices.Sort(longest)
		b.ReportMetric(longest[len(longest)/2].Seconds()*1000, day+"-ms")
	}
}

func (s *site) week(report func(day string, longest time.Duration)) {
	next := nextServer(s.T)
	s.StartServers()
	s.boot("fs01", 15)
	s.boot("fs02", 15)
	if *heldLocks > 0 {
		s.hold("fs02", *heldLocks)
		s.awaitSnapshots()
	}
	s.awaitWork()
	s.longest()

	for _, day := range []struct {
		name string
		work func()
	}{
		{"new-node", s.newNode},
		{"password", s.newPassword},
		{"dead-disk", s.deadDisk},
		{"new-CA", s.newAuthority},
		{"restarts", s.rollingRestart},
		{"five-servers", s.fiveServers},
		{"node-removed", s.removedNode},
		{"upgrade", func() { s.upgrade(next) }},
	} {
		day.work()
		report(day.name, s.longest())
		if fenced := s.fenced(); fenced != "" {
			s.T.Fatalf("%s: fenced:\n%s", day.name, fenced)
		}
	}
	s.powerCut()
}

// newNode: a new machine is known to the cluster and can log in at once.
func (s *site) newNode() {
	s.types("gulm_tool cert issue node/fs03")
	s.types("gulm_tool node add fs03 %s --fence pdu port=fs03 --yes", s.Machine("fs03").IP)
	s.boot("fs03", 5)
}

// newPassword: the fence device uses it at once, and no one can read it.
func (s *site) newPassword() {
	files := s.Path("files")
	s.types("gulm_tool config pull %s", files)
	path := filepath.Join(files, "fence.ccs")
	text, err := os.ReadFile(path)
	s.Must(err)
	before, rest, found := strings.Cut(string(text), "sealed:")
	_, after, _ := strings.Cut(rest, `"`)
	if !found {
		s.T.Fatalf("the password is not sealed:\n%s", text)
	}
	s.Must(os.WriteFile(path, []byte(before+`tuesday"`+after), 0o600))
	s.types("gulm_tool config apply %s --yes", files)
	s.types("gulm_tool fence rehearse fs01")
	calls, err := os.ReadFile(s.Path("calls"))
	s.Must(err)
	if lines := strings.Split(strings.TrimSpace(string(calls)), "\n"); !strings.Contains(lines[len(lines)-1], "tuesday") {
		s.T.Errorf("the fence device got another password: %s", lines[len(lines)-1])
	}
	for _, command := range []string{"gulm_tool config show", "gulm_tool config history", "gulm_tool status"} {
		if strings.Contains(s.types(command), "tuesday") {
			s.T.Errorf("%s shows the password", command)
		}
	}
}

// deadDisk: a standby gets an empty one.
func (s *site) deadDisk() {
	server := "lk2"
	if strings.Contains(s.types("gulm_tool status"), "master lk2") {
		server = "lk3"
	}
	s.PowerCut(server)
	s.Must(os.RemoveAll(s.data(server)))
	s.StartServer(server)
	waitTool(s.Cluster, nil, "server", "replace", server, "--yes")
	s.awaitVotes(server)
}

// newAuthority follows the three steps of the documentation. All machines read the files of one folder.
func (s *site) newAuthority() {
	const changed = "certificates changed"
	for _, step := range []string{
		"gulm_tool cert renew ca",
		"gulm_tool cert renew server/lk1 server/lk2 server/lk3 node/fs01 node/fs02 node/fs03 admin/admin",
		"gulm_tool cert revoke ca",
	} {
		before := map[string]int{}
		for name, p := range s.Procs {
			before[name] = strings.Count(p.Log.String(), changed)
		}
		s.types("%s", step)
		// No one connects meanwhile, so a server reads the files when it checks its open connections against them.
		proctest.Eventually(s.T, func() string {
			for name, p := range s.Procs {
				if strings.Count(p.Log.String(), changed) == before[name] {
					return name + " has not read the files of: " + step
				}
			}
			return ""
		})
		s.awaitWork()
	}
	s.types("gulm_tool status")
}

func (s *site) rollingRestart() {
	for _, server := range []string{"lk1", "lk2", "lk3"} {
		s.restart(server)
	}
}

// fiveServers: two more lock servers join, and leave again.
func (s *site) fiveServers() {
	s.types("gulm_tool cert issue server/lk4 server/lk5")
	s.types("gulm_tool server add lk4 %s --fence pdu port=lk4 --yes", s.Machine("lk4").IP)
	s.types("gulm_tool server add lk5 %s --fence pdu port=lk5 --yes", s.Machine("lk5").IP)
	s.types("gulm_tool config pull %s --yes", s.ConfigDir())
	s.StartServer("lk4")
	s.StartServer("lk5")
	s.awaitVotes("lk4", "lk5")

	s.types("gulm_tool server remove lk4 lk5 --yes")
	for _, server := range []string{"lk4", "lk5"} {
		s.Procs[server].Exits(lockserver.ExitLeft)
		delete(s.Procs, server)
	}
}

// removedNode: a machine is gone for good.
func (s *site) removedNode() {
	if r := s.run("node", "remove", "fs03", "--yes"); r.Code == 0 || !strings.Contains(r.Stdout, "logged in") {
		s.T.Errorf("a node that uses locks is removed: %+v", r)
	}
	s.Must(s.machines["fs03"].logOut(s.T.Context()))
	delete(s.machines, "fs03")
	s.types("gulm_tool node remove fs03 --yes")
	if strings.Contains(s.types("gulm_tool nodelist"), "fs03") {
		s.T.Error("a removed node is still shown")
	}
}

// upgrade: all lock servers get the next version, one after the other. Its new setting can be used when the
// upgrade is finished.
func (s *site) upgrade(program string) {
	s.Binaries["lock_gulmd"] = program
	s.rollingRestart()
	files := s.Path("upgraded")
	s.types("gulm_tool config pull %s", files)
	path := filepath.Join(files, "cluster.ccs")
	text, err := os.ReadFile(path)
	s.Must(err)
	s.Must(os.WriteFile(path, []byte(strings.Replace(string(text), "servers =", "next_interval = 0.5\n    servers =", 1)), 0o600))

	if r := s.run("config", "apply", files, "--yes"); r.Code == 0 || !strings.Contains(r.Stderr, "next_interval") {
		s.T.Errorf("a setting that a lock server may not know is applied: %+v", r)
	}
	if status := s.types("gulm_tool upgrade status"); !strings.Contains(status, fmt.Sprintf("the cluster has level %d; ", servertest.CodecNewest)) {
		s.T.Errorf("before the end of the upgrade:\n%s", status)
	}
	s.types("gulm_tool upgrade finish --yes")
	s.types("gulm_tool config apply %s --yes", files)
	if shown := s.types("gulm_tool config show"); !strings.Contains(shown, "next_interval") {
		s.T.Errorf("the new setting is missing:\n%s", shown)
	}
}

// powerCut: the whole site loses its power, and goes on without a command.
func (s *site) powerCut() {
	for name, m := range s.machines {
		m.crash()
		s.Must(s.Machine(name).PowerCut())
	}
	for _, server := range s.Servers {
		s.PowerCut(server)
	}
	for _, server := range s.Servers {
		s.StartServer(server)
	}
	s.boot("fs01", 1)
	s.boot("fs02", 1)
	s.awaitVotes(s.Servers...)
	if fenced := s.fenced(); fenced != "" {
		s.T.Errorf("fenced after the power cut:\n%s", fenced)
	}
}
