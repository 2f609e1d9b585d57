package session_test

import (
	"flag"
	"os"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestMain(m *testing.M) {
	flag.Parse()
	proctest.TuneForSimulation()
	os.Exit(m.Run())
}
