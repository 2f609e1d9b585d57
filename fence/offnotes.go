package fence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// EnvOffs is set beside EnvCommand, to the path of a file with the offs of the pending fence. Each round starts another
// fence_node, which has no certificate for the ledger. So it reads the earlier offs there, and appends its own.
const EnvOffs = "GULM_FENCE_OFFS"

// maxOffNotes bounds what is read of that file, in bytes.
const maxOffNotes = 64 << 10

// offNotePoll is how often each side reads that file while it waits for the other.
const offNotePoll = 20 * time.Millisecond

// offNoteWait bounds the wait for the record of an off: the machine must be stopped even without it. A server that cannot
// commit ceases to be the master sooner, and then ends the command.
const offNoteWait = 30 * time.Second

// offNote is a line of that file. A later one replaces an earlier one of the same outlet.
type offNote struct {
	Device string `json:"device,omitempty"`
	Print  string `json:"print,omitempty"`
	Off    Off    `json:"off,omitempty"`
	// Recorded makes the line a receipt: the fence has recorded that many of the notes.
	Recorded *int `json:"recorded,omitempty"`
}

// AppendOff adds the grade of an outlet's off to the file that EnvOffs names. It returns when the fence has recorded the grade, so
// that the next master knows of each off that was sent.
func AppendOff(path string, o Outlet, off Off) error {
	if err := appendOffNote(path, offNote{Device: o.Device, Print: o.Print, Off: off}); err != nil {
		return err
	}
	for deadline := time.Now().Add(offNoteWait); time.Now().Before(deadline); time.Sleep(offNotePoll) {
		if _, waiting, err := readOffNotes(path); err != nil || len(waiting) == 0 {
			return err
		}
	}
	return fmt.Errorf("record an off: no answer from the lock server within %v", offNoteWait)
}

func appendOffNote(path string, note offNote) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return fmt.Errorf("record an off: %w", err)
	}
	return errors.Join(json.NewEncoder(f).Encode(note), f.Close())
}

// ReadOffs returns the offs in the file that EnvOffs names, as for Plan.Offs. After an error it returns those before the fault.
func ReadOffs(path string) (map[string]Off, error) {
	notes, _, err := readOffNotes(path)
	offs := map[string]Off{}
	for _, note := range notes {
		offs[note.Print] = note.Off
	}
	return offs, err
}

// readOffNotes returns the notes in order, and those of them that wait for a receipt. None waits in a file without receipts.
func readOffNotes(path string) (notes, waiting []offNote, _ error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, fmt.Errorf("read the earlier offs: %w", err)
	}
	defer func() { _ = f.Close() }()
	recorded := -1
	for lines := json.NewDecoder(io.LimitReader(f, maxOffNotes)); err == nil && lines.More(); {
		var note offNote
		switch fault := lines.Decode(&note); {
		case fault != nil:
			err = fmt.Errorf("read the earlier offs in %s: %w", path, fault)
		case note.Recorded != nil:
			recorded = min(*note.Recorded, len(notes))
		default:
			notes = append(notes, note)
		}
	}
	if recorded >= 0 {
		waiting = notes[recorded:]
	}
	return notes, waiting, err
}

// runCommand runs a program of the site with the file of EnvOffs, and records the offs that it has added. A fault of that file
// must not prevent the fence.
func (rd *round) runCommand(ctx context.Context, method string, s Step) Attempt {
	path, err := rd.writeOffNotes()
	if path != "" {
		defer func() { _ = os.Remove(path) }()
	}
	if err == nil {
		rd.offNotes = path
	}
	a := rd.runAgent(ctx, method, s, s.Action(), nil)
	rd.offNotes = ""
	if err == nil && !a.Outcome.OK() {
		err = rd.collectOffNotes(ctx, path)
	}
	rd.warnUnrecorded(method, s, err)
	return a
}

// writeOffNotes returns a new file with the offs of the plan. The path is empty if none was created.
func (rd *round) writeOffNotes() (path string, _ error) {
	f, err := os.CreateTemp("", "gulm-offs")
	if err != nil {
		return "", fmt.Errorf("pass the earlier offs on: %w", err)
	}
	errs := []error{f.Close()}
	for fingerprint, off := range rd.plan.Offs {
		errs = append(errs, appendOffNote(f.Name(), offNote{Print: fingerprint, Off: off}))
	}
	recorded := len(rd.plan.Offs)
	return f.Name(), errors.Join(append(errs, appendOffNote(f.Name(), offNote{Recorded: &recorded}))...)
}

// followOffNotes records the offs of a running command.
func (rd *round) followOffNotes(ctx context.Context, path string, ended <-chan struct{}) {
	for {
		select {
		case <-ended:
			return
		case <-time.After(offNotePoll):
			_ = rd.collectOffNotes(ctx, path) // runCommand reports a fault that lasts
		}
	}
}

// collectOffNotes records the notes that wait, and adds the receipt.
func (rd *round) collectOffNotes(ctx context.Context, path string) error {
	notes, waiting, unread := readOffNotes(path)
	for i, note := range waiting {
		if err := rd.recordOff(ctx, Outlet{Device: note.Device, Print: note.Print}, note.Off); err != nil {
			return err
		}
		recorded := len(notes) - len(waiting) + i + 1
		if err := appendOffNote(path, offNote{Recorded: &recorded}); err != nil {
			return err
		}
	}
	return unread
}
