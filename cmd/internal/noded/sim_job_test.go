package noded

import (
	"testing"

	"lock_gulmd/client"
)

// outage is a cluster with two node daemons, whose lock servers are about to lose power.
type outage struct {
	*simulation
	t *testing.T
}

// job is an application with a lock.
type job struct {
	*simulated
	machine *machine
	node    *client.Node
}

// exec replaces the application by a command that keeps the lock.
func (j *job) exec() {
	j.host.Crash()
	_ = j.node.Close()
}

func (j *job) exit() {
	j.machine.end(j.simulated)
	_ = j.node.Close()
}

// leaveChildren ends the application, whose children keep the family file locked.
func (j *job) leaveChildren() { j.machine.end(j.simulated) }

// muteHolders are the ways in which an application keeps its lock without a stream.
var muteHolders = map[string]func(*job){
	"exec":     (*job).exec,
	"stopped":  func(j *job) { j.pause() },
	"children": (*job).leaveChildren,
}
