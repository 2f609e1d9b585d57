package identity

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"lock_gulmd/proto/text"
)

// WarnBefore is how long before the end of a certificate warnings begin.
const WarnBefore = 30 * 24 * time.Hour

// Files names the PEM files of a process.
type Files struct {
	// Cert and Key are its certificate, with intermediate ones if there are any, and its key.
	Cert, Key string
	// CA has the authorities of the cluster, several while one is being replaced, and their revocation
	// lists.
	CA string
}

// Credentials are the content of the three files. They do not change.
type Credentials struct {
	// ID is whose the certificate is.
	ID ID
	// Pair is the certificate with its key.
	Pair *tls.Certificate
	// Authorities decide which certificates of others are believed.
	*Authorities
}

// Authorities are the content of a CA file.
type Authorities struct {
	// Roots are the CAs, and CAs their certificates.
	Roots *x509.CertPool
	CAs   []*x509.Certificate
	// Lists are the revocation lists.
	Lists []*x509.RevocationList

	revoked map[string]bool     // by issuer and serial number
	names   map[string][]string // the citations that each revoked name needs, by nameKey
	// revokedCAs are those of CAs that are revoked, or below a revoked one.
	revokedCAs []*x509.Certificate
}

// Read reads the files. The error lists the faults of all of them.
func (f Files) Read() (*Credentials, error) { return f.read(func(err error) error { return err }) }

// ReadIntact is Read without the parts that cause a *FormError. It is only for a daemon that must continue the work of an
// earlier process, and that reports the error of Read meanwhile.
func (f Files) ReadIntact() (*Credentials, error) {
	return f.read(func(err error) error {
		if IsFormError(err) {
			return nil
		}
		return err
	})
}

// read reads the files. judge returns the errors that count.
func (f Files) read(judge func(error) error) (*Credentials, error) {
	c := &Credentials{}
	ca, caErr := ReadPEM(f.CA)
	if caErr = judge(caErr); caErr == nil {
		c.Authorities, caErr = ca.Authorities()
		caErr = judge(inFile(f.CA, caErr))
	}
	readPart := func(path string) (*PEM, error) {
		p, err := ReadPEM(path)
		return p, judge(cmp.Or(err, inFile(path, p.checkListsAreIn(ca))))
	}
	cert, certErr := readPart(f.Cert)
	if certErr == nil {
		_, c.ID, certErr = cert.Leaf()
		certErr = inFile(f.Cert, certErr)
	}
	key, keyErr := readPart(f.Key)
	if keyErr == nil {
		keyErr = checkMode(f.Key)
	}

	pairErr := errors.Join(ofSetting("tls_cert", certErr), ofSetting("tls_key", keyErr))
	if pairErr == nil {
		c.Pair, pairErr = cert.Pair(key)
		pairErr = ofSetting("tls_cert "+f.Cert+" and tls_key "+f.Key, pairErr)
	}
	if err := errors.Join(pairErr, ofSetting("tls_ca", caErr)); err != nil {
		return nil, err
	}
	return c, nil
}

func inFile(path string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %w", path, err)
}

func ofSetting(name string, err error) error { return inFile(name+":", err) }

// checkListsAreIn rejects a revocation list that would have no effect, since the CA file lacks it.
func (p *PEM) checkListsAreIn(ca *PEM) error {
	for i, list := range p.Lists {
		if !hasList(ca.Lists, list) {
			return &FormError{p.listLines[i], strayList}
		}
	}
	return nil
}

// checkMode refuses a key file that other users may read. Its group may read it, such as the group of a
// service's user.
func checkMode(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	const others = fs.FileMode(0o027)
	if info.Mode().Perm()&others != 0 {
		return fmt.Errorf("%s has mode %#o, other users could read or replace it: chmod 600 %s", path, info.Mode().Perm(), text.Operands(path))
	}
	return nil
}

// ParseAuthorities reads a CA file. The text of the error follows the name of the file.
func ParseAuthorities(text []byte) (*Authorities, error) {
	p, err := ParsePEM(text)
	if err != nil {
		return nil, err
	}
	a, err := p.Authorities()
	if err != nil {
		return nil, err
	}
	return a, nil
}

// Authorities returns the content as that of a CA file. Each revocation list must be signed by one of the CAs. Its date does
// not matter: an old list still applies, and locks no caller out. With a *FormError, the result has all lists that are signed.
func (p *PEM) Authorities() (*Authorities, error) {
	if len(p.Certificates) == 0 {
		return nil, ErrNoCertificate
	}
	a := &Authorities{Roots: x509.NewCertPool(), CAs: p.Certificates}
	for _, ca := range a.CAs {
		a.Roots.AddCert(ca)
	}
	var signed []*x509.RevocationList
	var err error
	for i, list := range p.Lists {
		if a.signer(list) == nil {
			foreign := form{fmt.Sprintf("a revocation list of %q that none of its CAs has signed", list.Issuer), "add that CA, or remove the list"}
			err = cmp.Or[error](err, &FormError{p.listLines[i], foreign})
			continue
		}
		if isIndirect(list) {
			err = cmp.Or[error](err, &FormError{p.listLines[i], indirectList})
		}
		signed = append(signed, list)
	}
	return a.WithLists(signed), err
}

// Summary counts what was read, for --check.
func (a *Authorities) Summary() string {
	count := func(n int, noun string) string {
		if n != 1 {
			noun += "s"
		}
		return fmt.Sprintf("%d %s", n, noun)
	}
	serials := map[string]bool{}
	for _, list := range a.Lists {
		for _, entry := range list.RevokedCertificateEntries {
			if !IsNameRevocation(entry.SerialNumber) {
				serials[string(list.RawIssuer)+entry.SerialNumber.String()] = true
			}
		}
	}
	return count(len(a.CAs), "CA") + ", " + count(len(a.Lists), "revocation list") + ", " +
		count(len(serials), "revoked serial number") + ", " + count(len(a.names), "revoked name")
}

// signer returns the CA that has signed a revocation list, nil for none.
func (a *Authorities) signer(list *x509.RevocationList) *x509.Certificate {
	for _, ca := range a.CAs {
		if list.CheckSignatureFrom(ca) == nil {
			return ca
		}
	}
	return nil
}

// Identify returns whose certificate the other side of a connection has shown. The error says why it does
// not count: it is revoked, or of another cluster. The chain was verified in the handshake.
func (c *Credentials) Identify(state tls.ConnectionState) (ID, error) {
	if len(state.PeerCertificates) == 0 {
		return ID{}, errors.New("the peer has no certificate")
	}
	leaf := state.PeerCertificates[0]
	id, err := Of(leaf)
	switch {
	case err != nil:
		return ID{}, err
	case id.Cluster != c.ID.Cluster:
		return ID{}, fmt.Errorf("certificate is for cluster %q, this is %q", id.Cluster, c.ID.Cluster)
	}
	switch revoked := c.RevokedIn(state.PeerCertificates); revoked {
	case nil:
		return id, nil
	case leaf:
		return ID{}, fmt.Errorf("certificate of %s is revoked (serial number %x)", id, leaf.SerialNumber)
	default:
		return ID{}, fmt.Errorf("certificate of %s is revoked with its CA %q (serial number %x)", id, revoked.Subject, revoked.SerialNumber)
	}
}

// Verify checks the chain of the certificate that the other side of a connection has shown, and returns
// whose it is. Host names are ignored: the name is in the URI.
func (c *Credentials) Verify(state tls.ConnectionState) (ID, error) {
	if len(state.PeerCertificates) > 0 {
		options := x509.VerifyOptions{Roots: c.Roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
		for _, between := range state.PeerCertificates[1:] {
			options.Intermediates.AddCert(between)
		}
		if _, err := state.PeerCertificates[0].Verify(options); err != nil {
			return ID{}, err
		}
	}
	return c.Identify(state)
}

// VerifyServer checks a certificate like Verify, and that it is that of a lock server.
func (c *Credentials) VerifyServer(state tls.ConnectionState) (ID, error) {
	id, err := c.Verify(state)
	if err == nil && id.Role != Server {
		err = fmt.Errorf("the peer's certificate is for %s, not for a lock server", id)
	}
	return id, err
}

// NotNowError is the error of a certificate that is good, but not at this time: the clock may be wrong
// still, or the certificate be renewed soon.
type NotNowError struct {
	// At is a time at which it was, or will be, valid.
	At time.Time
}

// Error names the time and the remedy.
func (e *NotNowError) Error() string {
	return fmt.Sprintf("certificate or CA has expired or is not yet valid; at %s it was: correct the clock, or renew it", e.At.UTC().Format(time.DateTime))
}

// Check checks that others will believe the certificate: it is signed by one of the CAs, not revoked, valid now, and
// for the given uses. The error is a *NotNowError if only the time is wrong.
func (c *Credentials) Check(uses ...x509.ExtKeyUsage) error {
	chain := c.Chain()
	if revoked := c.RevokedIn(chain); revoked == c.Pair.Leaf {
		return fmt.Errorf("certificate of %s is revoked: issue a new one", c.ID)
	} else if revoked != nil {
		return fmt.Errorf("certificate of %s is revoked with its CA %q: issue a new one from another CA", c.ID, revoked.Subject)
	}
	options := x509.VerifyOptions{Roots: c.Roots, Intermediates: x509.NewCertPool()}
	for _, between := range chain[1:] {
		options.Intermediates.AddCert(between)
	}
	chain = append(chain, c.CAs...)

	for _, use := range uses {
		options.KeyUsages = []x509.ExtKeyUsage{use}
		_, err := c.Pair.Leaf.Verify(options)
		if err == nil {
			continue
		}
		if at, valid := validAt(c.Pair.Leaf, options, chain, time.Time{}); valid {
			return &NotNowError{at}
		}
		return fmt.Errorf("%w: it must be valid now, signed by a CA of the cluster, and be for servers and clients", err)
	}
	return nil
}

// validAt returns a time, not before from, at which a certificate would be good, false if there is none. A chain that is ever
// valid is so at the latest beginning of its parts.
func validAt(leaf *x509.Certificate, options x509.VerifyOptions, chain []*x509.Certificate, from time.Time) (time.Time, bool) {
	for _, part := range chain {
		options.CurrentTime = part.NotBefore
		if from.After(part.NotBefore) {
			options.CurrentTime = from
		}
		if _, err := leaf.Verify(options); err == nil {
			return options.CurrentTime, true
		}
	}
	return time.Time{}, false
}
