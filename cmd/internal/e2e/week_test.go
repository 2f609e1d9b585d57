//go:build e2e

package e2e

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// heldLocks are held all the week by one machine.
var heldLocks = flag.Int("locks", 0, "locks that a machine holds during TestWeek and BenchmarkWeek")

// TestWeek is a week of an operator, with commands that the documentation shows: no application is told
// that its locks are in doubt, and no machine is fenced.
func TestWeek(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
	s := newSite(t)
	s.week(func(day string, longest time.Duration) { t.Logf("%s: a lock took %v at most", day, longest) })
}

// BenchmarkWeek reports the longest time that a lock took on each day. Run it with -benchtime 5x.
func BenchmarkWeek(b *testing.B) {
	if testing.Short() {
		b.Skip("takes long")
	}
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
	next := s.buildNext()
	for _, server := range []string{"lk1", "lk2", "lk3"} {
		s.start(server)
	}
	s.await("a master", func(string) bool { return true })
	s.boot("fs01", 15)
	s.boot("fs02", 15)
	if *heldLocks > 0 {
		s.hold("fs02", *heldLocks)
		s.awaitSnapshots()
	}
	time.Sleep(time.Second)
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
			s.t.Fatalf("%s: fenced:\n%s", day.name, fenced)
		}
	}
	s.powerCut()
}

// newNode: a new machine is known to the cluster and can log in at once.
func (s *site) newNode() {
	s.types("gulm_tool cert issue node/fs03")
	s.types("gulm_tool node add fs03 %s --fence pdu port=9 --yes", s.address(9))
	s.boot("fs03", 5)
}

// newPassword: the fence device uses it at once, and no one can read it.
func (s *site) newPassword() {
	files := filepath.Join(s.dir, "files")
	s.types("gulm_tool config pull %s", files)
	path := filepath.Join(files, "fence.ccs")
	text, err := os.ReadFile(path)
	s.must(err)
	before, rest, found := strings.Cut(string(text), "sealed:")
	_, after, _ := strings.Cut(rest, `"`)
	if !found {
		s.t.Fatalf("the password is not sealed:\n%s", text)
	}
	s.must(os.WriteFile(path, []byte(before+`tuesday"`+after), 0o600))
	s.types("gulm_tool config apply %s --yes", files)
	s.types("gulm_tool fence rehearse fs01")
	calls, err := os.ReadFile(filepath.Join(s.dir, "calls"))
	s.must(err)
	if lines := strings.Split(strings.TrimSpace(string(calls)), "\n"); !strings.Contains(lines[len(lines)-1], "tuesday") {
		s.t.Errorf("the fence device got another password: %s", lines[len(lines)-1])
	}
	for _, command := range []string{"gulm_tool config show", "gulm_tool config history", "gulm_tool status"} {
		if strings.Contains(s.types(command), "tuesday") {
			s.t.Errorf("%s shows the password", command)
		}
	}
}

// deadDisk: a standby gets an empty one.
func (s *site) deadDisk() {
	server := "lk2"
	if strings.Contains(s.types("gulm_tool status"), "master lk2") {
		server = "lk3"
	}
	s.kill(server)
	s.must(os.RemoveAll(s.data(server)))
	s.start(server)
	limit := time.Now().Add(patience)
	for r := s.run("server", "replace", server, "--yes"); r.Code != 0; r = s.run("server", "replace", server, "--yes") {
		if time.Now().After(limit) {
			s.t.Fatalf("gulm_tool server replace %s: %s", server, r.Stderr)
		}
		time.Sleep(100 * time.Millisecond)
	}
	s.await(server+" votes", func(status string) bool { return s.votes(status, server) })
}

// newAuthority follows the three steps of the documentation. All machines read the files of one folder.
func (s *site) newAuthority() {
	s.types("gulm_tool cert renew ca")
	time.Sleep(2 * time.Second) // all have read the new files
	s.types("gulm_tool cert renew server/lk1 server/lk2 server/lk3 node/fs01 node/fs02 node/fs03 admin/anna")
	time.Sleep(2 * time.Second)
	s.types("gulm_tool cert revoke ca")
	time.Sleep(2 * time.Second)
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
	s.types("gulm_tool server add lk4 %s --fence pdu port=14 --yes", s.address(14))
	s.types("gulm_tool server add lk5 %s --fence pdu port=15 --yes", s.address(15))
	s.types("gulm_tool config pull %s --yes", filepath.Join(s.dir, "etc"))
	s.start("lk4")
	s.start("lk5")
	s.await("five servers", func(status string) bool { return s.votes(status, "lk4") && s.votes(status, "lk5") })

	s.types("gulm_tool server remove lk4 lk5 --yes")
	for _, server := range []string{"lk4", "lk5"} {
		if err := left(s.servers[server].Wait()); err != nil {
			s.t.Errorf("removed lock server %s: %v", server, err)
		}
		delete(s.servers, server)
	}
}

// removedNode: a machine is gone for good.
func (s *site) removedNode() {
	if r := s.run("node", "remove", "fs03", "--yes"); r.Code == 0 || !strings.Contains(r.Stdout, "logged in") {
		s.t.Errorf("a node that uses locks is removed: %+v", r)
	}
	s.must(s.machines["fs03"].logOut(s.t.Context()))
	delete(s.machines, "fs03")
	s.types("gulm_tool node remove fs03 --yes")
	if strings.Contains(s.types("gulm_tool nodelist"), "fs03") {
		s.t.Error("a removed node is still shown")
	}
}

// upgrade: all lock servers get the next version, one after the other. Its new setting can be used when the
// upgrade is finished.
func (s *site) upgrade(program string) {
	s.program = program
	for _, server := range []string{"lk1", "lk2", "lk3"} {
		s.restart(server)
	}
	files := filepath.Join(s.dir, "upgraded")
	s.types("gulm_tool config pull %s", files)
	path := filepath.Join(files, "cluster.ccs")
	text, err := os.ReadFile(path)
	s.must(err)
	s.must(os.WriteFile(path, []byte(strings.Replace(string(text), "servers =", "next_interval = 0.5\n    servers =", 1)), 0o600))

	if r := s.run("config", "apply", files, "--yes"); r.Code == 0 || !strings.Contains(r.Stderr, "next_interval") {
		s.t.Errorf("a setting that a lock server may not know is applied: %+v", r)
	}
	if status := s.types("gulm_tool upgrade status"); !strings.Contains(status, "the cluster has level 1; ") {
		s.t.Errorf("before the end of the upgrade:\n%s", status)
	}
	s.types("gulm_tool upgrade finish --yes")
	s.types("gulm_tool config apply %s --yes", files)
	if shown := s.types("gulm_tool config show"); !strings.Contains(shown, "next_interval") {
		s.t.Errorf("the new setting is missing:\n%s", shown)
	}
}

// powerCut: the whole site loses its power, and goes on without a command.
func (s *site) powerCut() {
	for _, m := range s.machines {
		m.crash()
	}
	for _, server := range []string{"lk1", "lk2", "lk3"} {
		s.kill(server)
	}
	s.boots++
	for _, server := range []string{"lk1", "lk2", "lk3"} {
		s.start(server)
	}
	s.boot("fs01", 1)
	s.boot("fs02", 1)
	s.await("three servers", func(status string) bool {
		return s.votes(status, "lk1") && s.votes(status, "lk2") && s.votes(status, "lk3")
	})
	if fenced := s.fenced(); fenced != "" {
		s.t.Errorf("fenced after the power cut:\n%s", fenced)
	}
}
