package election

import "slices"

// ReachView is what a master knows at one moment.
type ReachView struct {
	Master string
	// Reports has those of the master and of the standbys that answer it and could vote, and those of AddMissing.
	Reports map[string]ReachReport
	// Voters is the number of all servers with a vote.
	Voters int
	// Checked: the master has probed the others since a standby began to fail to reach it.
	Checked bool
}

// AddMissing supplies the reports of voters that do not answer the master. If a standby cannot connect to the master either, but
// steadily reaches such a server, the fault is the master's, and the two can vote without it. The path back to that standby
// is assumed, since the master's own probes may fail by the same fault. It takes three separate faults to make that wrong.
func (v ReachView) AddMissing(servers []string) {
	witnesses := v.from(v.Master, -Steady, Dead)
	for _, server := range servers {
		var inferred ReachReport
		inferred.Set(v.Master, Path{Client: Dead, NoRaft: true})
		for _, witness := range witnesses {
			if p := v.Reports[witness].To(server); p.Client == Steady && !p.NoRaft {
				inferred.Set(witness, p)
				v.Reports[server] = inferred
			}
		}
	}
}

// from returns, sorted, the servers whose streak to a server lies between two bounds.
func (v ReachView) from(server string, least, most Streak) (names []string) {
	for name, r := range v.Reports {
		if s := r.To(server).Client; s >= least && s <= most {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Failing returns, sorted, the servers whose last probe of a server has failed.
func (v ReachView) Failing(server string) []string { return v.from(server, -Steady, -1) }

func (v ReachView) reaching(server string) int { return len(v.from(server, 1, Steady)) }

// IsUnreachable reports whether a standby must not become the master: no server reaches it, although it runs. A master
// that alone fails to reach each of several standbys is more likely at fault itself.
func (v ReachView) IsUnreachable(standby string) bool {
	ownFault := len(v.Reports) > 2
	for name := range v.Reports {
		ownFault = ownFault && (name == v.Master || slices.Equal(v.Failing(name), []string{v.Master}))
	}
	return v.Reports[v.Master].To(standby).Client <= Blocked && v.reaching(standby) == 0 && !ownFault
}

// CutOff returns the servers to name in the status because they cannot connect to a server.
func (v ReachView) CutOff(server string) []string {
	enough := Dead
	if v.reaching(server) > 0 {
		enough = -Steady // the link of the prober may be losing packets
	}
	names := v.from(server, -Steady, enough)
	if server != v.Master && !slices.Contains(names, v.Master) {
		return v.cannotElect(server)
	}
	return names
}

// cannotElect returns, sorted, the standbys that lastingly fail to reach another standby on either port. That matters only at the
// next failover. They do not know whether it was running, so the result is outdated for a few seconds after its return.
func (v ReachView) cannotElect(standby string) (names []string) {
	for name, r := range v.Reports {
		if p := r.To(standby); name != v.Master && (p.NoRaft || p.Client == -Steady) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// isAsked reports whether a node has turned to one of the standbys.
func (v ReachView) isAsked(standbys []string) bool {
	return slices.ContainsFunc(standbys, func(s string) bool { return v.Reports[s].Asked })
}

// IsUndecided reports whether the master may be at fault, and the next few probes will tell.
func (v ReachView) IsUndecided() bool {
	return v.isAsked(v.from(v.Master, Dead, -1)) && len(v.from(v.Master, Steady, Steady)) == 0
}

// isDeaf reports whether a node has turned to a standby that cannot reach the master either. Failed probes alone are only an
// alarm: established connections may work, and a handover would end them.
func (v ReachView) isDeaf() bool {
	failing, blocked := v.Failing(v.Master), v.from(v.Master, -Steady, Blocked)
	mostFail := len(failing) > max(1, v.reaching(v.Master))
	return v.isAsked(blocked) || (mostFail && v.isAsked(failing))
}

// Successors returns, sorted, the standbys to which the master should hand over; none if it should stay. Fewer servers
// fail to reach each of them than the master, so a lasting fault cannot pass the role around in a circle.
func (v ReachView) Successors() (names []string) {
	if !v.isDeaf() {
		return nil
	}
	for name := range v.Reports {
		if len(v.Failing(name)) < len(v.Failing(v.Master)) && v.isProven(name) && v.IsElectable(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// isProven reports whether a standby was reached while the master was not.
func (v ReachView) isProven(standby string) bool {
	enough := Steady
	if v.reaching(v.Master) == 0 && len(v.CutOff(v.Master)) > 0 {
		enough = open // any server is better than this one
	}
	return slices.ContainsFunc(v.Failing(v.Master), func(witness string) bool {
		if witness == standby {
			return v.Checked && v.Reports[v.Master].To(standby).Client >= enough
		}
		return v.Reports[witness].To(standby).Client >= enough
	})
}

// IsElectable reports whether a standby can ask a majority for votes.
func (v ReachView) IsElectable(standby string) bool {
	votes := 0
	for name := range v.Reports {
		if !v.Reports[standby].To(name).NoRaft {
			votes++
		}
	}
	return votes > v.Voters/2
}
