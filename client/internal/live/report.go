package live

import (
	"slices"
	"strings"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// Limits of the protocol. They also keep a heartbeat far below the size limit of a message.
const (
	maxSessions    = 1024
	maxSilentPeers = 64
	maxShownWaits  = 16
	maxWaitText    = 256
)

// Wait is a machine.NodeWait.
type Wait struct {
	Kind, Lockspace, Text string
	Since                 time.Time
}

// Board has the newest of each report; the Show methods of package machine describe them. A caller does not change what it has passed.
type Board struct {
	mu          sync.Mutex
	stopped     []uint64
	keepers     []*gulmv1.Keepers
	silentPeers []*gulmv1.SilentPeer
	kernelUses  map[string]string
	oldGFS2     bool
	storage     map[string]*gulmv1.KernelStorage
	waits       []Wait
}

// ShowStopped replaces the stopped programs.
func (b *Board) ShowStopped(sessions []uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = sessions[:min(len(sessions), maxSessions)]
}

// ShowKeepers replaces the processes that keep the locks of finished programs.
func (b *Board) ShowKeepers(keepers []*gulmv1.Keepers) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.keepers = keepers[:min(len(keepers), maxSessions)]
}

// ShowSilentPeers replaces the nodes that do not answer.
func (b *Board) ShowSilentPeers(peers []*gulmv1.SilentPeer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.silentPeers = peers[:min(len(peers), maxSilentPeers)]
}

// ShowKernelUses replaces the uses of the kernel's lockspaces.
func (b *Board) ShowKernelUses(uses map[string]string, oldGFS2 bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.kernelUses, b.oldGFS2 = uses, oldGFS2
}

// ShowKernelStorage replaces the journals and legs of the kernel's lockspaces.
func (b *Board) ShowKernelStorage(storage map[string]*gulmv1.KernelStorage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.storage = storage
}

// ShowWaits replaces what the node waits for.
func (b *Board) ShowWaits(waits []Wait) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waits = waits[:min(len(waits), maxShownWaits)]
}

// AddTo adds the reports to a heartbeat. Unless their Text is empty, first goes before the waits, and last behind them if there is room.
func (b *Board) AddTo(beat *gulmv1.SessionRequest, now time.Time, first Wait, last ...Wait) {
	b.mu.Lock()
	defer b.mu.Unlock()
	beat.Stopped, beat.Keepers = b.stopped, b.keepers
	beat.KernelUses, beat.OldGfs2 = b.kernelUses, b.oldGFS2
	beat.KernelStorage = b.storage
	beat.SilentPeers = slices.Concat(b.silentPeers, beat.GetSilentPeers())
	waits := slices.Clip(b.waits)
	if first.Text != "" {
		waits = slices.Insert(waits, 0, first)
	}
	for _, w := range last {
		if w.Text != "" {
			waits = append(waits, w)
		}
	}
	beat.Waits = toWire(waits[:min(len(waits), maxShownWaits)], now)
}

func toWire(all []Wait, now time.Time) (out []*gulmv1.Wait) {
	for _, w := range all {
		// Invalid UTF-8 would make the whole heartbeat fail.
		x := &gulmv1.Wait{
			Kind: text.Clip(w.Kind, maxWaitText), Lockspace: text.Clip(w.Lockspace, maxWaitText), Text: abridge(w.Text, maxWaitText),
		}
		if !w.Since.IsZero() {
			x.AgeMs = now.Sub(w.Since).Milliseconds()
		}
		out = append(out, x)
	}
	return out
}

// omission stands for the part of a text that is left out. It is no bare ellipsis, since the status would take that for a full stop.
const omission = " [...] "

// abridge returns valid UTF-8 of at most limit bytes. It drops words from the middle, since an error ends with its cause or its remedy.
func abridge(s string, limit int) string {
	if s = text.Valid(s); len(s) <= limit {
		return s
	}
	room := limit - len(omission)
	head, tail := text.Clip(s, room-room/3), strings.ToValidUTF8(s[len(s)-room/3:], "")
	if i := strings.LastIndexByte(head, ' '); i > len(head)/2 {
		head = head[:i]
	}
	if i := strings.IndexByte(tail, ' '); i >= 0 && i < len(tail)/2 {
		tail = tail[i+1:]
	}
	return strings.TrimSpace(head) + omission + strings.TrimSpace(tail)
}
