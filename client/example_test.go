package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"lock_gulmd/client"
)

// A job that must run on one machine only. All machines may start it at the same time.
func ExampleRunLocked() {
	err := client.RunLocked(context.Background(), "backup", func(ctx context.Context) error {
		// The command is killed if the lock is in doubt, and keeps it if this program is killed.
		out, err := client.Command(ctx, "echo", "backup of /srv").Output()
		fmt.Printf("%s", out)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: backup of /srv
}

// A job that is left out if another machine runs it.
func ExampleWithWait() {
	job := func(ctx context.Context) error {
		return client.RunLocked(context.Background(), "report", func(context.Context) error { return nil }, client.WithWait(0))
	}
	err := client.RunLocked(context.Background(), "report", job)
	fmt.Println("runs elsewhere:", errors.Is(err, client.ErrTryFailed))
	// Output: runs elsewhere: true
}

// At most three backups of the whole cluster use a link at a time.
func ExampleWithSlots() {
	err := client.RunLocked(context.Background(), "uplink", func(ctx context.Context) error {
		fmt.Println("backup in slot", client.SlotFrom(ctx))
		return nil
	}, client.WithSlots(3))
	if err != nil {
		log.Fatal(err)
	}
	// Output: backup in slot 1
}

// A writer leaves a short text with the lock, such as the version of what it protects. Readers see from it
// whether what they have cached is still right.
func ExampleLock_Value() {
	ctx := context.Background()
	node, err := client.Dial(ctx, client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Logout(ctx)
	space, err := node.Join(ctx, "settings", client.JoinOptions{KeepValues: true, ValueLen: 2})
	if err != nil {
		log.Fatal(err)
	}

	writer, err := space.Lock(ctx, "routes", client.EX)
	if err != nil {
		log.Fatal(err)
	}
	writer.SetValue([]byte("v8"))
	if err := writer.Unlock(); err != nil {
		log.Fatal(err)
	}

	reader, err := space.Lock(ctx, "routes", client.PR, client.Value) // others may read at the same time
	if err != nil {
		log.Fatal(err)
	}
	defer reader.Unlock()
	fmt.Printf("%s, valid: %v\n", reader.Value(), reader.Status()&client.ValueNotValid == 0)
	// Output: v8, valid: true
}

// Programs on several machines write to parts of one file.
func ExampleLockspace_RangeLock() {
	ctx := context.Background()
	node, err := client.Dial(ctx, client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Logout(ctx)
	space, err := node.Join(ctx, "files", client.JoinOptions{})
	if err != nil {
		log.Fatal(err)
	}

	owner, other := node.NewRangeOwner(), node.NewRangeOwner()
	first := client.Range{Owner: owner, Start: 0, End: 4095, Kind: client.RangeWrite}
	if _, err := space.RangeLock(ctx, "orders.db", first); err != nil {
		log.Fatal(err)
	}
	overlap := client.Range{Owner: other, Start: 4000, End: 5000, Kind: client.RangeWrite}
	_, err = space.TryRangeLock(ctx, "orders.db", overlap)
	fmt.Println("overlap is refused:", errors.Is(err, client.ErrTryFailed))
	// Output: overlap is refused: true
}

// A program keeps its lock, with what it has cached, until another one wants it.
func ExampleLock_Blocking() {
	ctx := context.Background()
	node, err := client.Dial(ctx, client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Logout(ctx)
	space, err := node.Join(ctx, "cache", client.JoinOptions{})
	if err != nil {
		log.Fatal(err)
	}
	cached, err := space.Lock(ctx, "inode 4711", client.EX)
	if err != nil {
		log.Fatal(err)
	}

	other := make(chan error)
	go func() {
		lock, err := space.Lock(ctx, "inode 4711", client.PR)
		if err == nil {
			err = lock.Unlock()
		}
		other <- err
	}()
	select {
	case wanted := <-cached.Blocking():
		fmt.Println("others want to have it in", wanted)
		err = cached.Convert(ctx, wanted) // write back first; readers may come in now
	case <-cached.Context().Done():
		err = context.Cause(cached.Context()) // client.ErrLost: touch nothing
	}
	if err := errors.Join(err, <-other); err != nil {
		log.Fatal(err)
	}
	// Output: others want to have it in PR
}

// The agent of a file system with a journal for each node. If a node fails, the library asks another one to
// replay its journal, when the failed node can no longer write. Its locks are released after that.
func ExampleLockspace_Mount() {
	ctx := context.Background()
	replay := func(journal int) error {
		fmt.Println("replay journal", journal)
		return nil
	}

	// The work of the file system goes on if the agent crashes, so that means the failure of the machine.
	node, err := client.Dial(ctx, client.Config{OnEnd: client.FenceNode, Locked: true})
	if err != nil {
		log.Fatal(err)
	}
	space, err := node.Join(ctx, "farm7:data", client.JoinOptions{})
	if err != nil {
		log.Fatal(err)
	}
	mount, err := space.Mount(ctx, client.MountOptions{Journals: 2, OnRecover: func(ctx context.Context, r client.Recovery) error {
		return replay(r.JID) // stop writing when ctx ends
	}})
	if err != nil {
		log.Fatal(err)
	}
	if mount.First() { // the nodes that had it mounted may all have failed
		for journal := range 2 {
			if err := replay(journal); err != nil {
				log.Fatal(err)
			}
		}
		if err := mount.OthersMayMount(ctx); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println("mounted with journal", mount.JID())
	if err := mount.Unmount(ctx); err != nil {
		log.Fatal(err)
	}
	if err := node.Logout(ctx); err != nil { // not deferred: only a clean end spares the machine its fence
		log.Fatal(err)
	}
	// Output:
	// replay journal 0
	// replay journal 1
	// mounted with journal 0
}

// A dedicated machine without the node daemon logs in by itself. Its machine is fenced if the program ends
// without Logout, so nothing here calls log.Fatal while it holds a lock.
func ExampleDial_certificate() {
	work := func(ctx context.Context) error {
		tls, err := client.TLSFiles("/etc/gulm/node.pem", "/etc/gulm/node.key", "/etc/gulm/ca.pem")
		if err != nil {
			return err
		}
		node, err := client.Dial(ctx, client.Config{Cluster: "farm7", Node: "fs01", Servers: []string{"lk1:40040", "lk2:40040"}, TLS: tls})
		if err != nil {
			return err
		}
		return node.Logout(ctx)
	}
	_ = work
}

// The events of a node, for monitoring.
func ExampleNode_Events() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, err := client.Dial(ctx, client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	go func() { _ = node.Logout(ctx) }()
	for e := range node.Events() { // ends with the node
		switch e.Kind {
		case client.EventJeopardy, client.EventLost:
			log.Print(e.Kind, ": ", e.Err)
		case client.EventExpired:
			log.Print("log in again: ", e.Err)
		}
	}
	fmt.Println(node.State())
	// Output: closed
}
