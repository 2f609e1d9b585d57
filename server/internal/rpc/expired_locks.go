package rpc

import gulmv1 "lock_gulmd/proto/gulm/v1"

// markExpired shows the locks of an expired node that may still return as retained, as the status does.
func (w *lockLister) markExpired(r *gulmv1.Resource, lockspace uint32) {
	if r.GetLeaseMs() == 0 {
		return
	}
	for _, l := range r.GetLocks() {
		if lease := w.edge.model.HeldForLease(w.state, l.GetSession(), lockspace); lease != "" && l.GetQueue() != gulmv1.Queue_QUEUE_WAITING {
			l.Retained, l.HeldFor = true, lease
		}
	}
}

// markExpiredRanges is markExpired for byte ranges.
func (w *lockLister) markExpiredRanges(f *gulmv1.RangeFile, lockspace uint32) {
	if f.GetLeaseMs() == 0 {
		return
	}
	for _, r := range f.GetRanges() {
		if lease := w.edge.model.HeldForLease(w.state, r.GetSession(), lockspace); lease != "" && !r.GetWaiting() {
			r.Retained, r.HeldFor = true, lease
		}
		for _, b := range r.GetBlockers() {
			if !b.GetWaiting() && w.edge.model.HeldForLease(w.state, b.GetSession(), lockspace) != "" {
				b.Retained = true
			}
		}
	}
}
