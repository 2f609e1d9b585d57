package timing

// WakeUp wakes the receiver of a channel with room for one element. It does not block:
// if the channel is full, the receiver is about to wake up.
func WakeUp(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
