package config

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/timing"
)

// storeRetry is the pause before File is written again after an error, as on a full disk.
const storeRetry = time.Second

// RevocationsDisk keeps small files in the data directory; see replica.Files.
type RevocationsDisk interface {
	Load(name string) ([]byte, error)
	Save(name string, data []byte) error
}

// KnownRevocations is what a server knows at one moment. It does not change.
type KnownRevocations struct {
	// Digest is equal on servers that reject the same certificates. Entries counts the serial numbers and names.
	Digest  []byte
	Entries int

	kept lists
	// file is the content of the CA file, and merged the same with the kept lists added.
	file, merged *identity.Authorities
}

// Lists returns the lists to give to another server, in DER.
func (k *KnownRevocations) Lists() (all [][]byte) {
	for _, l := range k.kept {
		all = append(all, l.Raw)
	}
	return all
}

// Revocations has the revocations of one server. Use Open, then Run. Only those two wait for the data directory.
type Revocations struct {
	files func() *identity.Credentials
	disk  RevocationsDisk
	log   *slog.Logger
	// changed wakes Run.
	changed chan struct{}
	// stored is the content of File. Only Open and Run use it.
	stored []byte

	known atomic.Pointer[KnownRevocations]

	// mu is held while known is replaced, and guards the rest.
	mu sync.Mutex
	// unread is why File was not read completely, and unstored why it is not up to date.
	unread, unstored error
	// overflowed: the log has said that lists exceed MaxSize.
	overflowed bool
}

// OpenRevocations reads File. files returns the present content of the server's own files. A damaged File does not prevent
// a start, since other servers have its lists too; see Faults.
func OpenRevocations(files func() *identity.Credentials, disk RevocationsDisk, log *slog.Logger) *Revocations {
	k := &Revocations{files: files, disk: disk, log: log, changed: make(chan struct{}, 1)}
	own := files().Authorities
	var read lists
	if k.stored, k.unread = disk.Load(RevocationsFile); k.unread == nil {
		read, k.unread = decode(k.stored, own.CAs)
	}
	if k.unread != nil {
		log.Error("stored revocation lists cannot be read", "audit", true, "file", RevocationsFile, "err", k.unread)
	}
	k.use(own, k.add(k.add(nil, read), listsOf(own)))
	return k
}

// Credentials returns those of the server's files, with all known revocations.
func (k *Revocations) Credentials() *identity.Credentials {
	own := *k.files()
	own.Authorities = k.follow(own.Authorities).merged
	return &own
}

// Known returns what the server knows, after a look at its files.
func (k *Revocations) Known() *KnownRevocations { return k.follow(k.files().Authorities) }

// follow adds the lists of the CA file, if that has changed.
func (k *Revocations) follow(file *identity.Authorities) *KnownRevocations {
	if now := k.known.Load(); now.file == file {
		return now
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if now := k.known.Load(); now.file != file {
		k.use(file, k.add(now.kept, listsOf(file)))
	}
	return k.known.Load()
}

func listsOf(file *identity.Authorities) (all lists) {
	for _, l := range file.Lists {
		if signed, ok := signedBy(l, file.CAs); ok {
			all = append(all, signed)
		}
	}
	return all
}

// Learn adds the lists of another server, in DER. It ignores those that no CA of the CA file has signed.
func (k *Revocations) Learn(peer string, offered [][]byte) *KnownRevocations {
	now := k.Known()
	var fresh lists
	for _, der := range offered {
		if now.kept.has(der) {
			continue
		}
		if l, signed := parse(der, now.file.CAs); signed {
			fresh = append(fresh, l)
		}
	}
	if len(fresh) == 0 {
		return now
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.known.Load()
	k.use(before.file, k.add(before.kept, fresh))
	now = k.known.Load()
	if !bytes.Equal(now.Digest, before.Digest) {
		k.log.Info("revocations received", "audit", true, "peer", peer)
	}
	return now
}

// add returns kept with more lists, as far as they fit into MaxSize. No revocation is dropped to make room.
func (k *Revocations) add(kept, more lists) lists {
	for _, l := range more {
		if kept.has(l.Raw) {
			continue
		}
		if next := kept.with(l); next.size() <= MaxRevocationsSize {
			kept = next
		} else if !k.overflowed {
			k.overflowed = true
			k.log.Warn("revocation list is too large to store or exchange, it applies only where tls_ca has it", "audit", true, "limit", MaxRevocationsSize)
		}
	}
	return kept
}

// use replaces what is known. The lists of the CA file apply in full, whatever is kept.
func (k *Revocations) use(file *identity.Authorities, kept lists) {
	inForce := slices.Concat(file.Lists, kept.inForce(file.CAs))
	next := &KnownRevocations{kept: kept, file: file, merged: file.WithLists(inForce)}
	next.Digest, next.Entries = digest(inForce)
	k.known.Store(next)
	k.wake()
}

func (k *Revocations) wake() {
	timing.WakeUp(k.changed)
}

// Run keeps File up to date until ctx ends.
func (k *Revocations) Run(ctx context.Context) {
	var retry <-chan time.Time
	for ended := false; !ended; {
		select {
		case <-ctx.Done():
			ended = true // after a last write: a list may have arrived during the one before
		case <-k.changed:
		case <-retry:
		}
		if retry = nil; !k.store() {
			retry = time.After(storeRetry)
		}
	}
}

// store writes File if it has changed, and reports false if that must be tried again. A File that was not read completely stays
// until Confirm: it may have the only copy of a revocation, and a restart must not end the warning.
func (k *Revocations) store() bool {
	k.mu.Lock()
	unread := k.unread != nil
	k.mu.Unlock()
	if unread {
		return true
	}

	now := k.known.Load()
	var err error
	if text := encode(now.kept, now.file.CAs); !bytes.Equal(text, k.stored) {
		if err = k.disk.Save(RevocationsFile, text); err == nil {
			k.stored = text
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil && k.unstored == nil {
		k.log.Error("revocation lists cannot be stored, will retry", "audit", true, "file", RevocationsFile, "err", err)
	}
	k.unstored = err
	return err == nil
}

// Confirm notes that another server has the same revocations, which makes up for a damaged File.
func (k *Revocations) Confirm() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.unread != nil {
		k.unread = nil
		k.wake()
	}
}

// Faults says why the server may lack revocations, now or after a restart. The subject of each text is the server.
func (k *Revocations) Faults() (all []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.unread != nil {
		all = append(all, fmt.Sprintf("could not read %s in its data directory (%v): join its current bundle, repair or delete the file, and restart it", RevocationsFile, k.unread))
	}
	if k.unstored != nil {
		all = append(all, fmt.Sprintf("cannot write %s in its data directory (%v), and may forget revocations at a restart", RevocationsFile, k.unstored))
	}
	return all
}
