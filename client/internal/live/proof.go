package live

import (
	"os"
	"path/filepath"
	"time"
)

// ProofFile is the name of the file, beside the sockets of the node daemon, in which local programs
// see when the newest acknowledged heartbeat of the node was sent. So they need no heartbeats of
// their own, and a program that stood still knows at once whether its locks are held.
const ProofFile = "proof"

// proof is the content of that file: the session of the node daemon, and when the heartbeat was
// sent, as time since the machine was started.
type proof struct {
	session uint64
	sent    time.Duration
}

func (p proof) encode() []byte { return EncodePair(p.session, uint64(p.sent)) }

func decodeProof(b []byte) (proof, bool) {
	session, sent, ok := DecodePair(b)
	return proof{session, time.Duration(sent)}, ok
}

// ProofWriter writes the file for a node daemon.
type ProofWriter struct {
	file      *os.File
	session   uint64
	sinceBoot func() time.Duration
	silences  *silenceWriter
}

// NewProofWriter creates the file in dir, and keeps the same one if it exists: programs have it open.
func NewProofWriter(dir string, session uint64, sinceBoot func() time.Duration) (*ProofWriter, error) {
	f, err := os.OpenFile(filepath.Join(dir, ProofFile), os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	silences, _ := openSilences(dir) // a full directory must not end the takeover, and readers assume the worst without the file
	return &ProofWriter{f, session, sinceBoot, silences}, nil
}

// Write records a heartbeat that was sent at a time before now. lost is the silence after which the node has lost its locks.
func (w *ProofWriter) Write(age, lost time.Duration) error {
	now := w.sinceBoot()
	if w.silences != nil {
		_ = w.silences.note(now-age, now, lost) // readers notice that the file is behind the proof
	}
	_, err := w.file.WriteAt(proof{w.session, now - age}.encode(), 0)
	return err
}

// Close closes the files.
func (w *ProofWriter) Close() error {
	if w.silences != nil {
		_ = w.silences.file.Close() // as in Write
	}
	return w.file.Close()
}

// ProofReader reads the file for a local program.
type ProofReader struct {
	file      *os.File
	session   uint64
	sinceBoot func() time.Duration
	dir       string
	// sent is that of the newest proof that age has accepted.
	sent time.Duration
}

// NewProofReader opens the file beside a socket.
func NewProofReader(socket string, session uint64, sinceBoot func() time.Duration) (*ProofReader, error) {
	f, err := os.Open(filepath.Join(filepath.Dir(socket), ProofFile))
	if err != nil {
		return nil, err
	}
	return &ProofReader{file: f, session: session, sinceBoot: sinceBoot, dir: filepath.Dir(socket)}, nil
}

// Close closes the file.
func (r *ProofReader) Close() error { return r.file.Close() }

// readProof reads the file.
func readProof(f *os.File) (proof, bool) {
	b := make([]byte, PairBytes)
	for range 3 { // the daemon may be writing
		if _, err := f.ReadAt(b, 0); err != nil {
			return proof{}, false
		}
		if p, ok := decodeProof(b); ok {
			return p, true
		}
	}
	return proof{}, false
}

// age returns how long ago the newest acknowledged heartbeat was sent, false if the file says nothing
// about the session of the node daemon that this program depends on.
func (r *ProofReader) age() (time.Duration, bool) {
	p, ok := readProof(r.file)
	age := r.sinceBoot() - p.sent
	if !ok || p.session != r.session || age < 0 {
		return 0, false
	}
	r.sent = p.sent
	return age, true
}

// Silence implements client.Silence.
func Silence(runDir string) (session uint64, silence time.Duration, known bool) {
	p, ok := readProofIn(runDir)
	if !ok {
		return 0, 0, false
	}
	return p.session, SinceBoot() - p.sent, true
}

func readProofIn(runDir string) (proof, bool) {
	f, err := os.Open(filepath.Join(runDir, ProofFile))
	if err != nil {
		return proof{}, false
	}
	defer f.Close()
	return readProof(f)
}
