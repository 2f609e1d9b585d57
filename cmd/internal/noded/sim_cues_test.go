package noded

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"sync"

	"lock_gulmd/server/servertest"
)

// Most faults need a step in the middle of a rare piece of work, which a random pause hardly ever hits. So a step can wait for a
// cue: a log message, or a kind of log entry, that is still new on its machine.

// newCues is how often the same thing counts as a cue. Routine work uses that up early.
const newCues = 2

// cues reads the log of a simulation.
type cues struct {
	mu   sync.Mutex
	seen map[string]int
	// next is nil while nobody waits.
	next *cue
	// tested has the nodes whose outlet a test has, or should have, found on.
	tested sync.Map
}

var outletIsOn = regexp.MustCompile(` node=(\w+) .* outcome=on `)

type cue struct {
	// machine is set when given is closed.
	machine string
	given   chan struct{}
}

// Write takes one line of the log. Only those of the product name a host.
func (c *cues) Write(line []byte) (int, error) {
	_, rest, _ := bytes.Cut(line, []byte(" msg="))
	if message, rest, found := bytes.Cut(rest, []byte(" host=")); found {
		machine, _, _ := bytes.Cut(bytes.TrimSpace(rest), []byte(" "))
		c.give(string(machine), string(message))
		if string(message) == `"fence device test"` {
			if match := outletIsOn.FindSubmatch(rest); match != nil {
				c.tested.Store(string(match[1]), true)
			}
		}
	}
	return len(line), nil
}

// onStore is ClusterOptions.OnStore. The entry is not committed yet.
func (c *cues) onStore(server string, stored bool, command servertest.StateCommand) {
	if stored {
		c.give(server, fmt.Sprintf("%T", command))
	}
}

func (c *cues) give(machine, what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.seen == nil {
		c.seen = map[string]int{}
	}
	c.seen[machine+what]++
	if c.seen[machine+what] <= newCues && c.next != nil {
		c.next.machine = machine
		close(c.next.given)
		c.next = nil
	}
}

// count returns how often a machine has logged a message.
func (c *cues) count(machine, message string) int {
	return locked(&c.mu, func() int { return c.seen[machine+message] })
}

func (c *cues) hasTested(node string) bool {
	_, ok := c.tested.Load(node)
	return ok
}

// await waits for so many cues, and returns the machine of the last one, or "" if ctx ends first.
func (c *cues) await(ctx context.Context, count int) (machine string) {
	for range count {
		next := locked(&c.mu, func() *cue {
			if c.next == nil {
				c.next = &cue{given: make(chan struct{})}
			}
			return c.next
		})
		select {
		case <-next.given:
			machine = next.machine
		case <-ctx.Done():
			return ""
		}
	}
	return machine
}

// awaitCue delays a step until its cue, and turns half of the steps against the machine that has given it.
func (w *room) awaitCue(s step) step {
	ctx, cancel := context.WithTimeout(w.ctx, 3*w.expiry())
	defer cancel()
	machine := w.cues.await(ctx, s.cue)
	if machine == "" {
		return s
	}
	if w.hit("step on a cue"); s.choices/2%2 == 0 {
		return s
	}
	w.log.Info("cue", "machine", machine)
	if slices.Contains(w.nodes, machine) {
		s.node, s.at = machine, ""
	}
	if slices.Contains(w.servers, machine) {
		s.at = machine
	}
	return s
}

// outlast returns at the end of a passing defect, or false at the end of the schedule.
func (w *room) outlast(s step) bool {
	ctx, cancel := context.WithTimeout(w.ctx, s.length)
	defer cancel()
	if s.endCue == 0 {
		<-ctx.Done()
	} else if w.cues.await(ctx, s.endCue) != "" {
		w.hit("repair on a cue")
	}
	return w.ctx.Err() == nil
}
