package noded

import (
	"math"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
)

// announceLimit fits twice, with guardPeriod, between SIGKILL and the end of a lease at the default expiry time.
const announceLimit = time.Second / 3

// killIfSlow keeps a long pass of guardAll, which announces each job before it signals it, from using up the margin of a lease.
func (p *programs) killIfSlow(passed <-chan struct{}) {
	for {
		select {
		case <-passed:
			return
		case <-time.After(announceLimit):
		}
		for _, r := range p.list() {
			if session, silence, known := client.Silence(p.dir); known && session == r.Daemon {
				p.killUnannounced(r, silence)
			} else {
				p.killUnannounced(r, math.MaxInt64)
			}
		}
	}
}

func (p *programs) killUnannounced(r *record, silence time.Duration) {
	due := p.jobs.KillOverdue(r.LoginID, silence)
	if lease := p.leaseOf(r); lease.Kill != 0 && silence >= lease.Kill {
		p.signal(r, killOrder{signal: unix.SIGKILL, program: true})
		due = true
	}
	if due {
		p.log.Error("lease is expiring, no time is left to report each killed job", "process", r)
	}
}
