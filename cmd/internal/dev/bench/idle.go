package bench

import (
	"context"
	"errors"
	"time"

	"lock_gulmd/client"
)

// cpuClock returns the CPU time that some processes have used so far.
type cpuClock func() (time.Duration, error)

// runIdle measures what the servers of all services cost while each node only keeps a session.
func (s *suite) runIdle(ctx context.Context) (err error) {
	nodes, daemons := len(s.servers.Nodes), len(s.servers.daemons)
	own, err := open(ctx, &gulm{config: func(i int) client.Config { return s.servers.login(daemons + i) }}, nodes-daemons)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, own.close(ctx)) }()
	clocks := []cpuClock{s.servers.ServersCPU}
	for _, rival := range s.rivals {
		theirs, openErr := open(ctx, rival, nodes)
		if openErr != nil {
			return openErr
		}
		defer func() { err = errors.Join(err, theirs.close(ctx)) }()
		clocks = append(clocks, rival.ServersCPU)
	}

	const slices = 3 // by default that is the time between two probes of the lock servers
	percents, err := measureIdle(ctx, clocks, 1+s.rounds, slices*s.slice)
	if err != nil {
		return err
	}
	for i := range percents {
		percents[i] = percents[i][1:] // the first round has the work that follows a start
	}
	ofCore := func(rounds []float64) string { return digits(median(rounds)) + " % of a core" }
	row := Row{Work: "CPU time of three idle servers, " + countOf(nodes, "node"), Target: "0.8 x etcd", Measured: ofCore(percents[0]), Rival: "-"}
	for i, rival := range s.rivals {
		s.setLead(&row, rival.Name(), ofCore(percents[i+1]), compare(percents[i+1], percents[0]))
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
