//go:build e2e

package e2e

import (
	"context"
	"os"
	"testing"
	"time"

	"lock_gulmd/client"
)

// BenchmarkRecover loses the disks of two of three lock servers while a machine holds many locks (-locks), and goes on
// from the third one. It reports how long the command took, and when the first of these locks was free for others: all
// machines are fenced before, and none has been served by another cluster for an expiry time.
func BenchmarkRecover(b *testing.B) {
	var command, free time.Duration
	for b.Loop() {
		s := newSite(b)
		c, f := s.lostMajority()
		command, free = command+c, free+f
	}
	b.ReportMetric(command.Seconds()*1000/float64(b.N), "command-ms")
	b.ReportMetric(free.Seconds()*1000/float64(b.N), "free-ms")
}

func (s *site) lostMajority() (command, free time.Duration) {
	s.StartServers()
	s.boot("fs01", 5)
	s.boot("fs02", 5)
	s.hold("fs02", *heldLocks+1)
	for _, m := range s.machines {
		m.crash()
	}
	for _, server := range []string{"lk2", "lk3"} {
		s.PowerCut(server)
		s.Must(os.RemoveAll(s.data(server)))
		s.StartServer(server)
	}

	var began time.Time
	for limit := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		began = time.Now()
		r := s.run("recover", "--from", "lk1", "--off", "lk2", "--off", "lk3")
		if r.Code == 0 {
			break
		}
		if began.After(limit) { // it still had a master, or the others were starting
			s.T.Fatalf("gulm_tool recover: %s%s", r.Stdout, r.Stderr)
		}
	}
	command = time.Since(began)
	s.awaitVotes(s.Servers...)

	s.Must(s.Machine("fs01").PowerCut())
	ctx, cancel := context.WithTimeout(context.Background(), 10*patience)
	defer cancel()
	space, err := s.boot("fs01", 5).node.Join(ctx, "farm7:held", client.JoinOptions{})
	s.Must(err)
	_, err = space.Lock(ctx, "inode 1", client.EX)
	s.Must(err)
	return command, time.Since(began)
}
