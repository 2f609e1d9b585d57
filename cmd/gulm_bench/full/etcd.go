package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"lock_gulmd/cmd/internal/dev/bench"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/identity"
)

// etcdAttempt is the deadline of each call while failover is measured. Without one, a request that was forwarded to
// the lost master waits for the server's own timeout of 7 s, long after the election.
const etcdAttempt = 100 * time.Millisecond

// etcd is a cluster of three etcd servers with their defaults and mutual TLS, used through concurrency.Mutex.
type etcd struct {
	*servers
	// cert and key are the files of what tls has.
	cert, key string
	tls       *tls.Config
	// impatient sessions know all servers and retry after etcdAttempt. They would lose their place in a queue.
	impatient bool
}

func startEtcd(ctx context.Context, dir string) (bench.Rival, error) {
	if _, err := exec.LookPath("etcd"); err != nil {
		return nil, &tool.Advised{Err: err, Advice: "go -C cmd/gulm_bench/full build -o DIR/etcd go.etcd.io/etcd/server/v3, and add DIR to $PATH"}
	}
	e := &etcd{}
	var err error
	if e.servers, err = startServers(ctx, dir, program{name: "etcd", command: e.command, probe: e.probe}); err != nil {
		return nil, err
	}
	return e, nil
}

func (e *etcd) command(m *localcluster.Machine, all []*localcluster.Machine) (*exec.Cmd, error) {
	if e.tls == nil {
		if err := e.createCertificate(all); err != nil {
			return nil, err
		}
	}
	var cluster []string
	for _, other := range all {
		cluster = append(cluster, other.Name+"=https://"+other.Raft)
	}
	return exec.Command("etcd", "--name", m.Name, "--data-dir", m.DataDir, "--log-level", "warn",
		"--listen-client-urls", "https://"+m.Core, "--advertise-client-urls", "https://"+m.Core,
		"--listen-peer-urls", "https://"+m.Raft, "--initial-advertise-peer-urls", "https://"+m.Raft,
		"--cert-file", e.cert, "--key-file", e.key, "--trusted-ca-file", e.cert, "--client-cert-auth",
		"--peer-cert-file", e.cert, "--peer-key-file", e.key, "--peer-trusted-ca-file", e.cert, "--peer-client-cert-auth",
		"--initial-cluster", strings.Join(cluster, ",")), nil
}

// createCertificate gives all servers and clients one self-signed certificate, with the kind of key that lock_gulmd uses.
func (e *etcd) createCertificate(all []*localcluster.Machine) error {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "etcd"}, NotBefore: time.Now(), NotAfter: time.Now().AddDate(0, 0, 1),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, // the source of the servers' connections
	}
	for _, m := range all {
		template.IPAddresses = append(template.IPAddresses, net.ParseIP(m.IP))
	}
	key, err := identity.NewKey()
	if err != nil {
		return err
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	secret, err := identity.EncodeKey(key)
	if err != nil {
		return err
	}
	public := identity.EncodeCertificate(&x509.Certificate{Raw: der})
	e.tls = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, RootCAs: x509.NewCertPool()}
	e.tls.RootCAs.AppendCertsFromPEM(public)
	e.cert, e.key = all[0].DataDir+".pem", all[0].DataDir+".key"
	return errors.Join(os.WriteFile(e.cert, public, 0o600), os.WriteFile(e.key, secret, 0o600))
}

func (e *etcd) connect(addresses ...string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: addresses, TLS: e.tls, Logger: zap.NewNop()})
}

func (e *etcd) probe(ctx context.Context, address string) (leads bool, err error) {
	c, err := e.connect(address)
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
func (e *etcd) Impatient() bench.Service {
	return &etcd{servers: e.servers, tls: e.tls, impatient: true}
}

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
	c, err := e.connect(addresses...)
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
