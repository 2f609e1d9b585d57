package service

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"sync/atomic"

	"lock_gulmd/proto/identity"
)

// Certificates is an identity.Source, or what stands in for one while its files are unusable.
type Certificates interface {
	Current() *identity.Credentials
	Reload() error
	SetLog(*slog.Logger)
}

// PEM has the content of the three files of identity.Files.
type PEM struct {
	Cert string `json:"cert"`
	Key  string `json:"key"`
	CA   string `json:"ca"`
}

func encode(c *identity.Credentials) (*PEM, error) {
	block := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	key, err := x509.MarshalPKCS8PrivateKey(c.Pair.PrivateKey)
	if err != nil {
		return nil, err
	}
	p := &PEM{Key: block("PRIVATE KEY", key)}
	for _, der := range c.Pair.Certificate {
		p.Cert += block("CERTIFICATE", der)
	}
	for _, ca := range c.CAs {
		p.CA += block("CERTIFICATE", ca.Raw)
	}
	for _, list := range c.Lists {
		p.CA += block("X509 CRL", list.Raw)
	}
	return p, nil
}

func (p *PEM) decode() (*identity.Credentials, error) {
	if p == nil {
		return nil, errors.New("no certificate is recorded")
	}
	pair, err := identity.ParsePair([]byte(p.Cert), []byte(p.Key))
	if err != nil {
		return nil, err
	}
	id, err := identity.Of(pair.Leaf)
	if err != nil {
		return nil, err
	}
	ca, err := identity.ParsePEM([]byte(p.CA))
	if err != nil {
		return nil, err
	}
	authorities, err := ca.Authorities()
	if authorities == nil { // otherwise it has a list that an earlier release accepted
		return nil, err
	}
	return &identity.Credentials{ID: id, Pair: pair, Authorities: authorities}, nil
}

// Resume returns the certificates for a daemon that has fallen back on its record. They are those of open as soon as that
// succeeds, at once or in a later Reload. Until then they are the recorded ones. p may be nil: then the intact parts of
// the files stand in for the record, since an earlier release may have accepted them. Without those the error is that of open.
func (p *PEM) Resume(files identity.Files, open func() (*identity.Source, error)) (Certificates, error) {
	f := &fallback{caFile: files.CA, open: open}
	recorded, unrecorded := p.decode()
	f.recorded.Store(recorded)
	if unrecorded == nil {
		_, _ = InTime(f.Reload) // the caller has the faults of the files
		return f, nil
	}
	err, inTime := InTime(func() error {
		err := f.Reload()
		if !identity.IsFormError(err) {
			return err
		}
		intact, unusable := files.ReadIntact()
		if unusable != nil {
			return err
		}
		f.recorded.Store(intact)
		return nil
	})
	if !inTime {
		err = errors.New(SlowFault(files.Cert, files.Key, files.CA))
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// fallback implements Certificates for Resume.
type fallback struct {
	caFile   string
	open     func() (*identity.Source, error)
	recorded atomic.Pointer[identity.Credentials]
	// source is nil until the files are usable, and recorded is not used after that.
	source atomic.Pointer[identity.Source]
	log    atomic.Pointer[slog.Logger]
}

// Current implements Certificates.
func (f *fallback) Current() *identity.Credentials {
	if source := f.source.Load(); source != nil {
		return source.Current()
	}
	return f.recorded.Load()
}

// SetLog implements Certificates.
func (f *fallback) SetLog(log *slog.Logger) {
	f.log.Store(log)
	if source := f.source.Load(); source != nil {
		source.SetLog(log)
	}
}

// Reload implements Certificates.
func (f *fallback) Reload() error {
	if source := f.source.Load(); source != nil {
		return source.Reload()
	}
	f.followAuthorities() // first: the other files may block
	source, err := f.open()
	if err != nil {
		return err
	}
	f.source.Store(source)
	if log := f.log.Load(); log != nil {
		source.SetLog(log)
	}
	return nil
}

// followAuthorities prefers the CA file to the record if it has the CA of the recorded certificate. A damaged key must not bring
// back a CA that was removed, or a certificate that was revoked. A file that is rejected only adds its revocations.
func (f *fallback) followAuthorities() {
	recorded := f.recorded.Load()
	if recorded == nil || !isRegular(f.caFile) {
		return
	}
	read, err := identity.ReadPEM(f.caFile)
	next := *recorded
	if err == nil {
		next.Authorities, err = read.Authorities()
	}
	if err != nil {
		f.recorded.Store(recorded.WithRevocationsOf(read))
	} else if isSigned(&next) || next.RevokedIn(next.Chain()) != nil {
		f.recorded.Store(&next)
	}
}

// isSigned reports whether the authorities accept the certificate, now or at another time.
func isSigned(c *identity.Credentials) bool {
	err := c.Check(x509.ExtKeyUsageClientAuth)
	_, notNow := errors.AsType[*identity.NotNowError](err)
	return err == nil || notNow
}
