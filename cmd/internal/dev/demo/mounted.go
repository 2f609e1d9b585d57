package demo

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"lock_gulmd/client"
)

// mounted is a node of the recovery story: it has mounted a file system with journals,
// writes to its files, and replays the journals of failed nodes when the servers ask for
// it. Its commands are "work FILE" (lock, write, unlock), "hold FILE" (lock and keep
// writing), "freeze" (stop between journal and file), "stumble" (stop in the middle of
// the next recovery), "release", "quit".
type mounted struct {
	*node
	vol     volume
	space   *client.Lockspace
	mount   *client.Mount
	stumble atomic.Bool
}

// runMounted logs in, mounts, obeys commands, unmounts and logs out.
func (n *node) runMounted(ctx context.Context, servers string, journals int) error {
	space, err := n.dial(ctx, servers)
	if err != nil {
		return err
	}
	m := &mounted{node: n, vol: volume{n.disk}, space: space}
	m.mount, err = space.Mount(ctx, client.MountOptions{Journals: journals, OnRecover: m.recover})
	if err != nil {
		return err
	}
	if m.mount.First() {
		if err := m.replayAll(ctx, journals); err != nil {
			return err
		}
	}

	m.say(message{What: "ready", Journal: m.mount.JID()})
	if err := m.obey(ctx); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stepLimit)
	defer cancel()
	if err := m.mount.Unmount(ctx); err != nil {
		return err
	}
	return space.Node().Logout(ctx)
}

// replayAll replays all journals, which the first mounter has to do, and lets the other
// nodes mount.
func (m *mounted) replayAll(ctx context.Context, journals int) error {
	for jid := range journals {
		if _, err := m.vol.replay(jid, func() error { return nil }); err != nil {
			return err
		}
	}
	return m.mount.OthersMayMount(ctx)
}

// recover replays the journal of a failed node. The node's locks are still retained; a
// recovering node may take them all the same.
func (m *mounted) recover(ctx context.Context, r client.Recovery) error {
	m.say(message{What: "recovering", Journal: r.JID, Text: r.Node})
	locks, err := m.lockTornFiles(ctx, r.JID)
	if err != nil {
		return err
	}

	stored, err := m.vol.replay(r.JID, func() error {
		if !m.stumble.Load() {
			return nil
		}
		return m.freeze(message{What: "stumbled", Journal: r.JID, Text: r.Node})
	})
	if err != nil {
		return err
	}

	for _, l := range locks {
		if err := l.Unlock(); err != nil {
			return err
		}
	}
	m.say(message{What: "recovered", Journal: r.JID, Records: stored, Text: r.Node})
	return nil
}

// lockTornFiles locks each file that a journal has records for.
func (m *mounted) lockTornFiles(ctx context.Context, jid int) ([]*client.Lock, error) {
	pending, err := m.vol.pending(jid)
	if err != nil {
		return nil, err
	}
	var files []string
	for _, p := range pending {
		files = append(files, p.File)
	}
	slices.Sort(files)

	var locks []*client.Lock
	for _, file := range slices.Compact(files) {
		l, err := m.space.Lock(ctx, file, client.EX, client.DuringRecovery)
		if err != nil {
			return nil, fmt.Errorf("journal %d: %w", jid, err)
		}
		locks = append(locks, l)
	}
	return locks, nil
}

// obey carries out commands until "quit".
func (m *mounted) obey(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case command := <-m.commands:
			var verb, file string
			_, _ = fmt.Sscan(command, &verb, &file) // some commands have no file

			var err error
			switch verb {
			case "work":
				err = m.workOn(ctx, file)
			case "hold":
				err = m.holdFile(ctx, file)
			case "stumble":
				m.stumble.Store(true)
			case "quit":
				return nil
			}
			if err != nil {
				return err
			}
		}
	}
}

// workOn locks a file, writes three records to it and unlocks it.
func (m *mounted) workOn(ctx context.Context, file string) error {
	l, err := m.space.Lock(ctx, file, client.EX)
	if err != nil {
		return err
	}
	for range 3 {
		if err := m.writeTo(file, l, false); err != nil {
			return err
		}
	}
	err = l.Unlock()
	m.say(message{What: "worked"})
	return err
}

// holdFile locks a file and keeps writing to it until told to release it.
func (m *mounted) holdFile(ctx context.Context, file string) error {
	l, err := m.space.Lock(ctx, file, client.EX)
	if err != nil {
		return err
	}
	m.say(message{What: "granted", Token: l.Token(), Text: file})
	return m.keepWriting(gulmHeld{l}, func(freeze bool) error { return m.writeTo(file, l, freeze) })
}

// writeTo writes one record to the journal and then to its file, and stops the process
// in between if told to.
func (m *mounted) writeTo(file string, l *client.Lock, freeze bool) error {
	i := intent{file, m.nextRecord(l.Token())}
	return m.vol.write(m.mount.JID(), i, func() error {
		pending, err := m.vol.pending(m.mount.JID())
		if err != nil {
			return err
		}
		return m.pauseWrite(freeze, message{Token: i.Token, Pending: pending})
	})
}
