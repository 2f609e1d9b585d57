package live

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"lock_gulmd/client/internal/checktest"
)

const (
	testBeat = 2 * time.Second
	testLost = 5 * time.Second
)

// beatFor acknowledges the heartbeats of a node daemon for a while. Its program stands still meanwhile.
func beatFor(t *testing.T, w *ProofWriter, d time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); ; time.Sleep(testBeat) {
		checktest.Err(t, w.Write(0, testLost), nil)
		if !time.Now().Before(end) {
			return
		}
	}
}

func wantSilence(t *testing.T, l *Liveness, want time.Duration) {
	t.Helper()
	checktest.Err(t, l.Check(), nil)
	_, longest := l.TakeSilences()
	checktest.Equal(t, "longest silence", longest, want)
}

// withProgram runs a test with the liveness of a program that has seen the newest proof.
func withProgram(t *testing.T, test func(t *testing.T, l *Liveness, w *ProofWriter)) {
	t.Helper()
	withLease(t, func(t *testing.T, l *Liveness, _ chan Change) {
		l.emit = func(Change) {}
		w := proofFor(t, l)
		beatFor(t, w, time.Minute)
		checktest.Err(t, l.Check(), nil)
		l.TakeSilences()
		test(t, l, w)
	})
}

func TestSilence_OfAStoppedProgramIsThatOfItsNode(t *testing.T) {
	withProgram(t, func(t *testing.T, l *Liveness, w *ProofWriter) {
		beatFor(t, w, time.Minute)
		wantSilence(t, l, 0)

		for _, silence := range []time.Duration{10 * time.Second, 40 * time.Second, 20 * time.Second} {
			time.Sleep(silence)
			beatFor(t, w, time.Minute)
		}
		wantSilence(t, l, 40*time.Second)

		beatFor(t, w, time.Minute)
		wantSilence(t, l, 0)
	})
}

func TestSilence_OutlastsTheNodeDaemon(t *testing.T) {
	withProgram(t, func(t *testing.T, l *Liveness, w *ProofWriter) {
		time.Sleep(40 * time.Second)
		for range 2 {
			next, err := NewProofWriter(l.proof.dir, w.session, w.sinceBoot)
			checktest.Err(t, err, nil)
			beatFor(t, next, time.Minute)
			checktest.Err(t, next.Close(), nil)
		}
		wantSilence(t, l, 40*time.Second)
	})
}

func TestSilence_IsNotForgottenAfterManyShorterOnes(t *testing.T) {
	withProgram(t, func(t *testing.T, l *Liveness, w *ProofWriter) {
		for i := range 3 * maxSilences {
			time.Sleep(time.Minute - time.Duration(i)*time.Second)
			beatFor(t, w, 0)
		}
		checktest.Err(t, l.Check(), nil)
		_, longest := l.TakeSilences()
		checktest.Equal(t, "covers the first silence", longest >= time.Minute, true)
	})
}

func TestSilence_WithoutACurrentFileIsAllThatTheProgramHasMissed(t *testing.T) {
	for name, spoil := range map[string]func(path string, w *ProofWriter) error{
		"missing":  func(path string, _ *ProofWriter) error { return os.Remove(path) },
		"outdated": func(_ string, w *ProofWriter) error { return w.silences.file.Close() },
		"damaged": func(path string, w *ProofWriter) error {
			_ = w.silences.file.Close()
			return os.Truncate(path, silencesBytes-1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withProgram(t, func(t *testing.T, l *Liveness, w *ProofWriter) {
				checktest.Err(t, spoil(filepath.Join(l.proof.dir, SilencesFile), w), nil)
				beatFor(t, w, time.Minute)
				wantSilence(t, l, time.Minute)
			})
		})
	}
}
