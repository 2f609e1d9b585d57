package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/dev/bench"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/proto/timing"
)

const (
	// readyLimit is how long the servers of a rival may take to start or to elect a master.
	readyLimit = 90 * time.Second
	// probeLimit bounds one question to one server.
	probeLimit = 2 * time.Second
	// logTail is how much of a server's log an error quotes, in bytes.
	logTail = 1000
)

// program describes the server of another lock service.
type program struct {
	name string
	// command prepares the machine's data directory, which exists, and returns the command that runs its server.
	// The server takes clients at Core, and may listen on Raft and HTTP.
	command func(m *localcluster.Machine, all []*localcluster.Machine) (*exec.Cmd, error)
	// probe returns an error unless the server at this address serves clients.
	probe func(ctx context.Context, address string) (leads bool, err error)
}

// servers are three servers of a program, on the loopback addresses of a local cluster that runs nothing else.
type servers struct {
	program
	cluster  *localcluster.Cluster
	machines []*localcluster.Machine
}

// startServers starts them with their data in a new directory below dir, and waits until all serve.
func startServers(ctx context.Context, dir string, p program) (*servers, error) {
	dir, err := os.MkdirTemp(dir, p.name+"-bench-")
	if err != nil {
		return nil, err
	}
	cluster, err := localcluster.New(localcluster.Config{Dir: dir, Servers: localcluster.Names("server", 3)})
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	s := &servers{program: p, cluster: cluster}
	for _, name := range cluster.Servers {
		s.machines = append(s.machines, cluster.Machine(name))
	}
	for _, name := range cluster.Servers {
		err = errors.Join(err, s.Restart(name))
	}
	if err == nil {
		err = s.WaitReady(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Name implements bench.Service.
func (s *servers) Name() string { return s.name }

// ServersCPU implements bench.Rival.
func (s *servers) ServersCPU() (time.Duration, error) { return s.cluster.ServersCPU() }

// addresses returns where the servers take clients.
func (s *servers) addresses() (all []string) {
	for _, m := range s.machines {
		all = append(all, m.Core)
	}
	return all
}

// poll repeats check until it succeeds. It gives up at once if a server has exited.
func (s *servers) poll(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, readyLimit)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, probeLimit)
		err := check(attempt)
		cancel()
		if err == nil {
			return nil
		}
		for _, m := range s.machines {
			if p := m.Server(); !p.Running() {
				log := strings.TrimSpace(p.Log())
				return fmt.Errorf("%s: %s has exited: %s", s.name, m.Name, log[max(0, len(log)-logTail):])
			}
		}
		if !timing.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("%s is not ready: %v: %w", s.name, err, ctx.Err())
		}
	}
}

// WaitReady implements bench.Servers.
func (s *servers) WaitReady(ctx context.Context) error {
	return s.poll(ctx, func(ctx context.Context) error {
		for _, m := range s.machines {
			if _, err := s.probe(ctx, m.Core); err != nil {
				return fmt.Errorf("%s: %w", m.Name, err)
			}
		}
		return nil
	})
}

// Master implements bench.Servers.
func (s *servers) Master(ctx context.Context) (name string, err error) {
	err = s.poll(ctx, func(ctx context.Context) error {
		for _, m := range s.machines {
			if leads, err := s.probe(ctx, m.Core); err == nil && leads {
				name = m.Name
				return nil
			}
		}
		return errors.New("no server is the master")
	})
	return name, err
}

// masterAddress returns the master's address. A client of lock_gulmd talks to it directly, so a rival's client is spared the
// hop from a follower too.
func (s *servers) masterAddress(ctx context.Context) (string, error) {
	name, err := s.Master(ctx)
	if err != nil {
		return "", err
	}
	return s.cluster.Machine(name).Core, nil
}

// Fail implements bench.Servers.
func (s *servers) Fail(_ context.Context, server string, how bench.Fault) error {
	switch how {
	case bench.Kill:
		s.cluster.Process(server).Kill()
		return nil
	case bench.Stop:
		return s.cluster.Process(server).Signal(syscall.SIGSTOP)
	}
	return fmt.Errorf("%s cannot fail by %s", s.name, how)
}

// Restart implements bench.Servers.
func (s *servers) Restart(server string) error {
	s.cluster.Process(server).Kill()
	m := s.cluster.Machine(server)
	if err := os.MkdirAll(m.DataDir, 0o700); err != nil {
		return err
	}
	cmd, err := s.command(m, s.machines)
	if err == nil {
		_, err = m.Start(server, cmd)
	}
	return err
}

// Close implements bench.Servers.
func (s *servers) Close() error {
	s.cluster.Close()
	return os.RemoveAll(s.cluster.Dir)
}

// session is a bench.Session of a rival. Its callers must use different locks: in etcd they would share one.
type session struct {
	// lock waits for an exclusive lock. unlock returns when the servers have confirmed the release.
	lock  func(ctx context.Context, name string) (unlock func() error, err error)
	close func() error
}

// Pair implements bench.Session.
func (s *session) Pair(ctx context.Context, name string, shared bool) error {
	if shared {
		return errors.New("the lock has no shared mode")
	}
	unlock, err := s.lock(ctx, name)
	if err != nil {
		return err
	}
	return unlock()
}

// Close implements bench.Session.
func (s *session) Close(context.Context) error { return s.close() }
