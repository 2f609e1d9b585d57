//go:build e2e

package console

import (
	"testing"
	"time"
)

// A frozen server wakes up in the former term, and for a moment it still sees that master.
func TestConsole_MeasuresTheOutageOfFrozenServers(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	master, standbys := c.roles(b)
	b.visit(c.console(standbys[0]))
	time.Sleep(2 * time.Second) // each server looks for the master once per second
	resume := c.hang(master, standbys[1])
	time.Sleep(20 * time.Second)
	resume()
	b.says("#hour", "There was no master for")
	b.isWell()
	b.redraws()
	b.has("#hour", `There was no master for about (19 s|[2-5]\d s|\d+ min)`)
}
