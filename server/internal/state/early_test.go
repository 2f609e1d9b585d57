//go:build e2e

package state_test

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
)

// Sessions 1 to 3 each have one lock on the same resource.
func TestEarlyCallbacks_RequestsHaveTimeOnlyIfNobodyWouldNotice(t *testing.T) {
	const kernel, unknownMode = lock.ID(1 << 63), lock.Mode(200)
	type groups = []state.Group
	inode := fmt.Appendf(nil, "%8x%16x", 2, 77)
	ask := func(session uint64, op state.Op, mode lock.Mode, flags lock.Flags) state.Group {
		r := state.Request{Op: op, Lock: kernel, Lockspace: 1, Mode: mode, Flags: flags}
		if op == state.OpLock {
			r.Name = inode
		}
		return group(session, 0, r)
	}
	take := func(session uint64, mode lock.Mode) state.Group { return ask(session, state.OpLock, mode, 0) }
	convert := func(session uint64, mode lock.Mode) state.Group { return ask(session, state.OpConvert, mode, 0) }
	unlock := func(session uint64) state.Group { return ask(session, state.OpUnlock, lock.NL, 0) }
	with := func(g state.Group, id lock.ID, name []byte) state.Group {
		g.Requests[0].Lock, g.Requests[0].Name = id, name
		return g
	}
	writer, readers := groups{take(1, lock.EX)}, groups{take(1, lock.PR), take(2, lock.PR)}
	awaited := groups{take(1, lock.PR), take(2, lock.PR), take(3, lock.EX)}

	for name, x := range map[string]struct {
		applied, before, next groups
		callbacks             int
		haveTime              bool
	}{
		"free resource":             {next: writer},
		"waits for holders":         {readers, nil, groups{take(3, lock.EX)}, 2, true},
		"does not queue":            {writer, nil, groups{ask(2, state.OpLock, lock.EX, lock.NoQueue|lock.NoQueueBast)}, 1, false},
		"conversion waits":          {readers, nil, groups{convert(1, lock.EX)}, 1, true},
		"holder converts, too":      {readers, nil, groups{convert(1, lock.EX), convert(2, lock.EX)}, 2, false},
		"holder gives way":          {readers, nil, groups{convert(1, lock.NL), take(3, lock.EX)}, 1, true},
		"holder yields too little":  {writer, nil, groups{convert(1, lock.PR), take(2, lock.EX)}, 1, true},
		"only the last has time":    {writer, nil, groups{take(2, lock.NL), take(3, lock.EX)}, 1, false},
		"lock without a name":       {readers, nil, groups{with(take(1, lock.EX), kernel, nil)}, 0, false},
		"other request with a name": {writer, nil, groups{with(ask(2, state.OpJoin, lock.EX, 0), kernel, inode)}, 0, false},

		"release":                   {writer, nil, groups{convert(1, lock.NL)}, 0, true},
		"two steps down":            {writer, nil, groups{convert(1, lock.PR), convert(1, lock.NL)}, 0, true},
		"down and up":               {writer, nil, groups{convert(1, lock.NL), convert(1, lock.PR)}, 0, false},
		"same mode":                 {writer, nil, groups{convert(1, lock.EX)}, 0, false},
		"unknown mode":              {writer, nil, groups{convert(1, unknownMode)}, 0, false},
		"unknown lock":              {writer, nil, groups{convert(2, lock.NL)}, 0, false},
		"empty table":               {next: groups{convert(1, lock.NL)}},
		"writes a value block":      {writer, nil, groups{ask(1, state.OpConvert, lock.NL, lock.ValBlk)}, 0, false},
		"reader with a value block": {readers, nil, groups{ask(1, state.OpConvert, lock.NL, lock.ValBlk)}, 0, true},
		"lock of an application":    {groups{with(take(1, lock.EX), 1, inode)}, nil, groups{with(convert(1, lock.NL), 1, nil)}, 0, false},
		"lock of no inode":          {groups{with(take(1, lock.EX), kernel, []byte("r"))}, nil, groups{convert(1, lock.NL)}, 0, false},
		"lock that is converting":   {groups{take(1, lock.PR), take(2, lock.PR), take(3, lock.PR), convert(1, lock.EX)}, nil, groups{convert(1, lock.NL)}, 0, false},

		"another holder remains": {awaited, nil, groups{convert(1, lock.NL)}, 0, true},
		"last holder releases":   {awaited, nil, groups{convert(1, lock.NL), convert(2, lock.NL)}, 0, false},
		"unblocks a conversion":  {groups{take(1, lock.PR), take(2, lock.PR), convert(2, lock.EX)}, nil, groups{convert(1, lock.NL)}, 0, false},

		"unlock":                     {writer, nil, groups{unlock(1)}, 0, false},
		"unlock in NL":               {groups{take(1, lock.NL)}, nil, groups{unlock(1)}, 0, true},
		"unlock with flags":          {groups{take(1, lock.NL)}, nil, groups{ask(1, state.OpUnlock, lock.NL, lock.ValBlk)}, 0, false},
		"other request for NL":       {groups{take(1, lock.NL)}, nil, groups{ask(1, state.OpJoin, lock.NL, 0)}, 0, false},
		"unlock after a release":     {writer, nil, groups{convert(1, lock.NL), unlock(1)}, 0, true},
		"released in the last entry": {writer, groups{convert(1, lock.NL)}, groups{unlock(1)}, 0, true},
	} {
		c := newCluster(t, state.Limits{})
		for _, node := range []string{"a", "b", "c"} {
			c.enter(node)
		}
		for _, g := range x.applied {
			c.expect(g.Session, g.Requests[0], reason.None)
		}
		if events, haveTime := c.EarlyCallbacks(x.before, x.next); len(events) != x.callbacks || haveTime != x.haveTime {
			t.Errorf("%s: callbacks %+v, have time: %v", name, events, haveTime)
		}
	}
}
