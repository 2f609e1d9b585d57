package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"time"

	"github.com/go-redsync/redsync/v4"
	syncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"lock_gulmd/cmd/internal/dev/bench"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/tool"
)

const (
	// redlockExpiry is long enough that no lock expires on an overloaded host.
	redlockExpiry = time.Minute
	// redlockTries lets a caller retry for about that long.
	redlockTries = 400
	// redlockConnections is the most that a session opens to one server. Each call in progress needs its own.
	redlockConnections = 64
)

// redlock is three independent Redis servers that sync each write before they reply, used through redsync.
type redlock struct{ *servers }

func startRedlock(ctx context.Context, dir string) (bench.Rival, error) {
	if _, err := exec.LookPath("redis-server"); err != nil {
		return nil, &tool.Advised{Err: err, Advice: "install Debian's package redis-server"}
	}
	logging.Disable() // the library would print each refused probe
	s, err := startServers(ctx, dir, program{name: "Redlock", command: redisCommand, probe: probeRedis})
	if err != nil {
		return nil, err
	}
	return redlock{s}, nil
}

func redisCommand(m *localcluster.Machine, _ []*localcluster.Machine) (*exec.Cmd, error) {
	host, port, err := net.SplitHostPort(m.Core)
	return exec.Command("redis-server", "--bind", host, "--port", port, "--dir", m.DataDir,
		"--appendonly", "yes", "--appendfsync", "always", "--save", ""), err
}

func probeRedis(ctx context.Context, address string) (leads bool, err error) {
	c := redis.NewClient(&redis.Options{Addr: address, ContextTimeoutEnabled: true})
	defer c.Close()
	return false, c.Ping(ctx).Err()
}

// Queues implements bench.Rival: a caller that finds the lock taken sleeps for 50 to 250 ms and tries again.
func (r redlock) Queues() bool { return false }

// Open implements bench.Service: a session is a pool of connections to each server.
func (r redlock) Open(context.Context, int) (bench.Session, error) {
	var clients []*redis.Client
	var pools []syncredis.Pool
	for _, address := range r.addresses() {
		c := redis.NewClient(&redis.Options{Addr: address, PoolSize: redlockConnections})
		clients, pools = append(clients, c), append(pools, goredis.NewPool(c))
	}
	locks := redsync.New(pools...)
	return &session{
		lock: func(ctx context.Context, name string) (func() error, error) {
			m := locks.NewMutex("gulm_bench/"+name, redsync.WithExpiry(redlockExpiry), redsync.WithTries(redlockTries))
			return func() error {
				if released, err := m.UnlockContext(ctx); !released {
					return fmt.Errorf("no majority has released %s: %w", name, err)
				}
				return nil
			}, m.LockContext(ctx)
		},
		close: func() (err error) {
			for _, c := range clients {
				err = errors.Join(err, c.Close())
			}
			return err
		},
	}, nil
}
