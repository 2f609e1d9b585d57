package soak

import (
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
)

// chain is the nftables chain of sandbox.sh that all packets between machines pass. The operator's do not.
const chain = "ip soak through"

var droppedPackets = regexp.MustCompile(`counter packets [1-9]`)

// drop replaces the rules of the network in one step. Without matches it repairs the network.
func drop(matches ...string) error { return setRules(matches, "drop") }

func setRules(matches []string, verdict string) error {
	script := "flush chain " + chain
	for _, match := range matches {
		script += fmt.Sprintf("; add rule %s %s counter %s", chain, match, verdict)
	}
	return run("nft", script)
}

// withDrops runs do while matching packets are dropped silently. It returns errMissed if there was none.
func withDrops(matches []string, do func() error) error { return withRules(matches, "drop", do) }

// withRules is withDrops for any verdict.
func withRules(matches []string, verdict string, do func() error) (err error) {
	defer func() { err = errors.Join(err, drop()) }()
	if err := inOrder(func() error { return setRules(matches, verdict) }, do); err != nil {
		return err
	}
	rules, err := exec.Command("nft", "list chain "+chain).Output()
	if err == nil && !droppedPackets.Match(rules) {
		return fmt.Errorf("%w: no packet matched %q", errMissed, matches)
	}
	return err
}

func from(m *machine) string { return "ip saddr " + m.IP + " " }

func to(m *machine) string { return "ip daddr " + m.IP + " " }

// traffic matches the packets from and to a machine that also match only.
func traffic(m *machine, only string) []string { return []string{from(m) + only, to(m) + only} }

// connections matches the TCP connections that the machine has now, and no later ones.
func (m *machine) connections() (matches []string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.init == nil {
		return nil, fmt.Errorf("%s is down", m.Name)
	}
	out, err := exec.Command("nsenter", "--target", strconv.Itoa(m.init.Pid()), "--net", "ss", "-Htn4", "state", "established").Output()
	for line := range strings.Lines(string(out)) {
		var queue, ip, port, peer, peerPort string
		if _, err := fmt.Sscan(strings.ReplaceAll(line, ":", " "), &queue, &queue, &ip, &port, &peer, &peerPort); err != nil {
			return nil, fmt.Errorf("output of ss %q: %w", line, err)
		}
		const match = "ip saddr %s tcp sport %s ip daddr %s tcp dport %s"
		matches = append(matches, fmt.Sprintf(match, ip, port, peer, peerPort), fmt.Sprintf(match, peer, peerPort, ip, port))
	}
	return matches, err
}
