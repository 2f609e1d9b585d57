package soak

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"time"
)

const (
	// statusPeriod is the pause between two looks at the load's progress.
	statusPeriod = 2 * time.Second
	// falseWellLimit is how many times in a row gulm_tool may say "All is well" while the load gets no lock. It is a
	// count, so a host that stands still does not use it up; it takes at least 30 s.
	falseWellLimit = 15
)

// statusCheck checks that "All is well" does not persist while a free lock cannot be taken.
type statusCheck struct {
	// progressed reports whether a free lock was granted since its last call.
	progressed func() bool
	// isWell runs gulm_tool status.
	isWell func() bool
	// falseWell counts the looks in a row at which isWell was true, and progressed was not.
	falseWell int
}

// look checks once. The status is only read while there is no progress.
func (c *statusCheck) look() error {
	if c.progressed() || !c.isWell() {
		c.falseWell = 0
		return nil
	}
	if c.falseWell++; c.falseWell < falseWellLimit {
		return nil
	}
	return fmt.Errorf("gulm_tool status said \"All is well\" %d times in a row, while a node got no free lock", c.falseWell)
}

// checkWell returns an error unless gulm_tool says that all is well.
func (s *soak) checkWell(ctx context.Context) error {
	_, err := s.tool(ctx, "status", "--check")
	return err
}

// watchStatus runs the check until ctx ends. No other caller wants the locks of a load.
func (s *soak) watchStatus(ctx context.Context) error {
	disk, err := os.Open(s.Path(sharedFile))
	if err != nil {
		return err
	}
	defer func() { _ = disk.Close() }()
	var seen int64
	check := statusCheck{
		isWell: func() bool { return s.checkWell(ctx) == nil },
		progressed: func() bool {
			from := seen
			seen, _ = s.sharedSize() // awaitRecovery reports that error
			return checkWriters(io.NewSectionReader(disk, from, math.MaxInt64-from), s.loads) == nil
		},
	}
	for sleep(ctx, statusPeriod) == nil {
		if err := check.look(); err != nil {
			return err
		}
	}
	return nil
}
