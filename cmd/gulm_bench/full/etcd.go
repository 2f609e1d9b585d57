package main

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"lock_gulmd/cmd/internal/dev/bench"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/tool"
)

// etcdAttempt is the deadline of each call while failover is measured. Without one, a request that was forwarded to
// the lost master waits for the server's own timeout of 7 s, long after the election.
const etcdAttempt = 100 * time.Millisecond

// etcd is a cluster of three etcd servers with their defaults, used through concurrency.Mutex.
type etcd struct {
	*servers
	// impatient sessions know all servers and retry after etcdAttempt. They would lose their place in a queue.
	impatient bool
}

func startEtcd(ctx context.Context, dir string) (bench.Rival, error) {
	if _, err := exec.LookPath("etcd"); err != nil {
		return nil, &tool.Advised{Err: err, Advice: "go -C cmd/gulm_bench/full build -o DIR/etcd go.etcd.io/etcd/server/v3, and add DIR to $PATH"}
	}
	s, err := startServers(ctx, dir, program{name: "etcd", command: etcdCommand, probe: probeEtcd})
	if err != nil {
		return nil, err
	}
	return &etcd{servers: s}, nil
}

func etcdCommand(m *localcluster.Machine, all []*localcluster.Machine) (*exec.Cmd, error) {
	var cluster []string
	for _, other := range all {
		cluster = append(cluster, other.Name+"=http://"+other.Raft)
	}
	return exec.Command("etcd", "--name", m.Name, "--data-dir", m.DataDir, "--log-level", "warn",
		"--listen-client-urls", "http://"+m.Core, "--advertise-client-urls", "http://"+m.Core,
		"--listen-peer-urls", "http://"+m.Raft, "--initial-advertise-peer-urls", "http://"+m.Raft,
		"--initial-cluster", strings.Join(cluster, ",")), nil
}

func connectEtcd(addresses ...string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: addresses, Logger: zap.NewNop()})
}

func probeEtcd(ctx context.Context, address string) (leads bool, err error) {
	c, err := connectEtcd(address)
	if err != nil {
		return false, err
	}
	defer c.Close()
	status, err := c.Status(ctx, address)
	if err != nil {
		return false, err
	}
	if status.Leader == 0 {
		return false, errors.New("no master")
	}
	return status.Leader == status.Header.MemberId, nil
}

// Queues implements bench.Rival.
func (e *etcd) Queues() bool { return true }

// Impatient implements bench.Failover.
func (e *etcd) Impatient() bench.Service { return &etcd{servers: e.servers, impatient: true} }

// Open implements bench.Service: each session has a connection and a lease.
func (e *etcd) Open(ctx context.Context, _ int) (bench.Session, error) {
	addresses := e.addresses()
	if !e.impatient {
		master, err := e.masterAddress(ctx)
		if err != nil {
			return nil, err
		}
		addresses = []string{master}
	}
	c, err := connectEtcd(addresses...)
	if err != nil {
		return nil, err
	}
	lease, err := concurrency.NewSession(c, concurrency.WithContext(ctx))
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &session{
		lock: func(ctx context.Context, name string) (func() error, error) {
			m := concurrency.NewMutex(lease, "/gulm_bench/"+name)
			return func() error { return e.repeat(ctx, lease, m.Unlock) }, e.repeat(ctx, lease, m.Lock)
		},
		close: func() error { return errors.Join(lease.Close(), c.Close()) },
	}, nil
}

// repeat makes a call again until it succeeds: etcd's library returns an error while there is no master. Lock and
// Unlock may be repeated. It gives up when ctx or the lease has ended.
func (e *etcd) repeat(ctx context.Context, lease *concurrency.Session, call func(context.Context) error) error {
	for {
		err := e.attempt(ctx, call)
		if err == nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-lease.Done():
			return err
		case <-time.After(time.Millisecond):
		}
	}
}

func (e *etcd) attempt(ctx context.Context, call func(context.Context) error) error {
	if !e.impatient {
		return call(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, etcdAttempt)
	defer cancel()
	return call(ctx)
}
