package kerneldlm

import (
	"encoding/binary"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/client"
)

const (
	// pingPeriod is how often the other members are asked for an answer.
	pingPeriod = 500 * time.Millisecond
	// maxRound is the longest round that counts. A longer one says that this machine stood still.
	maxRound = 2 * pingPeriod
	// lostAnswers is the silence that tells nothing: answers may be lost.
	lostAnswers = 2 * pingPeriod
	// Port is the port of the kernel's DLM.
	Port = 21064
)

// watchPeers asks the other members of the kernel's lockspaces for answers, and tells the servers which are
// silent.
//
// The question is a ping. The kernel's DLM does not notice it, as it would a connection to its port, and firewalls
// usually let it pass. A member that has never answered is not silent. One that is silent only because of a new firewall
// costs no machine either, since the servers wait until the DLM itself gets no answer.
func (c *Controller) watchPeers() {
	failing := false
	for began := time.Now(); ; {
		c.followCluster()
		addresses := c.watched()
		var answered []netip.Addr
		if len(addresses) > 0 {
			var err error
			if answered, err = c.Kernel.Ping(c.ctx, addresses, pingPeriod); err != nil && !failing {
				c.Log.Warn("paths to other members are not watched", "err", err)
			}
			failing = err != nil
		}
		if !pause(c.ctx, pingPeriod-time.Since(began)) {
			return
		}
		round := time.Since(began)
		began = began.Add(round)
		if failing || round > maxRound {
			round = 0
		}
		if c.dlm() != client.DLMOfServers {
			c.servers.ShowSilentPeers(c.addUnknownSlots(c.addOutages(c.countSilence(addresses, answered, round))))
		}
	}
}

// watched returns the addresses of all nodes that are members of a lockspace with this one.
func (c *Controller) watched() (addresses []netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for number, p := range c.notes.Peers {
		switch {
		case number == c.notes.Own.Number, c.notes.Own.DLM == client.DLMOfServers: // this process plays all other members
		case c.sharesLockspace(number, p):
			for _, address := range p.Addresses {
				addresses = append(addresses, parseAddr(address))
			}
		default:
			p.Answered, p.silent = nil, nil
		}
	}
	return addresses
}

// parseAddr reads an address of nodes.ccs, which is valid.
func parseAddr(text string) netip.Addr {
	ip, _ := netip.ParseAddr(text)
	return ip.Unmap()
}

// sharesLockspace reports whether the kernel has a lockspace with this incarnation of a node. The caller holds mu.
func (c *Controller) sharesLockspace(number int, p *peer) bool {
	for _, note := range c.notes.Lockspaces {
		if slices.ContainsFunc(note.Members, func(m member) bool { return m.Number == number && m.Incarnation == p.Incarnation }) {
			return true
		}
	}
	return false
}

// countSilence takes the answers of a round, and returns the members that are silent on an address.
func (c *Controller) countSilence(asked, answered []netip.Addr, round time.Duration) (silent []client.SilentPeer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var awaited []netip.Addr
	for number, p := range c.notes.Peers {
		if number == c.notes.Own.Number {
			continue
		}
		peer := client.SilentPeer{Number: number, Incarnation: p.Incarnation}
		for _, address := range p.Addresses {
			if ip := parseAddr(address); slices.Contains(asked, ip) && c.isSilent(p, address, slices.Contains(answered, ip), round) {
				peer.Addresses = append(peer.Addresses, address)
			}
		}
		if peer.Addresses == nil {
			continue
		}
		if len(peer.Addresses) == len(p.Answered) { // it is silent on all
			peer.Silent = slices.Min(slices.Collect(maps.Values(p.silent)))
		}
		if silent == nil {
			awaited = c.unacknowledged()
		}
		peer.Awaited = slices.ContainsFunc(p.Addresses, func(a string) bool { return slices.Contains(awaited, parseAddr(a)) })
		silent = append(silent, peer)
	}
	return silent
}

// isSilent takes whether a member has answered on an address in a round, and reports whether it has not done so for too
// long. The caller holds mu.
func (c *Controller) isSilent(p *peer, address string, answered bool, round time.Duration) bool {
	before := p.silent[address]
	if p.silent == nil {
		p.silent = map[string]time.Duration{}
	}
	switch known := slices.Contains(p.Answered, address); {
	case answered:
		p.silent[address] = 0
		if before > lostAnswers {
			c.Log.Info("member answers again", "peer", address, "dur", before)
		}
		if !known {
			p.Answered = append(p.Answered, address)
			if err := c.save(); err != nil {
				c.Log.Warn("answer of a member is not noted", "peer", address, "err", err)
			}
		}
		return false
	case !known:
		return false
	}
	p.silent[address] = before + round
	if p.silent[address] > lostAnswers && before <= lostAnswers {
		c.Log.Warn("member does not answer", "peer", address)
	}
	return p.silent[address] > lostAnswers
}

// unacknowledged returns the addresses to which the kernel's DLM has sent something again, because it was not
// acknowledged.
func (c *Controller) unacknowledged() (addresses []netip.Addr) {
	tables := map[string]func(line string) []netip.Addr{"/proc/net/tcp": parseConnection, "/proc/net/tcp6": parseConnection}
	if c.notes.Own.DLM == client.DLMOverSCTP {
		tables = map[string]func(line string) []netip.Addr{"/proc/net/sctp/assocs": parseAssociation}
	}
	for table, parse := range tables {
		text, err := c.Kernel.ReadFile(table)
		if err != nil {
			continue // without IPv6 there is none
		}
		for line := range strings.Lines(text) {
			addresses = append(addresses, parse(line)...)
		}
	}
	return addresses
}

// parseAssociation returns the addresses of the other end if a line is an association of the DLM with something that was
// not acknowledged yet.
func parseAssociation(line string) (addresses []netip.Addr) {
	const queued, localPort, remotePort, local = 7, 11, 12, 13
	fields, port := strings.Fields(line), strconv.Itoa(Port)
	if len(fields) <= local || fields[localPort] != port && fields[remotePort] != port || fields[queued] == "0" {
		return nil
	}
	for _, field := range fields[slices.Index(fields, "<->")+1:] {
		ip, err := netip.ParseAddr(strings.TrimPrefix(field, "*")) // a star is before the one in use
		if err != nil {
			break
		}
		addresses = append(addresses, ip.Unmap())
	}
	return addresses
}

// parseConnection returns the address of the other end if a line is a TCP connection of the DLM that sends something
// again.
func parseConnection(line string) []netip.Addr {
	const local, remote, repetitions = 1, 2, 6
	fields := strings.Fields(line)
	if len(fields) <= repetitions {
		return nil
	}
	_, localPort, _ := strings.Cut(fields[local], ":")
	words, remotePort, _ := strings.Cut(fields[remote], ":")
	port := strings.ToUpper(strconv.FormatUint(Port, 16))
	if localPort != port && remotePort != port || strings.Trim(fields[repetitions], "0") == "" {
		return nil
	}

	var ip []byte
	for ; len(words) >= 8; words = words[8:] {
		word, err := strconv.ParseUint(words[:8], 16, 32)
		if err != nil {
			return nil
		}
		ip = binary.NativeEndian.AppendUint32(ip, uint32(word))
	}
	address, ok := netip.AddrFromSlice(ip)
	if !ok {
		return nil
	}
	return []netip.Addr{address.Unmap()}
}
