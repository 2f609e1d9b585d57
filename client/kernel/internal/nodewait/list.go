// Package nodewait collects what the parts of the node daemon wait for, so that gulm_tool status can show it.
package nodewait

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"lock_gulmd/client/machine"
)

// Key identifies a wait. Each has one part of the daemon that sets it and clears it.
type Key struct {
	Kind machine.WaitKind
	// Lockspace is the name at the lock servers; it may be empty.
	Lockspace string
	// Cause tells waits of one kind and lockspace apart. It is not shown.
	Cause string
}

// List has the present waits. The zero value is empty, and a nil list ignores all calls. Its methods never block
// for long, so they may be called with any mutex held.
type List struct {
	mu    sync.Mutex
	waits map[Key]machine.NodeWait
	show  func([]machine.NodeWait)
}

// ShowWith makes the list call show with all waits, the oldest first: now, and after each change.
func (l *List) ShowWith(show func([]machine.NodeWait)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.show = show
	l.publish()
}

// Set begins a wait, or changes its text and keeps its age.
func (l *List) Set(key Key, text string) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	w, known := l.waits[key]
	if known && w.Text == text {
		return
	}
	if !known {
		w = machine.NodeWait{Kind: key.Kind, Lockspace: key.Lockspace, Since: time.Now()}
	}
	if l.waits == nil {
		l.waits = map[Key]machine.NodeWait{}
	}
	w.Text = text
	l.waits[key] = w
	l.publish()
}

// Clear ends a wait, if there is one.
func (l *List) Clear(key Key) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.waits[key]; known {
		delete(l.waits, key)
		l.publish()
	}
}

// Track sets a wait while err is not nil, and clears it otherwise. what says what fails.
func (l *List) Track(key Key, what string, err error) {
	if err == nil {
		l.Clear(key)
		return
	}
	l.Set(key, what+": "+err.Error())
}

// publish passes the list on. The caller holds mu, so that an older list cannot overtake a newer one.
func (l *List) publish() {
	if l.show != nil {
		l.show(slices.SortedFunc(maps.Values(l.waits), func(a, b machine.NodeWait) int {
			return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Lockspace, b.Lockspace), cmp.Compare(a.Text, b.Text))
		}))
	}
}
