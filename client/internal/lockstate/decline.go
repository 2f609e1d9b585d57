package lockstate

// Decline takes the grant for the call in place of Reply or Event, if it must not be used. The owner undoes it at the servers, and
// then repeats the request unless that ends the call. It returns false and changes nothing if the lock could not return to its mode,
// or has gained nothing: then the grant counts.
func (l *Lock) Decline(mode Mode, status Status) (Output, bool) {
	gains := l.phase == Requested || mode != l.mode && Covers(mode, l.mode) && status&statusDemoted == 0
	switch {
	case !l.Calling() || l.call.recalls || !gains:
		return Output{}, false
	case l.call.cancel != idle:
		return l.fail(Canceled), true
	}
	l.call.request = asked
	return Output{}, true
}

// Repeat takes a denial in place of Event, if the owner is going to repeat the request. mode is what the denial has left. It returns
// false and changes nothing if the caller has to learn of the denial: it has canceled the call, or the lock has lost its mode.
func (l *Lock) Repeat(mode Mode) bool {
	switch {
	case !l.Queued(), l.call.recalls, l.call.cancel != idle:
		return false
	case l.phase == Held && mode != l.mode:
		return false
	}
	l.call.request = asked
	return true
}
