package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// checkTarget returns the absolute path of the new directory, or why it cannot be created.
func checkTarget(target string, oldDirs []string) (string, error) {
	path, err := filepath.Abs(target)
	if err != nil {
		return "", err
	}
	if _, err := os.Lstat(path); err == nil {
		return "", fmt.Errorf("--to %s exists: name a new directory", target)
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return "", fmt.Errorf("--to %s: %w", target, err)
	}
	for at := parent; at != "/"; at = filepath.Dir(at) {
		for _, dir := range oldDirs {
			if sameFile(at, dir) {
				return "", fmt.Errorf("--to %s is inside the old directory %s, which must not change", target, dir)
			}
		}
	}
	return filepath.Join(parent, filepath.Base(path)), nil
}

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// write creates the data directory of a new cluster's first server and returns the cluster's ID. The directory gets its name
// when it is complete.
func write(ctx context.Context, target, cluster, server string, c *conversion) (id string, err error) {
	if c.unguarded != nil {
		return "", c.unguarded
	}
	parent := filepath.Dir(target)
	partial, err := os.MkdirTemp(parent, "."+filepath.Base(target)+".partial-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(partial)
	if id, err = beginCluster(ctx, partial, cluster, server, c); err != nil {
		return "", err
	}
	if err := ctx.Err(); err != nil {
		return "", err
	}
	if err := os.Rename(partial, target); err != nil { // which does not replace a directory
		return "", err
	}
	dir, err := os.Open(parent)
	if err == nil {
		err = errors.Join(dir.Sync(), dir.Close())
	}
	if err != nil {
		return "", errors.Join(err, os.Rename(target, partial))
	}
	return id, nil
}

// beginCluster lets a replica on an empty directory begin a cluster with the state. The replica must not be opened again
// here: only its next start is trusted without a record on the machine.
func beginCluster(ctx context.Context, dir, cluster, server string, c *conversion) (id string, err error) {
	// A lone server would bootstrap an empty cluster at once. The list of servers is not stored.
	absent := server + " (absent)"
	r, err := replica.Open(replica.Config{
		Cluster: cluster, Server: server, Dir: dir, Servers: []replica.Peer{{Name: server, RaftAddr: server}, {Name: absent, RaftAddr: absent}},
		Stream: newOffline(), Fatal: func(error) {}, // Recover returns the same errors
	}, machine.New(func(*machine.Applied) {}))
	if err != nil {
		return "", err
	}
	err = r.Recover(replica.Recovery{Off: []string{absent}, Saved: true, Begin: func(b *replica.Beginning) (replica.Image, error) {
		id, b.Term, b.Index = b.Roster.Cluster, max(b.Term, c.image.Term+1), max(b.Index, c.image.Index)
		s, err := c.state(state.Disks{Cluster: id, Version: b.Roster.Version, Admitted: []state.Disk{{Server: server, Generation: b.Roster.Disks[server]}}})
		return machine.ImageOf(s), err
	}})
	return id, errors.Join(err, r.Close(context.WithoutCancel(ctx)))
}

// offline is a replica.StreamLayer without a network.
type offline struct {
	closed chan struct{}
	close  func()
}

func newOffline() *offline {
	closed := make(chan struct{})
	return &offline{closed, sync.OnceFunc(func() { close(closed) })}
}

// Accept waits for Close.
func (o *offline) Accept() (net.Conn, error) {
	<-o.closed
	return nil, net.ErrClosed
}

// Close ends Accept.
func (o *offline) Close() error {
	o.close()
	return nil
}

// Addr returns no real address.
func (*offline) Addr() net.Addr { return &net.TCPAddr{} }

// Dial fails.
func (*offline) Dial(string, time.Duration) (net.Conn, error) { return nil, net.ErrClosed }
