package outbox

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// IsAttached reports whether a session has a stream.
func (h *Hub) IsAttached(session uint64) bool { return h.boxOf(session) != nil }

// EndJob sends an order to a node daemon. It is lost if the daemon has no stream, or if that ends. An order with now is never
// replaced by another for the same grant.
func (h *Hub) EndJob(daemon uint64, order *gulmv1.EndOrder) {
	o := h.boxOf(daemon)
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	isStricter := func(other *gulmv1.EndOrder) bool { return other.GetToken() == order.GetToken() && other.GetNow() }
	if slices.ContainsFunc(o.waiting.EndJobs, isStricter) {
		return
	}
	sameSession := func(other *gulmv1.EndOrder) bool { return other.GetSession() == order.GetSession() }
	o.waiting.EndJobs = append(slices.DeleteFunc(o.waiting.EndJobs, sameSession), order)
	o.wake.send()
}

func (h *Hub) boxOf(session uint64) *Outbox {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.boxes[session]
}
