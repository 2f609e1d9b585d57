package bench

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"lock_gulmd/client"
)

// Operation is one call of a client library, as its caller saw it. A history is a file with one on each line.
type Operation struct {
	// Caller is the number of the caller; it makes one call after the other.
	Caller int `json:"caller"`
	// Lock is the name of the lock.
	Lock string `json:"lock"`
	// Do is "lock", "try" or "unlock".
	Do string `json:"do"`
	// Shared: the lock is shared, not exclusive.
	Shared bool `json:"shared,omitempty"`
	// Refused: the lock was not free for "try".
	Refused bool `json:"refused,omitempty"`
	// Token is that of the grant.
	Token uint64 `json:"token,omitempty"`
	// Value is the number in the value block that "lock" or "try" has read, or "unlock" has written.
	// It counts only if the lock HasValue.
	Value    uint64 `json:"value,omitempty"`
	HasValue bool   `json:"has_value,omitempty"`
	// NotValid: the value block that was read is marked as not valid, as it is after a writer has failed.
	NotValid bool `json:"not_valid,omitempty"`
	// Start and End are the times of the call and of its return, in nanoseconds since the begin.
	Start int64 `json:"start"`
	End   int64 `json:"end"`
}

// ReadHistory reads a file that "gulm_bench record" has written.
func ReadHistory(r io.Reader) ([]Operation, error) {
	var history []Operation
	for in := json.NewDecoder(r); ; {
		var o Operation
		err := in.Decode(&o)
		if errors.Is(err, io.EOF) {
			return history, nil
		}
		if err != nil {
			return nil, fmt.Errorf("operation %d: %w", len(history)+1, err)
		}
		history = append(history, o)
	}
}

// Recorder takes locks and reports what its callers see. Its functions are called concurrently.
type Recorder struct {
	// Now returns the time of an operation. All recorders of one history need the same clock.
	Now func() int64
	// Begin, if not nil, gets each operation before its call. End gets it after a call that has not failed.
	Begin, End func(Operation) error
	// Hold is called while a lock is held, with the operation that took it.
	Hold func(Operation) error
}

// record calls do, which completes the operation, and reports it.
func (r *Recorder) record(o *Operation, do func() error) error {
	o.Start, o.End = r.Now(), 0
	if r.Begin != nil {
		if err := r.Begin(*o); err != nil {
			return err
		}
	}
	if err := do(); err != nil {
		return fmt.Errorf("%s %s: %w", o.Do, o.Lock, err)
	}
	o.End = r.Now()
	return r.End(*o)
}

const (
	// recordNodes is how many nodes there are, each with its own ways to the servers, and recordCallers how
	// many callers work on them.
	recordNodes, recordCallers = 3, 12
	// recordLocks is how many locks have a value block, and how many have none and may be cached.
	recordLocks = 3
	// faultTime is how long a fault lasts. It is shorter than the silence after which a node is expired.
	faultTime = 2 * time.Second
)

// recordHistory lets callers work for a time while servers fail and nodes are cut off from some of them, and
// writes all operations to out. It returns their number.
func recordHistory(ctx context.Context, servers *localServers, length time.Duration, out io.Writer, faults func(string)) (int, error) {
	buffered := bufio.NewWriter(out)
	began, count := time.Now(), 0
	var writing sync.Mutex
	r := &Recorder{
		Now:  func() int64 { return int64(time.Since(began)) },
		Hold: func(Operation) error { time.Sleep(rand.N(time.Millisecond)); return nil },
		End: func(o Operation) error {
			writing.Lock()
			defer writing.Unlock()
			count++
			return json.NewEncoder(buffered).Encode(o)
		},
	}
	networks := make([]*network, recordNodes)
	spaces := make([]*client.Lockspace, recordNodes)
	for i := range spaces {
		networks[i] = &network{}
		g := gulm{config: servers.login, network: networks[i], join: client.JoinOptions{KeepValues: true, Cache: &client.Cache{}}}
		var err error
		if spaces[i], err = g.login(ctx, i); err != nil {
			return 0, err
		}
		defer func() { _ = spaces[i].Node().Close() }() // the servers end too
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	disturbed := make(chan error, 1)
	go func() { disturbed <- disturb(ctx, servers, networks, faults) }()
	err := parallel(recordCallers, recordCallers, func(i int) error {
		draws := rand.New(rand.NewPCG(rand.Uint64(), 0))
		for {
			if err := r.Turn(ctx, draws, spaces[i%recordNodes], i, ""); err != nil || time.Since(began) >= length {
				return err
			}
		}
	})
	cancel()
	return count, errors.Join(err, <-disturbed, buffered.Flush())
}

// Turn takes a random lock, whose name ends with suffix, in a random way, and unlocks it.
func (r *Recorder) Turn(ctx context.Context, draws *rand.Rand, space *client.Lockspace, caller int, suffix string) error {
	o := Operation{Caller: caller, Do: "lock", Shared: draws.IntN(3) == 0, HasValue: draws.IntN(2) == 0}
	o.Lock = fmt.Sprintf("cached%d%s", draws.IntN(recordLocks), suffix)
	var reads []client.Option
	var writes []client.Flag
	if o.HasValue {
		o.Lock = fmt.Sprintf("value%d%s", draws.IntN(recordLocks), suffix)
		reads, writes = append(reads, client.Value), append(writes, client.Value)
	}
	take, mode := space.Lock, client.EX
	if draws.IntN(4) == 0 {
		o.Do, take = "try", space.TryLock
	}
	if o.Shared {
		mode = client.PR
	}

	var l *client.Lock
	err := r.record(&o, func() (err error) {
		l, err = take(ctx, o.Lock, mode, reads...)
		if o.Refused = errors.Is(err, client.ErrTryFailed); o.Refused {
			return nil
		}
		if err == nil {
			o.Token, o.Value = l.Token(), number(l.Value())
			o.NotValid = o.HasValue && l.Status()&client.ValueNotValid != 0
		}
		return err
	})
	if err != nil || l == nil {
		return err
	}

	if err := r.Hold(o); err != nil {
		return err
	}
	o.Do, o.Token, o.Value, o.NotValid = "unlock", l.Token(), number(l.Value()), false
	if o.HasValue && !o.Shared {
		o.Value++
		l.SetValue(binary.BigEndian.AppendUint64(nil, o.Value))
	}
	return r.record(&o, func() error { return l.UnlockWait(ctx, writes...) })
}

// number returns the number in a value block.
func number(value []byte) uint64 {
	if len(value) < 8 {
		return 0
	}
	return binary.BigEndian.Uint64(value)
}

// disturb lets one thing after the other fail until ctx ends, and then mends all. faults gets a line for each.
func disturb(ctx context.Context, servers *localServers, networks []*network, faults func(string)) error {
	for round := 0; ; round++ {
		if sleep(ctx, faultTime/2) != nil {
			return nil
		}
		if err := servers.WaitReady(ctx); err != nil {
			return ignoreEnd(ctx, err)
		}
		master, err := servers.Master(ctx)
		if err != nil {
			return ignoreEnd(ctx, err)
		}
		mend := func() error { return nil }
		switch round % 4 {
		case 0:
			faults("master killed: " + master)
			err, mend = servers.Fail(ctx, master, Kill), func() error { return servers.Restart(master) }
		case 1:
			node := rand.IntN(len(networks))
			faults(fmt.Sprintf("node %d cut off from the master %s", node+1, master))
			networks[node].setCut(servers.Machine(master).Core)
			mend = func() error { networks[node].setCut(); return nil }
		case 2:
			faults("master stopped for a while: " + master)
			err, mend = servers.Fail(ctx, master, Stop), func() error { return servers.Continue(master) }
		case 3:
			faults("all nodes cut off from all servers")
			for _, n := range networks {
				n.setCut(servers.Addresses()...)
			}
			mend = func() error {
				for _, n := range networks {
					n.setCut()
				}
				return nil
			}
		}
		_ = sleep(ctx, faultTime)
		if err = errors.Join(err, mend()); err != nil {
			return err
		}
	}
}

// ignoreEnd returns err, or nil if ctx has ended.
func ignoreEnd(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}
