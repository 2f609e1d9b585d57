package gulmtest

import (
	"fmt"
	"math/rand/v2"
	"time"

	"lock_gulmd/client"
)

// This file draws what workers do. An operation is drawn as a whole before it begins, so its result cannot change later ones.

// roundPlan is one round of a worker.
type roundPlan struct {
	resource string
	mode     client.Mode
	tries    bool
	// timeout is negative for none.
	timeout time.Duration
	// writes has the time before each write.
	writes []time.Duration
	// writesAfter is empty unless the lock is converted to wanted.
	wanted      client.Mode
	writesAfter []time.Duration
	// rest follows the round.
	rest time.Duration
}

func drawTime(rnd *rand.Rand, milliseconds int) time.Duration {
	return time.Duration(rnd.IntN(milliseconds)) * time.Millisecond
}

func drawTimes(rnd *rand.Rand, n, milliseconds int) (times []time.Duration) {
	for range n {
		times = append(times, drawTime(rnd, milliseconds))
	}
	return times
}

func (x *worker) planRound() (p roundPlan) {
	rnd := x.rnd
	p.rest = drawTime(rnd, 300) + x.w.Rest
	p.resource, p.tries, p.timeout = fmt.Sprint("r", rnd.IntN(x.w.Resources)), rnd.IntN(6) == 0, -1
	p.mode = []client.Mode{client.EX, client.EX, client.PW, client.PR, client.CW, client.CR}[rnd.IntN(6)]
	p.writes = drawTimes(rnd, 1+rnd.IntN(4), 150)
	if rnd.IntN(4) == 0 {
		p.timeout = drawTime(rnd, 2000)
	}
	if rnd.IntN(3) == 0 {
		p.wanted = []client.Mode{client.NL, client.CR, client.PR, client.EX}[rnd.IntN(4)]
		p.writesAfter = drawTimes(rnd, 1+rnd.IntN(4), 150)
	}
	if x.mount.readOnly() {
		p.mode, p.wanted = client.PR, min(p.wanted, client.PR)
	}
	return p
}

// callPlan is one step of a kernel worker. The lock that it has by then decides which call leads to mode.
type callPlan struct {
	resource       string
	mode           client.Mode
	unlocks, reads bool
	writes         client.Flag
	// timeout and cancel are 0 for none.
	timeout, cancel time.Duration
	hold, idle      time.Duration
}

func (x *kernelWorker) planCall() callPlan {
	rnd, pace := x.rnd, x.w.KernelPace
	p := callPlan{
		resource: fmt.Sprint("k", rnd.IntN(kernelResources)),
		mode:     []client.Mode{client.NL, client.CR, client.CW, client.PR, client.PR, client.PW, client.EX, client.EX}[rnd.IntN(8)],
		unlocks:  rnd.IntN(4) == 0,
		reads:    rnd.IntN(3) != 0,
		writes:   []client.Flag{0, client.SpoilValue, client.Value, client.Value, client.Value}[rnd.IntN(5)],
		hold:     min(upTo(rnd, pace), 150*time.Millisecond), // no worker relies on Valid for longer
		idle:     upTo(rnd, 8*pace),
	}
	if rnd.IntN(2) == 0 {
		p.timeout = time.Millisecond + upTo(rnd, 2*pace).Truncate(time.Millisecond)
	}
	if rnd.IntN(3) == 0 {
		p.cancel = 1 + upTo(rnd, 2*pace)
	}
	return p
}

// mountPlan is one mount.
type mountPlan struct {
	spectator, withdraws bool
	// seconds has an entry for each second of the mount: whether it ends then if a journal is being replayed.
	seconds []bool
	// replays is the seed of its replays.
	replays uint64
}

func planMount(rnd *rand.Rand) mountPlan {
	p := mountPlan{spectator: rnd.IntN(8) == 0, withdraws: rnd.IntN(2) == 0, replays: rnd.Uint64()}
	for range 8 + rnd.IntN(50) {
		p.seconds = append(p.seconds, rnd.IntN(12) == 0)
	}
	return p
}

// replayPlan is one replay of a journal. With later, RecoveryDone reports its end.
type replayPlan struct {
	steps        int
	fails, later bool
}

func (p mountPlan) replay(name string) replayPlan {
	rnd := (&Seed{N: p.replays}).Rand(name)
	return replayPlan{steps: 1 + rnd.IntN(12), fails: rnd.IntN(5) == 0, later: rnd.IntN(2) == 0}
}
