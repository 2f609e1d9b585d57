package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"sync"
	"time"

	"lock_gulmd/client"
)

// The file has the journals, with one block for each record, and then one block for each account.
const (
	journals = 4
	records  = 32 // in each journal
	accounts = 10
)

// account is the content of an account's block. Each change raises Version.
type account struct{ Version, Balance int64 }

// record is a transfer in a journal. It has the new contents of both accounts, so it can be replayed any number of times.
type record [2]struct {
	ID  uint8
	New account
}

func accountBlock(id uint8) int { return journals*records + int(id) }

// The name of an account's lock is its digit.
func lockName(id uint8) string { return string('0' + rune(id)) }

type store struct {
	disk  *disk
	space *client.Lockspace
	mount *client.Mount

	// mu guards the rest. Giving a lock back needs it, so nobody may wait for a cluster lock while holding it.
	mu    sync.Mutex
	held  map[uint8]*client.Lock
	cache map[uint8]account // accounts whose locks have not left this node since they were read
	dirty map[uint8]bool    // those of them whose last change is only in the journal
	next  int               // the journal's next record
}

func mountStore(ctx context.Context, node *client.Node, d *disk) (s *store, err error) {
	s = &store{disk: d, held: map[uint8]*client.Lock{}, cache: map[uint8]account{}, dirty: map[uint8]bool{}}
	s.space, err = node.Join(ctx, "bank", client.JoinOptions{Cache: &client.Cache{OnGiveBack: s.giveBack}})
	if err != nil {
		return nil, err
	}
	s.mount, err = s.space.Mount(ctx, client.MountOptions{Journals: journals, OnRecover: s.replay})
	if err != nil || !s.mount.First() {
		return s, err
	}
	for jid := range journals { // all nodes may have failed together
		if err := s.replay(ctx, client.Recovery{JID: jid}); err != nil {
			return nil, err
		}
	}
	return s, s.mount.OthersMayMount(ctx)
}

// unmount leaves the journal clean: Unmount waits for giveBack.
func (s *store) unmount(ctx context.Context) error {
	s.mu.Lock()
	for id := range s.held {
		s.unlock(id)
	}
	s.mu.Unlock()
	return s.mount.Unmount(ctx)
}

// transfer returns nil when the transfer is durable. After an error it has not happened.
func (s *store) transfer(ctx context.Context, from, to uint8, amount int64) error {
	if from == to {
		return errors.New("a transfer needs two accounts")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.load(ctx, client.EX, from, to); err != nil {
		return err
	}
	if s.next == records { // a record may be overwritten only when its accounts are on the disk
		for id := range s.dirty {
			s.writeBack(id)
		}
		s.next = 0
	}
	a, b := s.cache[from], s.cache[to]
	r := record{{from, account{a.Version + 1, a.Balance - amount}}, {to, account{b.Version + 1, b.Balance + amount}}}
	s.mustWrite(s.mount.JID()*records+s.next, r)
	s.next++
	for _, change := range r {
		s.cache[change.ID], s.dirty[change.ID] = change.New, true
	}
	return nil
}

// balances returns the balances of all accounts at one moment.
func (s *store) balances(ctx context.Context) (all [accounts]int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ids []uint8
	for id := range uint8(accounts) {
		ids = append(ids, id)
	}
	if err := s.load(ctx, client.PR, ids...); err != nil {
		return all, err
	}
	for id, a := range s.cache {
		all[id] = a.Balance
	}
	return all, nil
}

// load brings accounts into the cache. They stay locked until the caller releases mu.
func (s *store) load(ctx context.Context, mode client.Mode, ids ...uint8) error {
	if slices.ContainsFunc(ids, func(id uint8) bool { return s.held[id] == nil || s.held[id].Mode() < mode }) {
		if err := s.lock(ctx, mode, ids); err != nil {
			return err
		}
	}
	for _, id := range ids {
		if _, cached := s.cache[id]; !cached {
			var a account
			if err := s.disk.read(accountBlock(id), &a); err != nil {
				return err
			}
			s.cache[id] = a
		}
	}
	return s.awaitValid() // what was read counts only if the locks are still held
}

// lock takes the locks of accounts anew, and releases mu while it waits.
func (s *store) lock(ctx context.Context, mode client.Mode, ids []uint8) error {
	var set []client.SetEntry
	for _, id := range ids {
		s.unlock(id)
		set = append(set, client.SetEntry{Name: lockName(id), Mode: mode})
	}
	s.mu.Unlock()
	locks, err := s.space.LockSet(ctx, set, client.WithTimeout(time.Minute))
	s.mu.Lock()
	for i, lock := range locks {
		s.unlock(ids[i]) // another reader may have locked it meanwhile
		s.held[ids[i]] = lock
		go s.keep(ids[i], lock)
	}
	return err
}

// keep holds a lock until a request waits for it.
func (s *store) keep(id uint8, lock *client.Lock) {
	select {
	case <-lock.Blocking():
	case <-lock.Context().Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[id] == lock {
		s.unlock(id)
	}
}

func (s *store) unlock(id uint8) {
	if lock := s.held[id]; lock != nil {
		_ = lock.Unlock() // fails only if the session has ended
		delete(s.held, id)
	}
}

// giveBack runs before another node gets the lock of an account, and before Unmount.
func (s *store) giveBack(name string, _, left client.Mode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := name[0] - '0'
	if s.dirty[id] {
		s.writeBack(id)
	}
	if left != client.PR { // others may change the account now
		delete(s.cache, id)
	}
}

func (s *store) writeBack(id uint8) {
	s.mustWrite(accountBlock(id), s.cache[id])
	delete(s.dirty, id)
}

// mustWrite exits if the write fails, since a return would let the lock go. The node is then fenced, and its journal replayed.
func (s *store) mustWrite(block int, value any) {
	if err := s.write(block, value); err != nil {
		log.Fatal(err)
	}
}

func (s *store) write(block int, value any) error {
	if err := s.awaitValid(); err != nil {
		return err
	}
	return s.disk.write(block, value)
}

// awaitValid waits while the locks are lost: they become safe again, or the session ends.
func (s *store) awaitValid() error {
	for {
		if err := s.space.Node().Valid(); !errors.Is(err, client.ErrLost) {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// replay brings the accounts on the disk up to date with a journal.
func (s *store) replay(ctx context.Context, journal client.Recovery) error {
	var newest [accounts]account
	for i := range records {
		var r record // stays empty if it is torn: that transfer was never confirmed
		if err := s.disk.read(journal.JID*records+i, &r); err != nil && !errors.Is(err, errTorn) {
			return err
		}
		for _, change := range r {
			if change.New.Version > newest[change.ID].Version {
				newest[change.ID] = change.New
			}
		}
	}
	for id, a := range newest {
		if err := s.restore(ctx, uint8(id), a); err != nil {
			return fmt.Errorf("replay journal %d: %w", journal.JID, err)
		}
	}
	return nil
}

// restore writes an account, unless the disk has that version or a later one.
func (s *store) restore(ctx context.Context, id uint8, a account) error {
	isBehind := func() (bool, error) {
		var old account // stays at version 0 if its write-back was torn
		if err := s.disk.read(accountBlock(id), &old); err != nil && !errors.Is(err, errTorn) {
			return false, err
		}
		return old.Version < a.Version, nil
	}
	// An account that was written back must not be locked: a live node may hold it in a set that waits for this replay.
	if behind, err := isBehind(); !behind {
		return err
	}
	lock, err := s.space.Lock(ctx, lockName(id), client.EX, client.DuringRecovery)
	if err != nil {
		return err
	}
	behind, err := isBehind() // the replay of another journal may have come first
	if behind {
		log.Printf("restoring account %d", id)
		err = s.write(accountBlock(id), a)
	}
	return errors.Join(err, lock.Unlock())
}
