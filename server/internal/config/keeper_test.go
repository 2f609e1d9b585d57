package config

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"math/big"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/identity"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ownCA is an operator's CA. All have the same subject.
type ownCA struct {
	t    *testing.T
	cert *x509.Certificate
	key  crypto.Signer
}

func newCA(t *testing.T) *ownCA {
	t.Helper()
	key, err := identity.NewKey()
	must(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "site"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	cert, err := x509.ParseCertificate(der)
	must(t, err)
	return &ownCA{t, cert, key}
}

func (ca *ownCA) sign(number int64, entries ...x509.RevocationListEntry) []byte {
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(number), RevokedCertificateEntries: entries}, ca.cert, ca.key)
	must(ca.t, err)
	return der
}

func revocationsEntry(serial *big.Int, reason int) x509.RevocationListEntry {
	return x509.RevocationListEntry{SerialNumber: serial, RevocationTime: time.Unix(1e9, 0), ReasonCode: reason}
}

// list returns a list of serial numbers.
func (ca *ownCA) list(number int64, serials ...int64) []byte {
	var entries []x509.RevocationListEntry
	for _, serial := range serials {
		entries = append(entries, revocationsEntry(big.NewInt(serial), 0))
	}
	return ca.sign(number, entries...)
}

// file returns a CA file.
func (ca *ownCA) file(lists ...[]byte) []byte {
	text := identity.EncodeCertificate(ca.cert)
	for _, der := range lists {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: listBlock, Bytes: der})...)
	}
	return text
}

// server is a Keeper with its CA file and its disk.
type server struct {
	*Revocations
	t   *testing.T
	own *identity.Credentials

	disk    sync.Mutex
	content []byte
	loadErr error
	saveErr error
}

func (s *server) Load(string) ([]byte, error) {
	if s.loadErr != nil {
		return nil, s.loadErr
	}
	return s.content, nil
}

func (s *server) Save(_ string, data []byte) error {
	s.disk.Lock()
	defer s.disk.Unlock()
	if s.saveErr == nil {
		s.content = data
	}
	return s.saveErr
}

func newServer(t *testing.T, caFile []byte) *server {
	s := &server{t: t}
	s.install(caFile)
	s.open()
	return s
}

func (s *server) install(caFile []byte) {
	cas, err := identity.ParseAuthorities(caFile)
	must(s.t, err)
	s.own = &identity.Credentials{Authorities: cas}
}

func (s *server) open() {
	s.Revocations = OpenRevocations(func() *identity.Credentials { return s.own }, s, slog.New(slog.DiscardHandler))
}

func (s *server) restart() {
	s.Known()
	s.store()
	s.open()
}

func (s *server) learn(lists ...[]byte) { s.Learn("lk2", lists) }

// want checks which of the serial numbers 1 to 9 are revoked.
func (s *server) want(serials ...int64) {
	s.t.Helper()
	var got []int64
	now := s.Credentials()
	for n := range int64(10) {
		if now.Revoked(&x509.Certificate{RawIssuer: now.CAs[0].RawSubject, SerialNumber: big.NewInt(n)}) {
			got = append(got, n)
		}
	}
	if !slices.Equal(got, serials) {
		s.t.Errorf("revoked: %v, want %v", got, serials)
	}
}

func (s *server) wantFault(want string) {
	s.t.Helper()
	if got := strings.Join(s.Faults(), "; "); (got == "") != (want == "") || !strings.Contains(got, want) {
		s.t.Errorf("faults: %q, want %q", got, want)
	}
}

func TestLearn_NeedsTheSignatureOfATrustedCA(t *testing.T) {
	ca, foreign := newCA(t), newCA(t)
	s := newServer(t, ca.file())
	altered := ca.list(1, 3)
	altered[len(altered)-1] ^= 1
	name := revocationsEntry(identity.NewNameRevocation(identity.ID{Cluster: "farm", Role: identity.Node, Name: "n1"}), 0)
	s.learn(foreign.list(1, 2), foreign.sign(2, name), altered, []byte("no list"), nil)
	if s.restart(); s.content != nil || s.Known().Entries != 0 {
		t.Errorf("%d entries, and stored %q", s.Known().Entries, s.content)
	}
	s.learn(foreign.list(1, 2), ca.list(1, 4))
	s.want(4)
}

func TestKeeper_OrderOfListsDoesNotMatter(t *testing.T) {
	ca := newCA(t)
	all := [][]byte{ca.list(1, 1), ca.list(2, 1, 2), ca.list(2, 1, 3), ca.list(3, 2, 4), ca.list(4)}
	whole := newServer(t, ca.file(ca.list(9, 1, 2, 3, 4))).Known()
	for i := range 2 * len(all) {
		if all = append(all[1:], all[0]); i == len(all) {
			slices.Reverse(all)
		}
		s := newServer(t, ca.file())
		for _, der := range all {
			s.install(ca.file(der))
			s.restart()
		}
		s.want(1, 2, 3, 4)
		if got := s.Known(); !bytes.Equal(got.Digest, whole.Digest) || got.Entries != 4 {
			t.Errorf("order %d: another digest, of %d entries", i, got.Entries)
		}
	}
	if other := newServer(t, ca.file(ca.list(9, 1, 2, 3, 5))).Known(); bytes.Equal(other.Digest, whole.Digest) {
		t.Error("different revocations have the same digest")
	}
}

func TestKeeper_ReissuedListsTakeNoRoom(t *testing.T) {
	ca := newCA(t)
	s := newServer(t, ca.file())
	for n := range int64(50) {
		s.learn(ca.list(n, 1, 2))
	}
	if s.want(1, 2); len(s.Known().Lists()) != 1 {
		t.Errorf("%d lists are kept", len(s.Known().Lists()))
	}
}

func TestKeeper_NewerListLiftsASuspension(t *testing.T) {
	ca := newCA(t)
	held := ca.sign(1, revocationsEntry(big.NewInt(1), certificateHold), revocationsEntry(big.NewInt(2), 1))
	s := newServer(t, ca.file())
	s.learn(held)
	s.want(1, 2)
	s.learn(ca.list(2))
	s.learn(held)
	s.restart()
	s.want(2)
	s.install(ca.file(held))
	s.want(1, 2)
}

func TestKeeper_DroppedCALeavesItsNames(t *testing.T) {
	old, next := newCA(t), newCA(t)
	id := identity.ID{Cluster: "farm", Role: identity.Node, Name: "n1"}
	uri, err := url.Parse(id.URI())
	must(t, err)
	s := newServer(t, append(next.file(), old.file()...))
	s.learn(old.sign(1, revocationsEntry(big.NewInt(2), 0), revocationsEntry(identity.NewNameRevocation(id), 0)))
	s.want(2)

	s.install(next.file())
	s.restart()
	s.learn(old.list(2, 3))
	s.want() // the new CA numbers its certificates from the start
	if !s.Credentials().Revoked(&x509.Certificate{URIs: []*url.URL{uri}, SerialNumber: big.NewInt(7)}) {
		t.Error("the name is accepted again")
	}
	if len(s.Credentials().CAs) != 1 || len(s.Known().Lists()) != 1 {
		t.Error("the stored CA is trusted")
	}
}

func TestKeeper_PassesOnTheListOfEachCA(t *testing.T) {
	old, next := newCA(t), newCA(t)
	ahead, behind := newServer(t, append(next.file(next.list(1, 2)), old.file(old.list(1, 2))...)), newServer(t, old.file())
	behind.learn(ahead.Known().Lists()...)
	if behind.want(2); !bytes.Equal(ahead.Known().Digest, behind.Known().Digest) {
		t.Error("the servers disagree")
	}
}

func TestKeeper_SizeIsBounded(t *testing.T) {
	ca := newCA(t)
	// large returns a list of a serial number that takes two thirds of the room.
	large := func(serial int64) []byte {
		e := revocationsEntry(big.NewInt(serial), 0)
		e.ExtraExtensions = []pkix.Extension{{Id: []int{1, 3, 9999}, Value: make([]byte, MaxRevocationsSize*2/3)}}
		return ca.sign(serial, e)
	}
	s := newServer(t, ca.file())
	s.learn(large(1), large(2), ca.list(3, 3))
	s.want(1, 3)
	s.install(ca.file(large(4)))
	s.restart()
	s.want(1, 3, 4)
	if size := len(bytes.Join(s.Known().Lists(), nil)); size > MaxRevocationsSize {
		t.Errorf("%d bytes are kept", size)
	}
}

func TestKeeper_FullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newCA(t)
		s := newServer(t, ca.file())
		s.saveErr = syscall.ENOSPC
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go s.Run(ctx)
		synctest.Wait()
		s.wantFault("")

		s.learn(ca.list(1, 1))
		synctest.Wait()
		s.want(1)
		s.wantFault("cannot write revocations.pem")

		s.disk.Lock()
		s.saveErr = nil
		s.disk.Unlock()
		time.Sleep(2 * storeRetry)
		s.wantFault("")
		stop()
		synctest.Wait()
		s.open()
		s.want(1)
	})
}

func TestKeeper_DamagedFile(t *testing.T) {
	ca := newCA(t)
	s := newServer(t, ca.file())
	s.learn(ca.list(1, 1), ca.list(2, 2))
	s.restart()
	s.wantFault("")
	s.content = s.content[:len(s.content)-40]
	s.open()
	s.want(1)
	s.wantFault("could not read revocations.pem")
	s.Confirm()
	s.wantFault("")
}

func TestKeeper_UnreadFileIsNotReplaced(t *testing.T) {
	ca := newCA(t)
	s := newServer(t, ca.file(ca.list(1, 1)))
	s.learn(ca.list(2, 1, 2))
	s.loadErr = syscall.EACCES
	s.restart()
	s.want(1)
	s.loadErr = nil
	s.restart()
	s.want(1, 2)
	s.wantFault("")
}

func TestKeeper_DamageIsReportedUntilAnotherServerConfirms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newCA(t)
		s := newServer(t, ca.file())
		s.learn(ca.list(1, 1))
		s.restart()
		s.content = s.content[:len(s.content)-40]
		s.open()
		s.restart()
		s.wantFault("could not read revocations.pem")

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go s.Run(ctx)
		s.learn(ca.list(1, 1))
		synctest.Wait()
		s.Confirm()
		synctest.Wait()
		afterCrash := OpenRevocations(s.files, s, s.log)
		if faults, entries := afterCrash.Faults(), afterCrash.Known().Entries; len(faults) > 0 || entries != 1 {
			t.Errorf("the file has %d entries, and the faults %q", entries, faults)
		}
	})
}

func TestRun_StoresBeforeItEnds(t *testing.T) {
	ca := newCA(t)
	s := newServer(t, ca.file())
	s.learn(ca.list(1, 1))
	ctx, stop := context.WithCancel(t.Context())
	stop()
	s.Run(ctx)
	s.open()
	s.want(1)
}

func TestFile_UpdatesAnOperatorsDirectory(t *testing.T) {
	first, err := identity.NewAuthority("farm", time.Hour)
	must(t, err)
	keys, err := first.KeyFile()
	must(t, err)
	second, err := identity.ParseAuthority(first.CAFile(), keys)
	must(t, err)
	must(t, first.RevokeName(identity.ID{Cluster: "farm", Role: identity.Node, Name: "n1"}))
	s := newServer(t, first.CAFile())

	must(t, second.Replace(time.Hour))
	second.DropEarlier()
	s.install(second.CAFile())
	s.restart()
	must(t, second.MergeRevocations(s.content))
	if got := newServer(t, second.CAFile()).Known(); got.Entries != 1 || !bytes.Equal(got.Digest, s.Known().Digest) {
		t.Errorf("a server with the updated CA file has %d entries, or another digest", got.Entries)
	}
}
