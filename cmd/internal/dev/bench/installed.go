package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
)

// installedPath is how applications reach the lock servers of an installed cluster.
const installedPath = "through gulm_noded with TLS"

// runInstalled repeats the workloads and faults on that path, with servers of its own. A ratio is to the direct
// connections without TLS that the other rows use.
func (s *suite) runInstalled(ctx context.Context) (err error) {
	servers, err := startServers(ctx, s.dir, localcluster.Config{Nodes: localcluster.Names("n", localNodes), TLS: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, servers.Close()) }()
	if err := servers.startDaemons(ctx); err != nil {
		return err
	}

	var loads []workload
	for _, c := range contests {
		loads = append(loads, workload{c.work, c.Load, options{wait: true}})
	}
	for _, w := range append(loads, features...) {
		direct := s.service(w.how)
		installed := &gulm{config: servers.daemonLogin, join: direct.join, wait: direct.wait}
		result, err := contest{Load: w.Load, services: []Service{installed, direct}, rounds: s.rounds, slice: s.slice}.run(ctx)
		if err != nil {
			return fmt.Errorf("%s, %s: %w", w.work, installedPath, err)
		}
		measured := rate(result.Services[0])
		if ratio := result.Services[1].Ratio; ratio != nil {
			measured += "; " + ratio.String() + " the direct rate"
		}
		s.add(Row{Work: w.work + ", " + installedPath, Target: "-", Measured: measured, Rival: "-"})
	}

	for _, fault := range s.faults() {
		o, err := measureOutages(ctx, &gulm{config: servers.daemonLogin}, servers, fault.how, fault.tries)
		if err != nil {
			return fmt.Errorf("%s, %s: %w", fault.work, installedPath, err)
		}
		s.add(Row{Work: fault.work + ", " + installedPath, Target: fault.target, Measured: spread(o), Rival: "-"})
	}
	return nil
}

// startDaemons starts the node daemons, and waits until they serve.
func (s *localServers) startDaemons(ctx context.Context) error {
	// An installed daemon has its run directory on a tmpfs. On ext4 each record that it replaces would be written to the servers' disk.
	s.inMemory, _ = os.MkdirTemp("/dev/shm", "lock_gulmd-bench-") // else the measurement includes those writes
	for _, name := range s.Nodes {
		if s.inMemory != "" {
			s.Machine(name).RunDir = filepath.Join(s.inMemory, name)
		}
		if _, err := s.Machine(name).StartNode(); err != nil {
			return err
		}
		if err := s.Machine(name).WaitNode(ctx); err != nil {
			return err
		}
	}
	return nil
}

// daemonLogin is login through the node's daemon.
func (s *localServers) daemonLogin(i int) client.Config {
	return client.Config{Socket: s.Machine(s.Nodes[i%len(s.Nodes)]).Socket()}
}
