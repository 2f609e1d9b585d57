package localcluster

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// CPU returns the CPU time that the process has used. /proc counts in steps of 10 ms, which is more than an idle second costs.
func (p *Process) CPU() (time.Duration, error) {
	// This is the result of clock_getcpuclockid(3): the complement of the process ID, and the kind of clock.
	const kindBits, schedulerClock = 3, 2
	var used unix.Timespec
	if err := unix.ClockGettime(^int32(p.Pid())<<kindBits|schedulerClock, &used); err != nil {
		return 0, fmt.Errorf("CPU time of process %d: %w", p.Pid(), err)
	}
	return time.Duration(used.Nano()), nil
}

// ServersCPU returns the CPU time that the present processes of all servers have used.
func (c *Cluster) ServersCPU() (sum time.Duration, err error) {
	for _, name := range c.Servers {
		used, err := c.Process(name).CPU()
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}
