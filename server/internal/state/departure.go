package state

import "lock_gulmd/server/internal/state/member"

// departureLevel is the level from which the state has member.Node.Departure.
const departureLevel = 3

// presumedLevel is the level from which a presumed login gives no machine its first departure: it may be only a lock server.
const presumedLevel = 5

// daemonDepartureLevel is the level from which the state has member.Node.DaemonDeparture.
const daemonDepartureLevel = 6

func (s *State) noteDeparture(x *member.Session, how member.Departure) {
	if x.LoginID == forgottenLogin() && s.Level() >= presumedLevel {
		if n, _ := s.members.Node(x.Node); n.Departure == member.NoDeparture {
			return
		}
	}
	if s.Level() >= departureLevel {
		s.members.NoteDeparture(x, how)
	}
	if x.Process == DaemonProcess && x.Program.Daemon == 0 && s.Level() >= daemonDepartureLevel {
		s.members.NoteDaemonDeparture(x.Node, how)
	}
}

// logoutSilent logs out a session that has failed, but needs no fence.
func (s *State) logoutSilent(number uint64, stamp int64) Result {
	x, _ := s.members.Session(number)
	result := s.logout(Logout{Session: number}, stamp)
	if len(result.Ended) > 0 {
		s.noteDeparture(&x, member.FailedDeparture)
	}
	return result
}
