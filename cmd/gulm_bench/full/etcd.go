package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"lock_gulmd/cmd/internal/bench"
	"lock_gulmd/cmd/internal/tool"
)

// etcd is a cluster of three etcd servers with their defaults.
type etcd struct {
	dir     string
	names   []string
	client  map[string]string // URLs
	peer    map[string]string
	running map[string]*exec.Cmd
}

// startEtcd is bench.Extras.StartRival.
func startEtcd(ctx context.Context, dir string) (bench.Rival, error) {
	if _, err := exec.LookPath("etcd"); err != nil {
		return nil, &tool.Advised{Err: err, Advice: "go -C cmd/gulm_bench/full build -o DIR/etcd go.etcd.io/etcd/server/v3, and add DIR to $PATH"}
	}
	dir, err := os.MkdirTemp(dir, "etcd-bench-")
	if err != nil {
		return nil, err
	}
	e := &etcd{dir: dir, client: map[string]string{}, peer: map[string]string{}, running: map[string]*exec.Cmd{}}
	for i := range 3 {
		name, host := fmt.Sprintf("e%d", i+1), fmt.Sprintf("127.0.0.%d", 241+i)
		e.names = append(e.names, name)
		for _, urls := range []map[string]string{e.client, e.peer} {
			l, listenErr := net.Listen("tcp", host+":0") // finds a free port
			if listenErr != nil {
				return nil, errors.Join(listenErr, e.Close())
			}
			urls[name] = "http://" + l.Addr().String()
			err = errors.Join(err, l.Close())
		}
	}
	for _, name := range e.names {
		err = errors.Join(err, e.start(name))
	}
	if err == nil {
		err = e.WaitReady(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

// start starts one server on its data.
func (e *etcd) start(name string) error {
	var cluster []string
	for _, n := range e.names {
		cluster = append(cluster, n+"="+e.peer[n])
	}
	log, err := os.OpenFile(filepath.Join(e.dir, name+".log"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // the process has its own copy
	cmd := exec.Command("etcd", "--name", name, "--data-dir", filepath.Join(e.dir, name), "--log-level", "warn",
		"--listen-client-urls", e.client[name], "--advertise-client-urls", e.client[name],
		"--listen-peer-urls", e.peer[name], "--initial-advertise-peer-urls", e.peer[name],
		"--initial-cluster", strings.Join(cluster, ","))
	cmd.Stdout, cmd.Stderr = log, log
	e.running[name] = cmd
	return cmd.Start()
}

// Name implements bench.Service.
func (e *etcd) Name() string { return "etcd" }

func (e *etcd) connect(names ...string) (*clientv3.Client, error) {
	var urls []string
	for _, name := range names {
		urls = append(urls, e.client[name])
	}
	return clientv3.New(clientv3.Config{Endpoints: urls, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
}

// Open implements bench.Service: each session has a connection and a lease.
func (e *etcd) Open(ctx context.Context, _ int) (bench.Session, error) {
	c, err := e.connect(e.names...)
	if err != nil {
		return nil, err
	}
	s, err := concurrency.NewSession(c)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &session{client: c, session: s}, nil
}

// session is one of concurrency, which cannot lock against itself: callers that share it exclude each other with a
// mutex of the process first.
type session struct {
	client  *clientv3.Client
	session *concurrency.Session
	local   sync.Map // *sync.Mutex by name
}

// Pair implements bench.Session.
func (s *session) Pair(ctx context.Context, name string, shared bool) error {
	if shared {
		return errors.New("concurrency.Mutex has no shared mode")
	}
	local, _ := s.local.LoadOrStore(name, &sync.Mutex{})
	local.(*sync.Mutex).Lock()
	defer local.(*sync.Mutex).Unlock()
	m := concurrency.NewMutex(s.session, "/gulm_bench/"+name)
	if err := s.repeat(ctx, m.Lock); err != nil {
		return err
	}
	return s.repeat(ctx, m.Unlock)
}

// repeat makes a call again until it succeeds: etcd's library returns an error while there is no master. Both calls may
// be repeated. It gives up when ctx or the session has ended.
func (s *session) repeat(ctx context.Context, call func(context.Context) error) error {
	for {
		err := call(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-s.session.Done():
			return err
		case <-time.After(time.Millisecond):
		}
	}
}

// Close implements bench.Session.
func (s *session) Close(context.Context) error {
	return errors.Join(s.session.Close(), s.client.Close())
}

// WaitReady implements bench.Servers.
func (e *etcd) WaitReady(ctx context.Context) error {
	for _, name := range e.names {
		if _, err := e.master(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// Master implements bench.Servers.
func (e *etcd) Master(ctx context.Context) (string, error) { return e.master(ctx, e.names...) }

// master returns the serving server according to the first of these that answers and knows one.
func (e *etcd) master(ctx context.Context, asked ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := e.connect(e.names...)
	if err != nil {
		return "", err
	}
	defer c.Close()
	for {
		for _, name := range asked {
			if master := e.masterBy(ctx, c, name); master != "" {
				return master, nil
			}
		}
		select {
		case <-ctx.Done():
			return "", fmt.Errorf("etcd has no quorum; its logs are in %s: %w", e.dir, ctx.Err())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// masterBy returns the name of the serving server according to one of them, "" if that does not know.
func (e *etcd) masterBy(ctx context.Context, c *clientv3.Client, name string) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	status, err := c.Status(ctx, e.client[name])
	if err != nil {
		return ""
	}
	members, err := c.MemberList(ctx)
	if err != nil {
		return ""
	}
	for _, m := range members.Members {
		if m.ID == status.Leader {
			return m.Name
		}
	}
	return ""
}

// Fail implements bench.Servers.
func (e *etcd) Fail(_ context.Context, server string, how bench.Fault) error {
	switch how {
	case bench.Kill:
		return e.kill(server)
	case bench.Stop:
		return e.running[server].Process.Signal(syscall.SIGSTOP)
	}
	return fmt.Errorf("etcd cannot fail by %s", how)
}

// kill ends a server, unless it has ended.
func (e *etcd) kill(server string) error {
	cmd := e.running[server]
	if cmd == nil || cmd.Process == nil || cmd.ProcessState != nil {
		return nil
	}
	err := cmd.Process.Kill()
	_ = cmd.Wait() // says that it was killed
	return err
}

// Restart implements bench.Servers.
func (e *etcd) Restart(server string) error { return errors.Join(e.kill(server), e.start(server)) }

// Close implements bench.Servers.
func (e *etcd) Close() error {
	var err error
	for _, name := range e.names {
		err = errors.Join(err, e.kill(name))
	}
	return errors.Join(err, os.RemoveAll(e.dir))
}
