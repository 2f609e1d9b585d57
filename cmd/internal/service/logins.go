package service

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// loginDelay is how long logins wait for the cluster. An ordinary boot has mounted its file systems by then.
	loginDelay  = 15 * time.Second
	loginPeriod = 3 * time.Second
)

// PermitLogins starts the units that let an operator log in, once they wait for nothing but the cluster. systemd orders them after all
// network file systems, and no drop-in can remove that. It returns when none of them waits, and reports what it does to w.
func (m Manager) PermitLogins(w io.Writer) error {
	for began := time.Now(); ; time.Sleep(loginPeriod) {
		jobs, err := m.jobs()
		if err != nil {
			return err
		}
		queued := slices.Sorted(maps.Keys(jobs))
		logins := slices.DeleteFunc(slices.Clone(queued), func(unit string) bool { return !isLogin(unit) || jobs[unit] != startWaiting })
		if len(logins) == 0 {
			return nil
		}
		if time.Since(began) < loginDelay {
			continue
		}
		if err := m.release(logins, queued, w); err != nil {
			return err
		}
	}
}

// release starts those of logins that wait only for the cluster. queued are all units that have a job.
func (m Manager) release(logins, queued []string, w io.Writer) error {
	shown, err := m.show("After", queued...)
	if err != nil {
		return err
	}
	after := map[string][]string{}
	for _, unit := range queued {
		after[unit] = unitsOf(shown[unit]["After"])
	}
	behind := behindCluster(after)
	for _, unit := range logins {
		if slices.ContainsFunc(after[unit], func(other string) bool { return slices.Contains(queued, other) && !behind[other] }) {
			continue
		}
		if err := m.outOfOrder(unit); err != nil {
			return err
		}
		fmt.Fprintf(w, "starting %s without waiting for the cluster and for network file systems; see systemctl list-jobs\n", unit)
	}
	return nil
}

// behindCluster returns the units whose start may need quorum, given what each queued unit is ordered after. Login units are
// left out, so that they keep their order among themselves.
func behindCluster(after map[string][]string) map[string]bool {
	behind := map[string]bool{"gulm_noded.service": true, "lock_gulmd.service": true, "remote-fs-pre.target": true, "remote-fs.target": true}
	for known := 0; known < len(behind); {
		known = len(behind)
		for unit, others := range after {
			if !isLogin(unit) && slices.ContainsFunc(others, func(other string) bool { return behind[other] }) {
				behind[unit] = true
			}
		}
	}
	return behind
}

func isLogin(unit string) bool {
	return strings.Contains(unit, "getty@") ||
		slices.Contains([]string{"systemd-user-sessions.service", "console-getty.service", "ssh.service", "sshd.service"}, unit)
}
