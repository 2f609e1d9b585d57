package election

// crew runs functions concurrently, on goroutines that it keeps until stop is closed. A new goroutine for each request
// would have to grow its stack several times on the way through raft's codec.
type crew struct {
	// idle has a receiver for each goroutine without work. There are never more than were once needed at the same time.
	idle chan func()
	stop <-chan struct{}
}

func newCrew(stop <-chan struct{}) *crew { return &crew{idle: make(chan func()), stop: stop} }

// run starts f without waiting for it, or for any other function.
func (c *crew) run(f func()) {
	select {
	case c.idle <- f:
	default:
		go c.work(f)
	}
}

func (c *crew) work(f func()) {
	for {
		f()
		select {
		case f = <-c.idle:
		case <-c.stop:
			return
		}
	}
}
