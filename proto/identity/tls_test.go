package identity_test

import (
	"crypto/tls"
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/proto/identity"
)

// credentials returns those of a name, which trust the CA of another pki.
func (p *pki) credentials(name string, trusts *pki) func() *identity.Credentials {
	p.t.Helper()
	p.issue(name, time.Hour)
	p.write(p.files.CA, trusts.CAFile())
	c, err := p.files.Read()
	if err != nil {
		p.t.Fatal(err)
	}
	return func() *identity.Credentials { return c }
}

// handshake connects both sides in memory, and returns the client's state once it has received data.
func handshake(dialing, listening *tls.Config) (tls.ConnectionState, error) {
	port := bufconn.Listen(1 << 16)
	var serving sync.WaitGroup
	defer serving.Wait()
	serving.Go(func() {
		if conn, err := port.Accept(); err == nil {
			_, _ = tls.Server(conn, listening).Write([]byte{1}) // the client sees the result
			_ = conn.Close()
		}
	})
	raw, err := port.Dial()
	if err != nil {
		return tls.ConnectionState{}, err
	}
	defer func() { _ = raw.Close() }()
	conn := tls.Client(raw, dialing)
	_, err = conn.Read(make([]byte, 1))
	return conn.ConnectionState(), err
}

func TestTLS_BothSidesVerify(t *testing.T) {
	p, foreign := newPKI(t), newPKI(t)
	revoked := p.credentials("server/lk1", p)
	if err := p.Revoke(revoked().Pair.Leaf); err != nil {
		t.Fatal(err)
	}
	node, lk1, elsewhere := p.credentials("node/n1", p), p.credentials("server/lk1", p), p.credentials("node/n1", p)
	elsewhere().ID.Cluster = "other"
	reject := func(identity.ID) error { return errors.New("not this one") }
	dial, listen := identity.Dialing(node, nil), identity.Listening(lk1, nil)
	oldClient := dial.Clone()
	oldClient.MinVersion, oldClient.MaxVersion = tls.VersionTLS12, tls.VersionTLS12

	for name, sides := range map[string][2]*tls.Config{
		"server of another CA":       {dial, identity.Listening(foreign.credentials("server/lk1", p), nil)},
		"server of another cluster":  {identity.Dialing(elsewhere, nil), listen},
		"revoked server":             {dial, identity.Listening(revoked, nil)},
		"node as server":             {dial, identity.Listening(node, nil)},
		"rejected server":            {identity.Dialing(node, reject), listen},
		"server with TLS 1.2":        {dial, {Certificates: []tls.Certificate{*lk1().Pair}, MaxVersion: tls.VersionTLS12}},
		"client of another CA":       {identity.Dialing(foreign.credentials("node/n1", p), nil), listen},
		"client without certificate": {{InsecureSkipVerify: true}, listen},
		"rejected client":            {dial, identity.Listening(lk1, reject)},
		"client with TLS 1.2":        {oldClient, listen},
	} {
		if _, err := handshake(sides[0], sides[1]); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}

	dial.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	for range 2 {
		if got, err := handshake(dial, listen); err != nil || got.DidResume {
			t.Errorf("valid certificates: %v; session resumed: %v", err, got.DidResume)
		}
	}
}

func TestFiles_KeyMustBePrivate(t *testing.T) {
	p := newPKI(t)
	p.issue("node/n1", time.Hour)
	for mode, accepted := range map[os.FileMode]bool{0o600: true, 0o640: true, 0o604: false, 0o620: false} {
		if err := os.Chmod(p.files.Key, mode); err != nil {
			t.Fatal(err)
		}
		if _, err := p.files.Read(); (err == nil) != accepted {
			t.Errorf("mode %v: %v", mode, err)
		}
	}
}
