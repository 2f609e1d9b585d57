package proctest

import (
	"syscall"
	"testing"
)

// WithoutDescriptors runs do while this process can open no file. The test must not be parallel.
func WithoutDescriptors(t testing.TB, do func()) {
	t.Helper()
	var before syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &before); err != nil {
		t.Fatal(err)
	}
	set := func(limit syscall.Rlimit) {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
			t.Fatal(err)
		}
	}
	set(syscall.Rlimit{Max: before.Max})
	defer set(before)
	do()
}
