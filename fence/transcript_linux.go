package fence

import (
	"archive/zip"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

//go:embed sitecustomize.py
var module string

// The file descriptors that the agent inherits. Lower ones belong to its supervisor.
const (
	moduleFD     = 7
	transcriptFD = 8
)

// maxTranscript bounds what is read of a transcript, in bytes.
const maxTranscript = 4 << 20

// rawTranscript collects the debug messages of one run of an agent that is written in Python. Its files are
// in memory, since they contain passwords, and since a fence must not wait for a disk.
type rawTranscript struct{ module, messages *os.File }

// newRawTranscript returns an empty transcript, which the caller must close.
func newRawTranscript() (*rawTranscript, error) {
	archive, archiveErr := memoryFile("fence-module")
	messages, messagesErr := memoryFile("fence-transcript")
	t := &rawTranscript{archive, messages}
	err := errors.Join(archiveErr, messagesErr)
	if err == nil {
		err = writeModule(archive)
	}
	if err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

func memoryFile(name string) (*os.File, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// writeModule writes a ZIP archive, which Python accepts in place of a directory.
func writeModule(to io.Writer) error {
	archive := zip.NewWriter(to)
	w, err := archive.CreateHeader(&zip.FileHeader{Name: "sitecustomize.py"})
	if err == nil {
		_, err = io.WriteString(w, module)
	}
	return errors.Join(err, archive.Close())
}

// Attach makes a command write to the transcript. It replaces ExtraFiles, and leaves the first entries free.
// A PYTHONPATH of the command wins, and the transcript then stays empty.
func (t *rawTranscript) Attach(cmd *exec.Cmd) {
	const firstExtra = 3
	cmd.ExtraFiles = []*os.File{moduleFD - firstExtra: t.module, transcriptFD - firstExtra: t.messages}
	cmd.Env = append([]string{fmt.Sprint("PYTHONPATH=/proc/self/fd/", moduleFD)}, cmd.Env...)
}

// Text returns all messages, or none: a part might lack the reply that matters. It must never be logged.
func (t *rawTranscript) Text() string {
	text, err := io.ReadAll(io.NewSectionReader(t.messages, 0, maxTranscript))
	if err != nil || len(text) == maxTranscript {
		return ""
	}
	return string(text)
}

// Close frees the transcript.
func (t *rawTranscript) Close() {
	_ = t.module.Close()
	_ = t.messages.Close()
}
