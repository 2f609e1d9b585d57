package soak

import (
	"errors"
	"slices"
)

// This file has the faults in which the reader of a daemon's log stalls.

// withBlockedLogs runs do while the logs of the machines' daemons in these roles are blocked.
func (f *fault) withBlockedLogs(machines []*machine, roles []string, do func() error) (err error) {
	for _, m := range machines {
		for _, v := range m.services {
			if !slices.Contains(roles, v.role) {
				continue
			}
			defer func() { err = errors.Join(err, v.log.resume()) }()
			if err := v.log.block(); err != nil {
				return err
			}
		}
	}
	return do()
}

func (f *fault) blockedServerLog() error {
	f.say("%v", f.Servers)
	f.harmless = true
	return f.withBlockedLogs(f.members(), []string{roleServer}, func() error { return f.endure(beyondExpiry) })
}

// blockedNodedLog restarts the master, so that the node daemons have something to log.
func (f *fault) blockedNodedLog(master *machine) error {
	f.say("%v, while the master restarts", f.nodedNames)
	return f.withBlockedLogs(f.members(), []string{roleNoded}, func() error {
		return errors.Join(f.restartServer(master), f.endure(beyondExpiry))
	})
}

func (f *fault) blockedLogFence(m *machine) error {
	f.say("%s loses power while the logs of all other machines are blocked", m.Name)
	others := slices.DeleteFunc(f.members(), func(other *machine) bool { return other == m })
	return f.withBlockedLogs(others, []string{roleServer, roleNoded}, func() error {
		if err := f.untilFenced(m, func() error { return m.crash(false) }); err != nil {
			return err
		}
		return f.awaitProgress(f.writers...)
	})
}
