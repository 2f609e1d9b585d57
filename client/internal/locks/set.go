package locks

import "cmp"

// CompleteSet passes the blocking callbacks that the locks of a set have kept until all were
// granted. It returns an error if one has ended meanwhile, as by Gulm.Withdraw.
func (sp *Space) CompleteSet(locks []*Lock) error {
	t := sp.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	for _, l := range locks {
		if !l.IsHeld() {
			return l.Wrap("lock", cmp.Or(t.core.Cause(), ErrUnlocked))
		}
	}
	for _, l := range locks {
		l.partial = false
		l.passBlocked()
	}
	return nil
}
