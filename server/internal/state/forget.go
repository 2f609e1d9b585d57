package state

import (
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// ForgetHosts removes the records of those of its hosts that are not InUse and have no pin. It is rejected with WrongState if the
// configuration has changed, since the new one may list a host.
type ForgetHosts struct {
	// Configuration is the version in which all hosts only match a pattern of the list unfenced.
	Configuration uint64
	Hosts         []string
}

// Fields lists the command.
func (f *ForgetHosts) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Configuration)
	record.Strings(c, 2, &f.Hosts)
}

func (ForgetHosts) command() {}

func (s *State) forgetHosts(c ForgetHosts) Result {
	if c.Configuration != s.Configuration().Version {
		return Result{Reason: reason.WrongState}
	}
	for _, host := range c.Hosts {
		if s.mayForget(host) {
			s.forgetNode(host)
		}
	}
	return Result{}
}
