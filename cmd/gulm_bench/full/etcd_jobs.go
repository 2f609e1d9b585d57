package main

import (
	"context"
	"errors"
	"os/exec"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"lock_gulmd/cmd/internal/dev/bench"
)

// etcdJobs is etcd as a bench.JobService. An election and "etcdctl lock" of one name share a queue: both wait for the earlier keys below it.
type etcdJobs struct {
	*etcd
	master string
	// candidates share this connection, as those of lock_gulmd share that of their node daemon.
	client *clientv3.Client
}

// Jobs implements bench.JobRival.
func (e *etcd) Jobs(ctx context.Context) (bench.JobService, func() error, error) {
	master, err := e.masterAddress(ctx)
	if err != nil {
		return nil, nil, err
	}
	c, err := e.connect(master)
	if err != nil {
		return nil, nil, err
	}
	return etcdJobs{e, master, c}, c.Close, nil
}

// Lead implements bench.JobService.
func (j etcdJobs) Lead(ctx context.Context, name, value string, lead func()) error {
	lease, err := concurrency.NewSession(j.client, concurrency.WithContext(ctx))
	if err != nil {
		return err
	}
	if err = concurrency.NewElection(lease, name).Campaign(ctx, value); err == nil {
		lead()
	}
	return errors.Join(err, lease.Close())
}

// Watch implements bench.JobService.
func (j etcdJobs) Watch(ctx context.Context, name string, _ int, saw func(value string)) error {
	c, err := j.connect(j.master)
	if err != nil {
		return err
	}
	defer c.Close()
	// An Election needs a session only for its connection. An ended one spares etcd the renewals, which no watcher of lock_gulmd sends.
	lease, err := concurrency.NewSession(c, concurrency.WithContext(ctx))
	if err != nil {
		return err
	}
	if err := lease.Close(); err != nil {
		return err
	}
	for leader := range concurrency.NewElection(lease, name).Observe(ctx) {
		saw(string(leader.Kvs[0].Value))
	}
	return errors.Join(errors.New("etcd has ended the watch"), ctx.Err())
}

// Job implements bench.JobService.
func (j etcdJobs) Job(ctx context.Context, name string, _ int, argv ...string) *exec.Cmd {
	args := []string{"--endpoints", "https://" + j.master, "--cert", j.cert, "--key", j.key, "--cacert", j.cert, "lock", name, "--"}
	return exec.CommandContext(ctx, "etcdctl", append(args, argv...)...)
}

// Waiting implements bench.JobService.
func (j etcdJobs) Waiting(ctx context.Context, name string) (int, error) {
	keys, err := j.client.Get(ctx, name+"/", clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return int(keys.Count) - 1, nil
}

// Python implements bench.JobService with etcd's HTTP gateway, on one connection and one lease.
func (j etcdJobs) Python(ctx context.Context, script string) *exec.Cmd {
	const pair = `
import base64, http.client, json, ssl, sys
master, cert, key = sys.argv[1:]
tls = ssl.create_default_context(cafile=cert)
tls.load_cert_chain(cert, key)
etcd = http.client.HTTPSConnection(master, context=tls)
def call(path, **body):
    etcd.request("POST", "/v3/" + path, json.dumps(body))
    response = etcd.getresponse()
    answer = json.load(response)
    if response.status != 200:
        sys.exit(f"{path}: {answer}")
    return answer
lease = call("lease/grant", TTL=600)["ID"]
def pair(name):
    call("lock/unlock", key=call("lock/lock", name=base64.b64encode(name.encode()).decode(), lease=lease)["key"])
`
	return exec.CommandContext(ctx, "python3", "-c", pair+script, j.master, j.cert, j.key)
}
