package rpc

import gulmv1 "lock_gulmd/proto/gulm/v1"

const (
	// deadlockBudget bounds a search for an operator, to some seconds.
	deadlockBudget = 1 << 22
	// maxDeadlocks is how many are listed.
	maxDeadlocks = 100
)

// addDeadlocks adds all present deadlocks to the last message.
func (w *lockLister) addDeadlocks() {
	cycles, complete := w.state.Locks().Deadlocks(deadlockBudget, true)
	w.reply.MoreDeadlocks = !complete || len(cycles) > maxDeadlocks
	for i := range cycles[:min(len(cycles), maxDeadlocks)] {
		d := &gulmv1.Deadlock{Text: w.state.DescribeCycle(cycles[i].Waits)}
		if victim, ok := cycles[i].Denial(); ok {
			d.Node, d.Session, d.Lock = w.nodes[uint64(victim.Session)], uint64(victim.Session), uint64(victim.ID)
		}
		w.reply.Deadlocks = append(w.reply.Deadlocks, d)
	}
}
