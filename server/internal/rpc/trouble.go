package rpc

import (
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/rpc/status"
)

// Limits of what is kept of the failing probes of one session. Longer reports are cut.
const (
	maxTroubles    = 8
	maxTroubleName = 64
	// maxStopped is how many stopped programs of a node are shown.
	maxStopped = 1024
	// maxSilentPeers is how many other nodes may not answer a node, maxAddresses on how many addresses.
	maxSilentPeers = 64
	maxAddresses   = 8
	// maxUses is for how many lockspaces of its kernel a machine says what it uses them for.
	maxUses = 64
	// maxFailed is to how many lock servers a node may be unable to connect.
	maxFailed = 16
)

// reportFromWire returns what a session reports with a heartbeat.
func reportFromWire(m *gulmv1.SessionRequest) master.SessionReport {
	uses := usesFromWire(m.GetKernelUses())
	return master.SessionReport{
		Troubles: troublesFromWire(m.GetTroubles(), time.Now()), Stopped: m.GetStopped()[:min(len(m.GetStopped()), maxStopped)],
		Silent: silentPeersFromWire(m.GetSilentPeers()), Uses: uses, Unused: m.GetUnusedLocks(),
		Waits: nodeWaitsFromWire(m.GetWaits(), time.Now()), Keepers: keepersFromWire(m.GetKeepers()), OldGFS2: m.GetOldGfs2(),
		Failed: failedFromWire(m.GetConnectionTest().GetFailed(), time.Now()), Untested: m.GetBeat() != 0 && m.GetConnectionTest() == nil,
		EndsJobs: m.GetEndsJobs(), Ending: m.GetEnding()[:min(len(m.GetEnding()), maxStopped)],
		Drains: m.Drained != nil, Drained: m.GetDrained(), At: time.Now(),
		Storage: storageFromWire(m.GetKernelStorage(), uses, time.Now()),
	}
}

// failedFromWire returns the lock servers to which a node cannot connect.
func failedFromWire(in []*gulmv1.FailedConnection, now time.Time) (out []master.FailedConnection) {
	for _, f := range in[:min(len(in), maxFailed)] {
		out = append(out, master.FailedConnection{
			Server: text.Clip(f.GetServer(), maxTroubleName), Text: status.Printable(f.GetError()),
			Since: now.Add(-status.Millis(f.GetFailingMs())), Previous: now.Add(-status.Millis(f.GetPreviousMs())),
		})
	}
	return out
}

// usesFromWire returns for what a machine uses lockspaces of its kernel, nil if it tells too many.
func usesFromWire(in map[string]string) map[string]string {
	if len(in) > maxUses {
		return nil
	}
	for lockspace, use := range in {
		in[lockspace] = text.Clip(use, status.MaxText)
	}
	return in
}

// storageFromWire returns the journals and legs of a machine's kernel, nil if it has no lockspaces or too many. A lockspace that
// is only among uses gets a record too, which shows for how long they have been unknown.
func storageFromWire(in map[string]*gulmv1.KernelStorage, uses map[string]string, now time.Time) map[string]master.KernelStorage {
	if len(in)+len(uses) == 0 || len(in) > maxUses {
		return nil
	}
	out := map[string]master.KernelStorage{}
	for lockspace := range uses {
		out[lockspace] = master.KernelStorage{Since: now, Until: now}
	}
	for lockspace, s := range in {
		out[lockspace] = master.KernelStorage{Journals: s.GetJournals(), LegsInSync: s.GetLegsInSync(), LegsWritten: s.GetLegsWritten(), Since: now, Until: now}
	}
	return out
}

// silentPeersFromWire returns the members of kernel lockspaces that do not answer a node.
func silentPeersFromWire(in []*gulmv1.SilentPeer) []master.SilentPeer {
	var out []master.SilentPeer
	for _, p := range in[:min(len(in), maxSilentPeers)] {
		peer := master.SilentPeer{
			Number: p.GetNumber(), Incarnation: p.GetIncarnation(), Silent: status.Millis(p.GetSilentMs()), Awaited: p.GetAwaited(), SlotUnknown: p.GetSlotUnknown(),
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
			Probe: text.Clip(t.GetProbe(), maxTroubleName), Text: text.Clip(t.GetError(), status.MaxText),
			Since: now.Add(-status.Millis(t.GetFailingMs())), Stops: now.Add(status.Millis(t.GetStopsInMs())),
		})
	}
	return out
}

// nodeWaitsFromWire returns the waits that a heartbeat reports.
func nodeWaitsFromWire(in []*gulmv1.Wait, now time.Time) (out []master.NodeWait) {
	for _, w := range in[:min(len(in), status.MaxNodeWaits)] {
		out = append(out, master.NodeWait{
			Kind: diagnosis.FromNode(w.GetKind()), Lockspace: status.Printable(w.GetLockspace()), Text: status.Printable(w.GetText()),
			Since: now.Add(-status.Millis(w.GetAgeMs())),
		})
	}
	return out
}
