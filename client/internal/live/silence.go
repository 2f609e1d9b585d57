package live

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// Before its first success a reader has nothing to fall back on, so it tries again. Its patience must end well before the lock servers
// release a lease whose kill is due, since the silence may be that long already.
const firstReadPatience, firstReadPause = time.Second, 10 * time.Millisecond

// SilenceReader implements kernel.SilenceReader.
type SilenceReader struct {
	mu sync.Mutex
	// file is the proof as it was last opened, nil if it does not exist.
	file *os.File
	// last is what was last read from that file, if known is set.
	last  proof
	known bool
	// waited is how much of firstReadPatience is used up.
	waited time.Duration
}

// Silence is the function Silence, for always the same directory. If the file cannot be opened, it reads the one that it has kept
// open. If that fails too, it counts from the last heartbeat that it has seen, which can only overstate the silence.
func (r *SilenceReader) Silence(runDir string) (session uint64, silence time.Duration, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for !r.read(filepath.Join(runDir, ProofFile)) && !r.known && r.waited < firstReadPatience {
		time.Sleep(firstReadPause)
		r.waited += firstReadPause
	}
	return r.last.session, SinceBoot() - r.last.sent, r.known
}

// read returns false if it has learned nothing.
func (r *SilenceReader) read(path string) bool {
	f, err := os.Open(path) // anew, since the file may have been replaced
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		_ = r.file.Close() // it may be nil
		r.file = f
	}
	if errors.Is(err, fs.ErrNotExist) {
		r.last, r.known = proof{}, false
		return true
	}
	p, ok := readProof(r.file)
	if ok {
		r.last, r.known = p, true
	}
	return ok
}
