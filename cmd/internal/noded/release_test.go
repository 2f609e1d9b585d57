//go:build e2e

package noded

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// contents returns the regular files and the directories of the run directory and its record.
func (h *heir) contents() map[string]string {
	all := map[string]string{}
	for _, dir := range []string{h.runDir("n1"), filepath.Dir(h.record())} {
		h.Must(filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			var data []byte
			if err == nil && d.Type().IsRegular() {
				data, err = os.ReadFile(path)
			}
			all[path] = string(data)
			return err
		}))
	}
	return all
}

// imitate turns the run directory of a killed daemon into that of an older release, and returns how to undo that.
func (h *heir) imitate(release string) (undo func()) {
	record, err := os.ReadFile(h.record())
	h.Must(err)
	positions, obsolete := filepath.Join(h.runDir("n1"), positionsDir), filepath.Join(h.runDir("n1"), obsoleteDir)
	aside := h.runDir("n1") + ".positions"
	switch release {
	case "0.1.0":
		h.Must(errors.Join(os.Remove(h.record()), os.Rename(positions, aside)))
	case "0.3.0": // after a rollback, so that the files of the later release remain
		h.Must(os.Mkdir(obsolete, 0o700))
	case "0.4.0":
		h.put(h.record(), strings.Replace(string(record), `"PanicOnOops":true,`, "", 1))
	}
	return func() {
		if release == "0.1.0" {
			h.Must(os.Rename(aside, positions))
		}
		h.Must(os.RemoveAll(obsolete))
		h.put(h.record(), string(record))
	}
}

func TestTakeover_RejectsSessionsOfAReleaseBefore050(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.daemon.End(syscall.SIGKILL)
	for _, release := range []string{"0.1.0", "0.3.0", "0.4.0"} {
		undo := h.imitate(release)
		before := h.contents()
		for flag, status := range map[string]int{"--log-level=info": ExitFailed, "--check": ExitConfig, "--" + takeoverFlag: ExitFailed} {
			p := h.startDaemon(flag)
			if p.Exits(status); !strings.Contains(said(p), "older than 0.5.0") || !strings.Contains(said(p), "or reboot") {
				t.Errorf("%s with %s: %s", release, flag, p.Log)
			}
		}
		if !maps.Equal(before, h.contents()) {
			t.Errorf("the run directory of %s has changed", release)
		}
		undo()
	}

	h.startDaemon("--check").Exits(ExitOK)
	h.startDaemon("--" + takeoverFlag).Exits(ExitOK)
	h.Must(os.Remove(h.record())) // that alone is no evidence
	h.startDaemon()
	h.wantTakenOver("this release", "")
}

// Only a missing file shows that release, so a healthy node that has lost the file must still survive a crash of its daemon.
func TestCheck_RejectsSessionsOfRelease050(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.daemon.End(syscall.SIGKILL)
	h.Must(os.Remove(filepath.Join(h.runDir("n1"), silencesFile)))
	for flag, status := range map[string]int{"--check": ExitConfig, "--" + takeoverFlag: ExitFailed} {
		p := h.startDaemon(flag)
		if p.Exits(status); !strings.Contains(said(p), "older than 0.6.0") {
			t.Errorf("%s: %s", flag, p.Log)
		}
	}
	h.startDaemon("--check", "--lenient").Exits(ExitOK)

	h.startDaemon()
	h.wantTakenOver("without the file", "")
	h.startDaemon("--check").Exits(ExitOK)
	h.startDaemon("--" + takeoverFlag).Exits(ExitOK)
}

func TestStart_UsesTheRunDirectoryOfAnOlderReleaseAfterItsLogout(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.job.End(syscall.SIGKILL)
	h.daemon.End(syscall.SIGTERM)
	h.Must(errors.Join(os.RemoveAll(filepath.Join(h.runDir("n1"), positionsDir)), os.Mkdir(filepath.Join(h.runDir("n1"), obsoleteDir), 0o700)))
	h.startDaemon()
	h.awaitNode("n1")
	h.job = h.run("n1", "echo held; while read line; do echo $line; done")
	h.job.reads(t, "held")
	h.restart()
	h.wantTakenOver("its own sessions", "")
}
