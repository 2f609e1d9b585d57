package server

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/datadir"
	"lock_gulmd/server/internal/replica"
)

const (
	// KeyFile is the file in the data folder with the keys that seal the secrets in the
	// configuration, one after the other.
	KeyFile = ccs.KeyFile
	// maxKeys bounds the keys that servers give to each other before one is in use.
	maxKeys = 16
)

// keyring keeps the keys that seal the secrets in the configuration. They are neither in the log
// nor in snapshots. There is one, except while the first configuration is being written.
type keyring struct {
	files replica.Files
	// dir has the configuration files, and perhaps the keys of the operator's directory. It is only read; "" for none.
	dir string

	mu   sync.Mutex
	keys [][]byte
}

func openKeyring(files replica.Files, dir string) (*keyring, error) {
	keys, err := datadir.LoadKeys(files)
	if err != nil {
		return nil, err
	}
	return &keyring{files: files, dir: dir, keys: keys}, nil
}

// keyID names a key without showing it.
func keyID(key []byte) string { return ccs.KeyID(key) }

// all returns the keys beside the configuration files, then those of the data folder, the newest last.
func (k *keyring) all() [][]byte {
	keys := datadir.KeysBeside(k.dir)
	k.mu.Lock()
	defer k.mu.Unlock()
	return append(keys, k.keys...)
}

// find returns a key, nil if this server does not have it.
func (k *keyring) find(id string) []byte { return ccs.FindKey(k.all(), id) }

// newestOrRandom returns the last key, or a new one if there is none.
func newestOrRandom(keys [][]byte) []byte {
	if len(keys) > 0 {
		return keys[len(keys)-1]
	}
	key := make([]byte, ccs.KeySize)
	_, _ = rand.Read(key) // never fails
	return key
}

// add keeps one more key. It returns when that is durable.
func (k *keyring) add(key []byte) error {
	if len(key) != ccs.KeySize {
		return gulmerr.New(gulmerr.ErrInvalid, "the key has %d bytes, not %d", len(key), ccs.KeySize)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case slices.ContainsFunc(k.keys, func(known []byte) bool { return bytes.Equal(known, key) }):
		return nil
	case len(k.keys) >= maxKeys:
		return gulmerr.New(gulmerr.ErrLimit, "this server has %d keys already", len(k.keys))
	}
	return k.save(append(slices.Clone(k.keys), bytes.Clone(key)))
}

// keepOnly drops all other keys than the one in use.
func (k *keyring) keepOnly(key []byte) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.keys) == 1 {
		return nil
	}
	return k.save([][]byte{key})
}

// save writes the keys. The caller holds mu.
func (k *keyring) save(keys [][]byte) error {
	if err := k.files.Save(KeyFile, bytes.Join(keys, nil)); err != nil {
		return err
	}
	k.keys = keys
	return nil
}

// shareKey answers another server: it keeps the key that this one gives, or returns the one that
// it asks for, nil if it does not have that.
func (k *keyring) shareKey(id string, key []byte) ([]byte, error) {
	if len(key) > 0 {
		return nil, k.add(key)
	}
	return k.find(id), nil
}

// drawKey returns a new key that a majority of the servers keeps: any later master can get it.
func (s *Server) drawKey(ctx context.Context) ([]byte, error) {
	// That of the operator's directory, or one that was drawn before and did not reach a majority.
	key := newestOrRandom(s.configuration.keys.all())
	if err := s.configuration.keys.add(key); err != nil {
		return nil, err
	}

	cluster := s.configuration.now()
	answers := s.peers.shareKey(ctx, cluster.Servers(), &gulmv1.ShareKeyRequest{Server: s.opt.Name, Key: key})
	var errs []error
	for having := 1; having < cluster.Quorum(); {
		a, more := <-answers
		switch {
		case !more:
			return nil, fmt.Errorf("a majority of the servers must keep the key for secrets, %d do: %w", having, errors.Join(errs...))
		case a.err != nil:
			errs = append(errs, a.err)
		default:
			having++
		}
	}
	return key, nil
}

// fetchKey gets a key from another server. One that is being removed may be the last that has it.
func (s *Server) fetchKey(ctx context.Context, id string) ([]byte, error) {
	var errs []error
	servers := s.configuration.addresses.Servers(s.configuration.now())
	for a := range s.peers.shareKey(ctx, servers, &gulmv1.ShareKeyRequest{Server: s.opt.Name, Id: id}) {
		if a.err == nil && keyID(a.key) == id {
			_ = s.configuration.keys.add(a.key) // configuration.store tries again, and reports the error
			return a.key, nil
		}
		errs = append(errs, a.err)
	}
	return nil, fmt.Errorf("no other server has the key for the secrets in the configuration: %w", errors.Join(errs...))
}

// keyAnswer is the answer of another server to shareKey.
type keyAnswer struct {
	key []byte
	err error
}

// shareKey asks the others among these servers at once. The channel has their answers and is closed after the
// last one.
func (p *peers) shareKey(ctx context.Context, servers []ccs.Server, req *gulmv1.ShareKeyRequest) <-chan keyAnswer {
	answers := make(chan keyAnswer, len(servers))
	var asking sync.WaitGroup
	for _, server := range servers {
		if server.Name == p.opt.Name {
			continue
		}
		asking.Go(func() {
			c, err := p.client(server.Name)
			if err != nil {
				answers <- keyAnswer{err: err}
				return
			}
			ctx, cancel := context.WithTimeout(ctx, peerTimeout)
			defer cancel()
			reply, err := c.ShareKey(ctx, req)
			answers <- keyAnswer{reply.GetKey(), gulmerr.FromStatus(err)}
		})
	}
	go func() {
		asking.Wait()
		close(answers)
	}()
	return answers
}
