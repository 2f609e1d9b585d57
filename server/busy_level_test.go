//go:build e2e

package server

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/state"
)

// TestS5_BusyStateDelaysNoHello: the level of another server is checked while a command takes long. The master may need
// a new connection to a standby before it can acknowledge a heartbeat.
func TestS5_BusyStateDelaysNoHello(t *testing.T) {
	applies, done := make(chan struct{}), make(chan struct{})
	defer close(done)
	s := &Server{machine: machine.New(func(*machine.Applied) {
		close(applies)
		<-done
	})}
	go s.machine.Apply(1, 1, codec.Encode(1, state.Check{}))
	<-applies

	checked := make(chan error, 1)
	go func() { checked <- s.checkLevel(s.machine.ClusterLevel()) }()
	select {
	case err := <-checked:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(10 * time.Second):
		t.Error("the check waits for the command")
	}
}
