package noded

import (
	"crypto/rand"
	"io"
	"log/slog"

	"lock_gulmd/cmd/internal/noded/jobs"
)

// MainSimulated is Main for a node of a development cluster. The process is one boot of a machine of its own, so its run
// directory must be empty.
func MainSimulated(args []string, stdout, stderr io.Writer) int {
	return start(func(*slog.Logger) {}, rand.Text(), args, stdout, stderr)
}

// KillJobs kills the jobs of a node daemon that has exited, as a power cut would, and waits for them.
func KillJobs(runDir string) error { return jobs.KillAll(runDir) }
