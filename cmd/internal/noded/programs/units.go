package programs

import (
	"context"
	"slices"
	"time"

	"lock_gulmd/cmd/internal/systemd"
)

// This file is about the programs that run a systemd unit under their lock. The unit's processes are no part of the job, and get no
// signal from the daemon. Whatever ends the program, the daemon asks systemd to stop the unit, and ends the session only after that.

const (
	// unitPeriod is the longest pause between two attempts to stop a unit.
	unitPeriod = time.Second
	// unitMemory is how long a unit is watched after a request for it. It outlasts RestartSec of the template, so a rejected one stays watched.
	unitMemory = 10 * time.Second
)

// lockedUnit returns the unit that a program may have started, "" for none. The grant is recorded before the program learns of it.
func (p *Programs) lockedUnit(r *Record) systemd.Unit {
	if r.Request.Unit == "" || p.GrantOf(r).Token == 0 || r.due.Load() {
		return ""
	}
	return r.Request.Unit
}

// outwaitUnit stops the unit of a program, and waits for any time until that is proven. After a failed hook only an operator, a reboot or
// a fence ends the wait. It returns false if the daemon ends first. The processes of the job must have exited, since they could start
// the unit again.
func (p *Programs) outwaitUnit(r *Record) bool {
	u := p.lockedUnit(r)
	if u == "" {
		return true
	}
	defer p.setKeepers(r, nil)
	for pause, isWarned := stopPeriod, false; ; pause = min(2*pause, unitPeriod) {
		state, err := u.Show(p.ctx)
		keepers, isOver := state.Remains()
		if isOver && state.IsCleanedUp() {
			return true
		}
		if !state.IsDown() {
			u.Stop()
		}
		if err != nil && !isWarned && p.ctx.Err() == nil {
			isWarned = true
			p.Log.Warn("cannot see whether a unit has stopped, will retry", "process", r, "err", err)
		}
		p.setKeepers(r, keepers)
		if !p.Pause(pause) {
			return false
		}
	}
}

// StopUnits asks once for the stop of each unit whose program has ended or is being ended. It is for the times when no watcher does.
func (p *Programs) StopUnits() {
	for _, r := range p.List() {
		if u := p.lockedUnit(r); u != "" && (!p.IsAtWork(r) || p.endingOf(r).Reason != 0) {
			u.Stop()
		}
	}
}

// stopInheritedUnits stands in for the watchers until Restore. That needs a login, which an expired node does not get.
func (p *Programs) stopInheritedUnits() {
	isUnwatched := func(r *Record) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return r.Request.Unit != "" && r.unwatched == nil
	}
	for goesOn := true; goesOn && slices.ContainsFunc(p.List(), isUnwatched); {
		goesOn = p.Pause(unitPeriod)
		p.StopUnits() // also when the daemon ends: each of its processes may be short-lived
	}
}

// AdmitUnit returns why a lock would not cover a unit, nil if it would.
func (p *Programs) AdmitUnit(ctx context.Context, u systemd.Unit) error {
	p.WatchUnit(u)
	return p.checkUnit(ctx, u)
}

// WatchUnit includes a unit in UnitFaults for a while, although no record has it. It does nothing for "".
func (p *Programs) WatchUnit(u systemd.Unit) {
	if u != "" {
		p.askedUnits.Store(u, p.kernel.Uptime())
	}
}

func (p *Programs) checkUnit(ctx context.Context, u systemd.Unit) error {
	isLocked := func() bool {
		return slices.ContainsFunc(p.List(), func(r *Record) bool { return p.lockedUnit(r) == u && !p.isOfEarlierSession(r) })
	}
	wasLocked := isLocked() // the lock may come or go during the question
	state, err := u.Show(ctx)
	if err != nil {
		return err
	}
	return state.Check(wasLocked || isLocked())
}

// UnitFaults repeats AdmitUnit for the units that programs have asked for, and returns its errors.
func (p *Programs) UnitFaults() (faults []error) {
	var units []systemd.Unit
	for _, r := range p.List() {
		if r.Request.Unit != "" {
			units = append(units, r.Request.Unit)
		}
	}
	for key, value := range p.askedUnits.Range {
		u, _ := key.(systemd.Unit)
		if at, _ := value.(time.Duration); p.kernel.Uptime()-at < unitMemory {
			units = append(units, u)
		} else {
			p.askedUnits.CompareAndDelete(key, value)
		}
	}
	slices.Sort(units)
	for _, u := range slices.Compact(units) {
		if err := p.checkUnit(p.ctx, u); err != nil && p.ctx.Err() == nil {
			faults = append(faults, err)
		}
	}
	return faults
}
