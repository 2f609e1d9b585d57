package bench

import (
	"context"
	"fmt"
	"time"
)

// idleWork names the row of runIdle.
const idleWork = "three idle servers: CPU"

// cpuClock returns the CPU time that some processes have used so far.
type cpuClock func() (time.Duration, error)

// runIdle measures what the servers of all services cost without a session. The ratio is to etcd, which does the same work.
func (s *suite) runIdle(ctx context.Context) error {
	clocks := []cpuClock{s.servers.ServersCPU}
	for _, rival := range s.rivals {
		clocks = append(clocks, rival.ServersCPU)
	}
	const slices = 3 // servers do some of their work only every few seconds
	percents, err := measureIdle(ctx, clocks, s.rounds, slices*s.slice)
	if err != nil {
		return fmt.Errorf("%s: %w", idleWork, err)
	}
	ofCore := func(rounds []float64) string { return digits(median(rounds)) + " % of a core" }
	row := Row{Work: idleWork, Target: "at most 1 x etcd", Measured: ofCore(percents[0]), Rival: "-"}
	for i, rival := range s.rivals {
		s.setRival(&row, rival.Name(), ofCore(percents[i+1]))
		if ratio := compare(percents[0], percents[i+1]); ratio != nil && rival.Name() == "etcd" {
			row.Measured = ratio.String() + ": " + row.Measured
		}
	}
	s.add(row)
	return nil
}

// measureIdle returns for each clock the percent of a core in each round. All clocks are read over the same time.
func measureIdle(ctx context.Context, clocks []cpuClock, rounds int, length time.Duration) ([][]float64, error) {
	percents := make([][]float64, len(clocks))
	err := parallel(len(clocks), len(clocks), func(i int) error {
		for range rounds {
			began := time.Now()
			used, err := clocks[i].during(func() error { return sleep(ctx, length) })
			if err != nil {
				return err
			}
			percents[i] = append(percents[i], 100*used.Seconds()/time.Since(began).Seconds())
		}
		return nil
	})
	return percents, err
}

// during returns how far the clock advances while do runs.
func (c cpuClock) during(do func() error) (time.Duration, error) {
	before, err := c()
	if err != nil {
		return 0, err
	}
	if err := do(); err != nil {
		return 0, err
	}
	after, err := c()
	return after - before, err
}
