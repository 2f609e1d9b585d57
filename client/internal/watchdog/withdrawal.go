package watchdog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/proto/host"
)

// withdrawalFile exists in the run directory while a withdrawal lasts, and has the number of its session.
const withdrawalFile = "watchdog-withdrawn"

// withdrawal knows whether the watchdog is fed without acknowledgements, for an operator's pause of fencing. It begins after the servers
// have committed that they do not rely on the watchdog, and ends before they are asked to do so again.
type withdrawal struct {
	// path is "" without a run directory.
	path string

	mu     sync.Mutex
	active bool
	// final: the watchdog is disarmed, so no promise may follow. Never set without active.
	final bool
}

// openWithdrawal continues the withdrawal of the process before.
func openWithdrawal(cfg *Config) *withdrawal {
	if cfg.RunDir == "" {
		return &withdrawal{}
	}
	w := &withdrawal{path: filepath.Join(cfg.RunDir, withdrawalFile)}
	// An older release leaves the file in place. It cannot end a withdrawal, but it can make a promise in a later session.
	newest, _, known := live.Silence(cfg.RunDir)
	recorded, _ := host.ReadFile(w.path, host.MaxLine) // without it there is no withdrawal
	w.active = known && string(recorded) == strconv.FormatUint(newest, 10)
	return w
}

func (w *withdrawal) isActive() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.active
}

// begin follows the reply to a withdrawal. After an error it holds for this process only.
func (w *withdrawal) begin(session uint64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.active = true
	if w.path == "" {
		return nil
	}
	return host.ReplaceFile(w.path, []byte(strconv.FormatUint(session, 10)))
}

// end precedes each promise, which must not be sent after an error.
func (w *withdrawal) end() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.final {
		return live.ErrClosed
	}
	if err := w.removeFile(); err != nil {
		return err
	}
	w.active = false
	return nil
}

// makeFinal reports whether a withdrawal lasts, and then keeps this process from ending it.
func (w *withdrawal) makeFinal() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.final = w.active
	return w.final
}

func (w *withdrawal) removeFile() error {
	if w.path == "" {
		return nil
	}
	if err := os.Remove(w.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("client: cannot record that the watchdog counts again: %w", err)
	}
	return nil
}
