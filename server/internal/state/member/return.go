package member

// SetRevocable records that an expired incarnation has nothing but leases, and whether it may still return.
func (r *Registry) SetRevocable(l NodeID, revocable bool) {
	if n := r.pending(l); n != nil {
		n.Fence.LeasesOnly, n.Fence.Revocable = true, revocable
	}
}

// RequireFence records that agents have to fence an expired incarnation. It must not be revocable any more.
func (r *Registry) RequireFence(l NodeID) {
	if n := r.pending(l); n != nil {
		n.Fence.LeasesOnly, n.Fence.Required = false, true
	}
}

// Revoke ends a revocable expiry: the incarnation continues with its sessions. The ledger has at most one fence
// of an incarnation, so the previous fence is the latest one again.
func (r *Registry) Revoke(l NodeID, stamp int64) {
	n := r.pending(l)
	if n == nil || !n.Fence.Revocable {
		return
	}
	n.enter(LoggedIn, stamp)
	n.Fence = Fence{}
	if past := n.Ledger.Past; len(past) > 0 {
		n.Fence = past[len(past)-1]
		n.Ledger.Past = append([]Fence(nil), past[:len(past)-1]...) // nil if empty, as in a state from a snapshot
	}
	for s := range r.SessionsOf(n.Name) {
		s.Expired = false
	}
}
