package rpc

import (
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/master"
)

// Limits of what is kept of the failing probes of one session. Longer reports are cut.
const (
	maxTroubles    = 8
	maxTroubleName = 64
	maxTroubleText = 256
	// maxStopped is how many stopped programs of a node are shown.
	maxStopped = 1024
	// maxSilentPeers is how many other nodes may not answer a node, maxAddresses on how many addresses.
	maxSilentPeers = 64
	maxAddresses   = 8
	// maxUses is for how many lockspaces of its kernel a machine says what it uses them for.
	maxUses = 64
)

// reportFromWire returns what a session reports with a heartbeat.
func reportFromWire(m *gulmv1.SessionRequest) master.SessionReport {
	return master.SessionReport{
		Troubles: troublesFromWire(m.GetTroubles(), time.Now()), Stopped: m.GetStopped()[:min(len(m.GetStopped()), maxStopped)],
		Silent: silentPeersFromWire(m.GetSilentPeers()), Uses: usesFromWire(m.GetKernelUses()), Unused: m.GetUnusedLocks(),
		Waits: nodeWaitsFromWire(m.GetWaits(), time.Now()), Keepers: keepersFromWire(m.GetKeepers()),
	}
}

// usesFromWire returns for what a machine uses lockspaces of its kernel, nil if it tells too many.
func usesFromWire(in map[string]string) map[string]string {
	if len(in) > maxUses {
		return nil
	}
	for lockspace, use := range in {
		in[lockspace] = text.Clip(use, maxTroubleText)
	}
	return in
}

// silentPeersFromWire returns the members of kernel lockspaces that do not answer a node.
func silentPeersFromWire(in []*gulmv1.SilentPeer) []master.SilentPeer {
	var out []master.SilentPeer
	for _, p := range in[:min(len(in), maxSilentPeers)] {
		peer := master.SilentPeer{
			Number: p.GetNumber(), Incarnation: p.GetIncarnation(), Silent: millis(p.GetSilentMs()), Awaited: p.GetAwaited(), SlotUnknown: p.GetSlotUnknown(),
		}
		for _, address := range p.GetAddresses()[:min(len(p.GetAddresses()), maxAddresses)] {
			peer.Addresses = append(peer.Addresses, text.Clip(address, maxTroubleName))
		}
		out = append(out, peer)
	}
	return out
}

// troublesFromWire returns the failing probes that a heartbeat reports.
func troublesFromWire(in []*gulmv1.ProbeTrouble, now time.Time) []master.Trouble {
	var out []master.Trouble
	for _, t := range in[:min(len(in), maxTroubles)] {
		out = append(out, master.Trouble{
			Probe: text.Clip(t.GetProbe(), maxTroubleName), Text: text.Clip(t.GetError(), maxTroubleText),
			Since: now.Add(-millis(t.GetFailingMs())), Stops: now.Add(millis(t.GetStopsInMs())),
		})
	}
	return out
}

// troublesToWire returns failing probes with their times relative to now.
func troublesToWire(in []master.Trouble, now time.Time) []*gulmv1.ProbeTrouble {
	var out []*gulmv1.ProbeTrouble
	for _, t := range in {
		out = append(out, &gulmv1.ProbeTrouble{
			Probe: t.Probe, Error: t.Text, FailingMs: now.Sub(t.Since).Milliseconds(), StopsInMs: max(0, t.Stops.Sub(now).Milliseconds()),
			SinceMs: t.Since.UnixMilli(),
		})
	}
	return out
}

// maxMillis is the longest time that a node may report: a year.
const maxMillis = int64(365 * 24 * time.Hour / time.Millisecond)

func millis(n int64) time.Duration {
	return time.Duration(min(max(n, 0), maxMillis)) * time.Millisecond
}
