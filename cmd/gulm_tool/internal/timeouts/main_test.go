package timeouts

import (
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestMain(m *testing.M) {
	proctest.TuneForSimulation()
	m.Run()
}
