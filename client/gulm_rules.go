package client

import (
	"slices"

	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/lockstate"
)

// gulmRules are the locks.Rules of one lock of a Gulm.
type gulmRules struct {
	gulm   *Gulm
	holder gulmHolder
	// hadBlock: at the holder's last request, the node held the value block or had requested it.
	hadBlock bool
	// blank: the block that the holder read last was all zeros at the servers.
	blank bool
}

func (r *gulmRules) Earlier() *locks.Lock {
	if l := r.gulm.locks[r.holder]; l != nil {
		return &l.use
	}
	return nil
}

func (r *gulmRules) Add(l *locks.Lock) { r.gulm.locks[r.holder] = lockOf(l) }

func (r *gulmRules) Drop(l *locks.Lock) {
	if r.Earlier() == l {
		delete(r.gulm.locks, r.holder)
	}
}

func (r *gulmRules) Request() {
	r.hadBlock = r.gulm.locks[gulmHolder{key: r.holder.key, block: true}] != nil
}

// ValueFlag lets every grant read the block. A lock that leaves EX writes what SetValue was given, if the node holds the block.
func (r *gulmRules) ValueFlag(state *lockstate.Lock, next locks.Mode) locks.Flag {
	switch {
	case state.Used() != lockstate.EX:
		return locks.Value
	case next == lockstate.EX:
		return 0 // Sync sets the flag itself
	case !r.gulm.holdsBlock(r.holder.key):
		state.DropUnwritten()
	}
	if !state.Unwritten() {
		return 0
	}
	return locks.Value
}

func (r *gulmRules) Read(state *lockstate.Lock) {
	r.blank = isBlank(state.Value())
	state.ZeroInvalid()
}

func (r *gulmRules) Shown(state *lockstate.Lock) (lockstate.Status, bool) {
	status, hasValue := Status(state.Status()), r.hasValue(state)
	if r.blank && !hasValue {
		status &^= ValueNotValid // a Gulm reads blocks unasked, also for programs that use none
	}
	return lockstate.Status(status), hasValue
}

// hasValue reports whether the holder has a value block. The servers do not tell a block of zeros from none.
func (r *gulmRules) hasValue(state *lockstate.Lock) bool {
	switch {
	case r.gulm.holdsBlock(r.holder.key):
		return true
	case r.hadBlock:
		return false // Unhold has ended it
	}
	return Status(state.Status())&ValueNotValid != 0 && !r.blank || !isBlank(state.Value())
}

func isBlank(value []byte) bool {
	return !slices.ContainsFunc(value, func(b byte) bool { return b != 0 })
}
