//go:build e2e

package server

import (
	"errors"
	"testing"

	"lock_gulmd/proto/host"
)

// The identity decides whether a later login counts as a reboot, which replaces a fence.
func TestFillIdentity_FindsContainerAndMachine(t *testing.T) {
	t.Setenv("container", "test")
	want, err := host.BootID()
	o := Options{Machine: "m"}
	if err := errors.Join(err, o.fillIdentity()); err != nil {
		t.Fatal(err)
	}
	if !*o.Container || o.hardware != host.DescribeHardware("m", false) || o.BootID != want {
		t.Errorf("container %v, hardware %q, boot %q", *o.Container, o.hardware, o.BootID)
	}
}
