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

// recorder writes down what its callers see.
type recorder struct {
	began time.Time
	mu    sync.Mutex
	out   *json.Encoder
	count int
}

// record calls do, which completes the operation, and writes it down.
func (r *recorder) record(o Operation, do func(*Operation) error) error {
	o.Start = int64(time.Since(r.began))
	if err := do(&o); err != nil {
		return fmt.Errorf("%s %s: %w", o.Do, o.Lock, err)
	}
	o.End = int64(time.Since(r.began))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count++
	return r.out.Encode(o)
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
	r := &recorder{began: time.Now(), out: json.NewEncoder(buffered)}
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
		for {
			if err := r.turn(ctx, spaces[i%recordNodes], i); err != nil || time.Since(r.began) >= length {
				return err
			}
		}
	})
	cancel()
	return r.count, errors.Join(err, <-disturbed, buffered.Flush())
}

// turn takes a random lock in a random way, and unlocks it.
func (r *recorder) turn(ctx context.Context, space *client.Lockspace, caller int) error {
	o := Operation{Caller: caller, Do: "lock", Shared: rand.IntN(3) == 0, HasValue: rand.IntN(2) == 0}
	o.Lock = fmt.Sprintf("cached%d", rand.IntN(recordLocks))
	var reads []client.Option
	var writes []client.Flag
	if o.HasValue {
		o.Lock = fmt.Sprintf("value%d", rand.IntN(recordLocks))
		reads, writes = append(reads, client.Value), append(writes, client.Value)
	}
	take, mode := space.Lock, client.EX
	if rand.IntN(4) == 0 {
		o.Do, take = "try", space.TryLock
	}
	if o.Shared {
		mode = client.PR
	}

	var l *client.Lock
	err := r.record(o, func(o *Operation) (err error) {
		l, err = take(ctx, o.Lock, mode, reads...)
		if o.Refused = errors.Is(err, client.ErrTryFailed); o.Refused {
			return nil
		}
		if err == nil {
			o.Token, o.Value = l.Token(), number(l.Value())
		}
		return err
	})
	if err != nil || l == nil {
		return err
	}

	time.Sleep(rand.N(time.Millisecond))
	o.Do, o.Token, o.Value = "unlock", l.Token(), number(l.Value())
	if o.HasValue && !o.Shared {
		o.Value++
		l.SetValue(binary.BigEndian.AppendUint64(nil, o.Value))
	}
	return r.record(o, func(*Operation) error { return l.UnlockWait(ctx, writes...) })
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
