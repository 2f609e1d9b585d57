//go:build e2e

package noded

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// wantListedWhileStuck checks that the daemon answers for a program that has exited until it can update a file.
func (d *direct) wantListedWhileStuck(file string, exit func()) {
	d.t.Helper()
	path := filepath.Join(d.n1.runDir, file)
	d.must(errors.Join(os.RemoveAll(path), os.MkdirAll(filepath.Join(path, "obstacle"), 0o700)))
	exit()
	for _, want := range []int{1, 0} {
		time.Sleep(10 * time.Second)
		if got := client.Internal().Daemon(new(d.config())).Programs(); len(got) != want {
			d.t.Fatalf("the daemon reports the sessions %v, want %d of them", got, want)
		}
		d.must(os.RemoveAll(path))
	}
}

func TestSession_IsListedUntilItsOrphansAreRecorded(t *testing.T) {
	withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
		d := &direct{outage: g.outage, n1: g.machine("n1")}
		d.findDaemon()
		d.wantListedWhileStuck("watchdog-idle", g.hold(client.KeepLocks).exit)
	})
}
