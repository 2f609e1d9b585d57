package host

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"testing"
)

func TestProcess_ThisProcess(t *testing.T) {
	s, err := Process(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	if s.Parent != os.Getppid() || s.Group != syscall.Getpgrp() || s.Start == 0 || s.Ended() {
		t.Errorf("read %+v, want parent %d and group %d of a running process", s, os.Getppid(), syscall.Getpgrp())
	}
	if !IsRunning(os.Getpid()) {
		t.Error("this process counts as ended")
	}
}

func TestProcess_MissingProcess(t *testing.T) {
	const tooHigh = 1 << 30 // above the highest process number of the kernel
	if _, err := Process(tooHigh); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("error %v, want fs.ErrNotExist", err)
	}
	if IsRunning(tooHigh) {
		t.Error("a missing process counts as running")
	}
}

func TestParse(t *testing.T) {
	const rest = " 1 7 7 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 4711 0"
	for _, tt := range []struct {
		name, text string
		want       ProcessStat
		ok         bool
	}{
		{"plain", "8 (sleep) S" + rest, ProcessStat{'S', 1, 7, 4711}, true},
		{"brackets in the name", "8 (a) Z (b) c) Z" + rest, ProcessStat{'Z', 1, 7, 4711}, true},
		{"no name", "8 sleep S" + rest, ProcessStat{}, false},
		{"too short", "8 (sleep) S 1 7", ProcessStat{}, false},
		{"group is no number", "8 (sleep) S 1 x 7 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 4711 0", ProcessStat{}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, err := parse([]byte(tt.text))
			if got != tt.want || (err == nil) != tt.ok {
				t.Errorf("read %+v, %v; want %+v", got, err, tt.want)
			}
		})
	}
}
