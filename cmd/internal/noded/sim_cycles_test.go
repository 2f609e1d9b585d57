package noded

import (
	"errors"
	"slices"
	"strconv"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/timing"
)

// cycleLock is the name under which the applications of cycleStep run. Their locks have others.
const cycleLock = "cycle"

// cycleStep lets each node take a lock, and then ask for that of the next node. The servers must break a closed cycle, and must
// leave an open chain alone.
func (w *room) cycleStep(s step) (started bool) {
	l, isClosedCycle := lockName{oneOf(s.rnd, fencedSpace, leasedSpace), cycleLock}, s.rnd.IntN(3) > 0
	if w.leasesOnly {
		l.space = leasedSpace
	}
	prefix, pause := cycleLock+strconv.FormatUint(s.choices, 10)+"-", anyOrder(s.rnd, 100*ms, 2*w.expiry())
	for i, node := range w.nodes {
		own, next := prefix+strconv.Itoa(i), prefix+strconv.Itoa(i+1)
		if isClosedCycle {
			next = prefix + strconv.Itoa((i+1)%len(w.nodes))
		}
		started = w.startApp(node, l, nil, func(_ *room, u *app) {
			if err := u.lockBoth(own, next, pause); errors.Is(err, client.ErrDeadlock) {
				if w.hit("deadlock broken"); !isClosedCycle {
					w.stuck("%s is told of a deadlock in an open chain: %v", u.name, err)
				}
			}
		}) != nil || started
	}
	return started
}

func (u *app) lockBoth(first, second string, pause time.Duration) error {
	if !u.login(u.ask, client.ReleaseLocks) {
		return u.err
	}
	space, err := u.node.Join(u.ask, u.lock.space, u.lock.options(u.room.lease))
	if err == nil {
		_, err = space.Lock(u.ask, first, client.EX, client.WithOwner(1))
	}
	if err == nil && timing.Sleep(u.ask, pause) {
		_, err = space.Lock(u.ask, second, client.EX, client.WithOwner(1))
	}
	return err
}

// unbrokenCycle names an application of cycleStep that still waits, unless one of them is on a defective machine.
func (w *room) unbrokenCycle() string {
	all := w.appsThat(func(u *app) bool { return u.lock.name == cycleLock })
	if len(all) == 0 || slices.ContainsFunc(all, func(u *app) bool { return w.defects.has(u.machine.name) }) {
		return ""
	}
	return all[0].name
}
