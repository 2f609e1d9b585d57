package fence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
)

// EnvOffs is set beside EnvCommand, to the path of a file with the offs of the pending fence. Each round starts another
// fence_node, which has no certificate for the ledger. So it reads the earlier offs there, and appends its own.
const EnvOffs = "GULM_FENCE_OFFS"

// maxOffNotes bounds what is read of that file, in bytes.
const maxOffNotes = 64 << 10

// offNote is a line of that file. A later one replaces an earlier one of the same outlet.
type offNote struct {
	Device string `json:"device"`
	Print  string `json:"print"`
	Off    Off    `json:"off"`
}

// AppendOff adds the grade of an outlet's off to the file that EnvOffs names.
func AppendOff(path string, o Outlet, off Off) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return fmt.Errorf("record an off: %w", err)
	}
	return errors.Join(json.NewEncoder(f).Encode(offNote{o.Device, o.Print, off}), f.Close())
}

// ReadOffs returns the offs in the file that EnvOffs names, as for Plan.Offs. After an error it returns those before the fault.
func ReadOffs(path string) (map[string]Off, error) {
	notes, err := readOffNotes(path)
	offs := map[string]Off{}
	for _, note := range notes {
		offs[note.Print] = note.Off
	}
	return offs, err
}

// readOffNotes returns the newest note of each outlet, by its fingerprint.
func readOffNotes(path string) (map[string]offNote, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the earlier offs: %w", err)
	}
	defer func() { _ = f.Close() }()
	notes := map[string]offNote{}
	for lines := json.NewDecoder(io.LimitReader(f, maxOffNotes)); lines.More(); {
		var note offNote
		if err := lines.Decode(&note); err != nil {
			return notes, fmt.Errorf("read the earlier offs in %s: %w", path, err)
		}
		notes[note.Print] = note
	}
	return notes, nil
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
	if err != nil {
		rd.runner.log().Warn("result of an off is not recorded", "node", rd.plan.Node, "method", method, "device", s.Device, "err", err)
	}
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
		errs = append(errs, AppendOff(f.Name(), Outlet{Print: fingerprint}, off))
	}
	return f.Name(), errors.Join(errs...)
}

func (rd *round) collectOffNotes(ctx context.Context, path string) error {
	notes, err := readOffNotes(path)
	errs := []error{err}
	for _, note := range notes {
		errs = append(errs, rd.recordOff(ctx, Outlet{Device: note.Device, Print: note.Print}, note.Off))
	}
	return errors.Join(errs...)
}
