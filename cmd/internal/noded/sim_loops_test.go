package noded

import (
	"context"
	"sync/atomic"
	"time"

	"lock_gulmd/proto/timing"
)

// These defects come and go. They find the waits that a faulty part can restart.

// restartPause is the RestartSec of lock_gulmd.service. Without it, a crashed master behind a closed Raft port stands again before it is missed.
const restartPause = 500 * time.Millisecond

// drawPeriod returns a time on either side of the expiry time and of fence_start_delay.
func drawPeriod(s step) time.Duration { return anyOrder(s.rnd, time.Second, 20*time.Second) }

// repeat calls do after each period, until stop is called.
func (w *room) repeat(period time.Duration, do func()) (stop func()) {
	w.log.Info("period", "is", period)
	ctx, cancel := context.WithCancel(w.ctx)
	w.running.Go(func() {
		for timing.Sleep(ctx, period) {
			do()
		}
	})
	return cancel
}

// flap lifts a defect in every second period.
func (w *room) flap(d *defect, period time.Duration) {
	var lifted atomic.Bool
	apply, undo := d.apply, d.undo
	stop := w.repeat(period, func() {
		w.hit("defect flaps")
		lifted.Store(!lifted.Load())
		undo()
		w.applyDefects()
	})
	d.apply = func() {
		if !lifted.Load() {
			apply()
		}
	}
	d.undo = func() {
		stop()
		undo()
	}
}

func (w *room) loopServer(s step) *defect {
	name := w.anyServer(s)
	return &defect{at: []string{name}, undo: w.repeat(drawPeriod(s), func() { w.crashServer(name, restartPause) })}
}

func (w *room) loopDaemon(s step) *defect {
	return &defect{at: []string{s.node}, undo: w.repeat(drawPeriod(s), func() { w.daemonRestartStep(s) })}
}

func (w *room) loopMachine(s step) *defect {
	name := w.anyMachine(s)
	return &defect{at: []string{name}, undo: w.repeat(drawPeriod(s), func() { w.cut(name, 0) })}
}
