package live

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// SilencesFile is the name of the file, beside ProofFile, with the past silences in which the node had lost its locks. A program that
// stood still learns from it whether a lease has run out meanwhile. proto/protocol.md has the format.
const SilencesFile = "silences"

const (
	maxSilences = 8
	// silencesBytes is the length of the file: the newest heartbeat, the silences, and a checksum.
	silencesBytes = 8 + maxSilences*16 + 4
)

// silence is a time without an acknowledged heartbeat. It lasts from when one was sent until the next acknowledgement.
type silence struct {
	// endedBy is when the heartbeat that has ended it was sent, as time since the machine was started.
	endedBy, length time.Duration
}

// history is the content of SilencesFile.
type history struct {
	// sent is that of the newest proof that it covers.
	sent time.Duration
	// silences has the oldest first. Each is longer than the later ones, since no reader needs one that a later one exceeds.
	silences []silence
}

func (h *history) add(s silence) {
	h.silences = append(slices.DeleteFunc(h.silences, func(old silence) bool { return old.length <= s.length }), s)
	if len(h.silences) > maxSilences { // a silence that seems later than it was ends a lease too many, but never one too few
		h.silences[1].length = h.silences[0].length
		h.silences = h.silences[1:]
	}
}

// longestAfter returns the longest silence since the proof that was sent at a time.
func (h *history) longestAfter(sent time.Duration) time.Duration {
	for _, s := range h.silences {
		if s.endedBy > sent {
			return s.length
		}
	}
	return 0
}

func (h *history) encode() []byte {
	b := binary.LittleEndian.AppendUint64(make([]byte, 0, silencesBytes), uint64(h.sent))
	for _, s := range h.silences {
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, uint64(s.endedBy)), uint64(s.length))
	}
	b = b[:silencesBytes-4]
	return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// readHistory returns false unless the file is whole.
func readHistory(f io.ReaderAt) (h history, ok bool) {
	b := make([]byte, silencesBytes)
	content, checksum := b[:silencesBytes-4], b[silencesBytes-4:]
	for try := 0; try < 3 && !ok; try++ { // the daemon may be writing
		_, err := f.ReadAt(b, 0)
		ok = err == nil && crc32.ChecksumIEEE(content) == binary.LittleEndian.Uint32(checksum)
	}
	if !ok {
		return history{}, false
	}
	h.sent = time.Duration(binary.LittleEndian.Uint64(content))
	for pair := range slices.Chunk(content[8:], 16) {
		if s := (silence{time.Duration(binary.LittleEndian.Uint64(pair)), time.Duration(binary.LittleEndian.Uint64(pair[8:]))}); s.length != 0 {
			h.silences = append(h.silences, s)
		}
	}
	return h, true
}

// silenceWriter writes SilencesFile for a node daemon.
type silenceWriter struct {
	file *os.File
	history
}

// openSilences continues the history of the process that ran before. Without one, the whole time since the boot counts as a silence.
func openSilences(dir string) (*silenceWriter, error) {
	f, err := os.OpenFile(filepath.Join(dir, SilencesFile), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	h, _ := readHistory(f)
	return &silenceWriter{f, h}, nil
}

// note records the acknowledgement of a heartbeat, and the silence before it if that has lasted for at least lost.
func (w *silenceWriter) note(sent, now, lost time.Duration) error {
	if length := now - w.sent; length >= lost {
		w.add(silence{sent, length})
	}
	w.sent = sent
	_, err := w.file.WriteAt(w.encode(), 0)
	return err
}

// longestSilence returns the longest silence in which the node has lost its locks between two proofs. If the file does not tell,
// that is any time.
func longestSilence(dir string, earlier, later time.Duration) time.Duration {
	f, err := os.Open(filepath.Join(dir, SilencesFile))
	if err != nil {
		return math.MaxInt64
	}
	defer f.Close()
	if h, ok := readHistory(f); ok && h.sent >= later {
		return h.longestAfter(earlier)
	}
	return math.MaxInt64
}

// Proven returns when the newest acknowledged heartbeat of the node daemon with this run directory was sent, as time since the machine
// was started. It is 0 if that is not known.
func Proven(runDir string) time.Duration {
	p, _ := readProofIn(runDir)
	return p.sent
}

// LongestSilence is longestSilence from a result of Proven until now.
func LongestSilence(runDir string, proven time.Duration) time.Duration {
	if now := Proven(runDir); now != proven || now == 0 {
		return longestSilence(runDir, proven, now)
	}
	return 0
}

// Silences returns how many silences have ended in which the locks were lost. It has counted one before Check returns nil again.
func (l *Liveness) Silences() uint64 { return l.silences.Load() }

// TakeSilences returns Silences, and the longest of them since its last call.
func (l *Liveness) TakeSilences() (count uint64, longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	longest, l.longestSilence = l.longestSilence, 0
	return l.silences.Load(), longest
}

// noteSilence records a silence that has just ended. The caller holds mu.
func (l *Liveness) noteSilence(length time.Duration) {
	if length >= l.Deadlines().Lost {
		l.longestSilence = max(l.longestSilence, length)
		l.silences.Add(1)
	}
}
