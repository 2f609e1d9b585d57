package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
)

// localServers are three lock servers for measurements, with their data in a temporary directory.
type localServers struct {
	*localcluster.Cluster
	// inMemory has the run directories of the node daemons, "" if they are beside the data.
	inMemory string
	// daemons are the nodes whose daemons run.
	daemons []string
}

// Fault is a way in which a lock server fails.
type Fault string

// The faults of lock servers.
const (
	// Kill ends the process with SIGKILL.
	Kill Fault = "kill"
	// Stop stops the process with SIGSTOP, as if its machine were cut off.
	Stop Fault = "stop"
	// Shutdown is that of an operator.
	Shutdown Fault = "shutdown"
)

// startServers starts them with data in a new directory below dir, "" for the system's temporary one, and waits
// until all vote. cfg gives the nodes, and whether to use TLS. The caller must call Close.
func startServers(ctx context.Context, dir string, cfg localcluster.Config) (*localServers, error) {
	dir, err := os.MkdirTemp(dir, "lock_gulmd-bench-")
	if err != nil {
		return nil, err
	}
	cfg.Dir, cfg.Self = dir, ownBinaries
	// The power switch knows no server, and a rehearsal of all fence devices would disturb the measurement.
	cfg.Settings = `fence_servers = "no" fence_rehearsal_interval = 0.0`
	c, err := localcluster.New(cfg)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	s := &localServers{Cluster: c}
	if err = c.StartServers(); err == nil {
		err = c.WaitReady(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// login returns the settings with which a process logs in as the node with index i.
func (s *localServers) login(i int) client.Config {
	return s.Machine(s.Nodes[i%len(s.Nodes)]).ClientConfig()
}

// startDaemons starts the node daemons of the first nodes, and waits until they serve.
func (s *localServers) startDaemons(ctx context.Context) error {
	// An installed daemon has its run directory on a tmpfs. On ext4 each record that it replaces would be written to the servers' disk.
	s.inMemory, _ = os.MkdirTemp("/dev/shm", "lock_gulmd-bench-") // else the measurement includes those writes
	s.daemons = s.Nodes[:min(len(s.Nodes), localNodes)]
	for _, name := range s.daemons {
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

// daemonLogin is login through a node daemon.
func (s *localServers) daemonLogin(i int) client.Config {
	return client.Config{Socket: s.Machine(s.daemons[i%len(s.daemons)]).Socket()}
}

// Fail makes a server fail.
func (s *localServers) Fail(ctx context.Context, server string, how Fault) error {
	switch how {
	case Kill:
		s.Process(server).Kill()
		return nil
	case Stop:
		return s.Process(server).Signal(syscall.SIGSTOP)
	case Shutdown:
		conn, err := s.Machine(server).Dial()
		if err != nil {
			return err
		}
		_, err = gulmv1.NewAdminServiceClient(conn).Shutdown(ctx, &gulmv1.ShutdownRequest{})
		return errors.Join(err, conn.Close())
	}
	return fmt.Errorf("no such fault: %q", how)
}

// Continue lets a stopped server go on.
func (s *localServers) Continue(server string) error {
	return s.Process(server).Signal(syscall.SIGCONT)
}

// Restart starts a server that has failed, on its data. What is left of its process is killed.
func (s *localServers) Restart(server string) error {
	s.Process(server).Kill()
	_, err := s.Machine(server).StartServer()
	return err
}

// Memory returns the resident memory of a server's process in bytes.
func (s *localServers) Memory(server string) (int64, error) {
	stat, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(s.Process(server).Pid()), "stat"))
	if err != nil {
		return 0, err
	}
	const residentPages = 24
	pages, err := strconv.ParseInt(host.StatFields(string(stat))[residentPages], 10, 64)
	return pages * int64(os.Getpagesize()), err
}

// Close kills the servers and removes their folder.
func (s *localServers) Close() error {
	s.Cluster.Close()
	return errors.Join(os.RemoveAll(s.Dir), os.RemoveAll(s.inMemory))
}
