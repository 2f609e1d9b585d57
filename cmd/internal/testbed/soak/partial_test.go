//go:build e2e

package soak

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestDelayPackets_KeepsOrderAndAddsTheDelayOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kernel, device := net.Pipe()
		count := make(chan int)
		go func() { count <- delayPackets(device, time.Second) }()
		began := time.Now()
		for _, packet := range []string{"\x45a", "\x60b", "\x45c"} {
			_, err := io.WriteString(kernel, packet)
			wantError(t, "write", err, "")
		}
		got := make([]byte, 4)
		_, err := io.ReadFull(kernel, got)
		wantError(t, "read", errors.Join(err, kernel.Close()), "")
		if n := <-count; n != 2 || string(got) != "\x45a\x45c" || time.Since(began) != time.Second {
			t.Errorf("%d packets %q after %v", n, got, time.Since(began))
		}
	})
}

func TestCheckWhileWell(t *testing.T) {
	failure := errors.New("lk1 ran no job")
	for name, test := range map[string]struct {
		before, after bool
		job           error
		want          string
	}{
		"jobs run":         {true, true, nil, ""},
		"a known problem":  {false, true, failure, ""},
		"a new problem":    {true, false, failure, ""},
		"a hidden problem": {true, true, failure, "passes, but lk1 ran no job"},
	} {
		well := test.before
		err := checkWhileWell(func() bool { return well }, func() error {
			well = test.after
			return test.job
		})
		wantError(t, name, err, test.want)
	}
}

func TestPromisesSpare(t *testing.T) {
	for status, want := range map[string]bool{
		"All is well.\n  Locks are granted. Quorum\n  survives 1 server failure.": true,
		"Quorum survives 1 more failure.":                                         true,
		"Quorum survives 0 server failures.":                                      false,
		"One more failure loses quorum.":                                          false,
	} {
		if promisesSpare(status) != want {
			t.Errorf("%q: want %v", status, want)
		}
	}
}

func TestParseOptions_WitnessLeavesOutWhatNeedsItsFence(t *testing.T) {
	parse := func(faults string) (options, error) {
		return parseOptions(strings.Fields("--layout witness --faults "+faults), io.Discard)
	}
	for faults, want := range map[string]int{"partial": len(partialKinds), "all": len(kinds) - len(fencesServers)} {
		o, err := parse(faults)
		if err != nil || len(o.kinds) != want || !slices.ContainsFunc(o.kinds, kind.isPartial) {
			t.Errorf("%s: %d kinds, %v; want %d", faults, len(o.kinds), err, want)
		}
	}
	_, err := parse("kill-app,fence-power-cut")
	wantError(t, "a kind that is named", err, "fence-power-cut needs a fence method")
}
