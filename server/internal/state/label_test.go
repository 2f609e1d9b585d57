package state_test

import (
	"fmt"
	"reflect"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
)

// label is a kind of number that only tells one thing from another, and before from after.
// Two states that differ in such numbers only, and have them in the same order, are the same
// state under other labels.
type label uint8

const (
	// indexes are places in the log.
	indexes label = iota + 1
	// tokens number grants, orders and arrivals locks and requests for ranges as they come,
	// entries what was retained: all of them over the whole cluster.
	tokens
	orders
	arrivals
	entries
)

// labels are the fields that are labels. Any other field of a picture or an answer means
// what it says.
var labels = map[reflect.Type]map[string]label{
	reflect.TypeFor[state.Image]():          {"Index": indexes},
	reflect.TypeFor[state.SessionImage]():   {"Seen": indexes},
	reflect.TypeFor[state.Event]():          {"Index": indexes},
	reflect.TypeFor[member.Node]():          {"Seen": indexes},
	reflect.TypeFor[journal.Mount]():        {"Changed": indexes},
	reflect.TypeFor[journal.Journal]():      {"Changed": indexes},
	reflect.TypeFor[retained.Entry]():       {"Number": entries},
	reflect.TypeFor[lock.LockState]():       {"Changed": indexes, "Since": indexes, "Token": tokens, "Order": orders, "Entry": entries},
	reflect.TypeFor[lock.EndedState]():      {"Changed": indexes, "Token": tokens},
	reflect.TypeFor[byterange.Owner]():      {"Entry": entries},
	reflect.TypeFor[byterange.RangeState](): {"Token": tokens},
	reflect.TypeFor[byterange.WaitState]():  {"Since": indexes, "Order": arrivals},
	reflect.TypeFor[lock.Reply]():           {"Token": tokens},
	reflect.TypeFor[lock.Event]():           {"Token": tokens},
	reflect.TypeFor[view.View]():            {"Changed": indexes},
}

// relabel replaces every number of a kind in what x points to, always in the same order.
func relabel(x any, kind label, replace func(uint64) uint64) {
	relabelValue(reflect.ValueOf(x).Elem(), kind, replace)
}

func relabelValue(v reflect.Value, kind label, replace func(uint64) uint64) {
	switch v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			relabelValue(v.Index(i), kind, replace)
		}
	case reflect.Struct:
		own := labels[v.Type()]
		for i := range v.NumField() {
			if own[v.Type().Field(i).Name] == kind {
				v.Field(i).SetUint(replace(v.Field(i).Uint()))
			} else {
				relabelValue(v.Field(i), kind, replace)
			}
		}
	default:
	}
}

// renaming says under which labels another run has the same. 0 stands for none and stays.
type renaming map[uint64]uint64

// learn takes what two runs have in the same places. It fails unless equal numbers of one are
// equal in the other.
func (r renaming) learn(from, to any, kind label) error {
	var theirs []uint64
	relabel(to, kind, func(n uint64) uint64 {
		theirs = append(theirs, n)
		return n
	})

	at := 0
	var err error
	relabel(from, kind, func(n uint64) uint64 {
		if at < len(theirs) && err == nil {
			err = r.add(n, theirs[at])
		}
		at++
		return n
	})
	if err == nil && at != len(theirs) {
		err = fmt.Errorf("%d numbers here, %d there", at, len(theirs))
	}
	return err
}

func (r renaming) add(from, to uint64) error {
	if known, ok := r[from]; ok && known != to || (from == 0) != (to == 0) {
		return fmt.Errorf("%d is %d there, and %d elsewhere", from, to, known)
	}
	r[from] = to
	return nil
}

// oneToOne reports whether no two numbers have become one.
func (r renaming) oneToOne() bool {
	seen := map[uint64]bool{}
	for _, to := range r {
		if seen[to] {
			return false
		}
		seen[to] = true
	}
	return true
}

// apply writes the other labels into what x points to.
func (r renaming) apply(x any, kind label) {
	relabel(x, kind, func(n uint64) uint64 { return r[n] })
}
