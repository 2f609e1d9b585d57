package master

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// agreePause is the longest pause between two comparisons of the servers' states while a
// new master waits for a majority that agrees with it.
const agreePause = 200 * time.Millisecond

// errDisagreement ends a term: no majority of the servers has the master's state any more.
var errDisagreement = errors.New("the states of the servers differ, and no majority agrees")

// comparison says how the states of the servers compare. A state is compared with the
// one that this server had at the same log index.
type comparison struct {
	majority int
	same     []string             // servers with this server's state, itself included
	differ   []replica.PeerStatus // servers with another state
	silent   []string             // servers whose state is not known yet
	// outvoted: a majority agrees on another state.
	outvoted bool
}

// compareStates compares the states of all voters. Only those that have applied the log
// up to index from count. digestAt returns this server's digest at an index, if it is kept.
func compareStates(servers []replica.PeerStatus, from uint64, digestAt func(index uint64) (uint64, bool)) comparison {
	var c comparison
	voters := 0
	others := map[[2]uint64]int{} // servers with the same other state, by index and digest
	for _, p := range servers {
		if !p.Voter {
			continue
		}
		voters++
		if p.Self {
			c.same = append(c.same, p.Name)
			continue
		}

		own, known := digestAt(p.Applied)
		switch {
		case p.LastContact < 0 || p.Applied < from || !known:
			c.silent = append(c.silent, p.Name)
		case own == p.Digest:
			c.same = append(c.same, p.Name)
		default:
			c.differ = append(c.differ, p)
			others[[2]uint64{p.Applied, p.Digest}]++
		}
	}

	c.majority = voters/2 + 1
	for _, n := range others {
		c.outvoted = c.outvoted || n >= c.majority
	}
	return c
}

// agreed reports whether a majority has this server's state.
func (c *comparison) agreed() bool { return len(c.same) >= c.majority }

// disagreement names the servers that a decision waits for.
func (c *comparison) disagreement() *diagnosis.Disagreement {
	d := &diagnosis.Disagreement{Same: c.same, Silent: c.silent}
	for _, p := range c.differ {
		d.Different = append(d.Different, p.Name)
	}
	return d
}

func (t *term) compareStates(from uint64) comparison {
	return compareStates(t.m.cfg.Replica.Status().Peers, from, t.m.cfg.Machine.DigestAt)
}

// awaitAgreement returns when a majority of the servers has this server's state, as of
// log index from or later. If a majority agrees on another state, this server stops: it is
// the one that is wrong, although it was elected. Without any majority nothing may be
// granted, and which server is wrong is not known.
func (t *term) awaitAgreement(from uint64) error {
	defer t.m.disagreement.Store(nil)
	logged := ""
	for pause := time.Millisecond; ; pause = min(2*pause, agreePause) {
		// A confirmation brings the newest state of a majority.
		if err := t.m.cfg.Replica.VerifyLeader(t.Ctx); err != nil {
			return err
		}
		c := t.compareStates(from)
		switch {
		case c.agreed():
			return nil
		case c.outvoted:
			t.m.cfg.Replica.Fail(fmt.Errorf("the majority of the servers has another state than this one at log index %d: "+
				"start %s with an empty data directory and admit it with \"gulm_tool server replace %s\"",
				c.differ[0].Applied, t.m.cfg.Server, text.Operands(t.m.cfg.Server)))
			return errDisagreement
		}

		if text := c.disagreement().String(); len(c.differ) > 0 && text != logged {
			logged = text
			t.m.disagreement.Store(c.disagreement())
			t.Log.Error("states of the servers differ, nothing is granted", "reason", text)
		}
		if !timing.Sleep(t.Ctx, pause) {
			return t.Ctx.Err()
		}
	}
}

// watchAgreement compares the states of the servers every CheckInterval. A server that
// alone has another state is told to stop by an entry of the log; if no majority agrees,
// the term ends.
func (t *term) watchAgreement(ctx context.Context) error {
	told := map[string]bool{}
	for timing.SleepToPoll(ctx, t.m.cfg.CheckInterval) {
		c := t.compareStates(0)
		if len(c.differ) > 0 && !c.agreed() {
			return errDisagreement
		}
		for _, p := range c.differ {
			digest, known := t.m.cfg.Machine.DigestAt(p.Applied)
			if !known || told[p.Name] {
				continue
			}
			told[p.Name] = true
			t.Log.Error("state of a server differs from that of the majority, it has to stop", "peer", p.Name, "index", p.Applied)
			if _, err := t.Do(ctx, state.Check{Index: p.Applied, Digest: digest}); err != nil {
				return err
			}
		}
	}
	return nil
}
