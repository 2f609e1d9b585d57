package lockserver

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"lock_gulmd/cmd/internal/service/secrets"
	"lock_gulmd/server"
)

// check completes --check for a configuration without faults, and returns the exit status.
func (c *configuration) check(stdout, stderr io.Writer) int {
	if c.late != nil {
		fmt.Fprintf(stderr, "lock_gulmd: it would wait: %v\n", c.late)
		return ExitConfig
	}
	if err := c.print(stdout); err != nil {
		fmt.Fprintf(stderr, "lock_gulmd: %v\n", err)
		return ExitFailed
	}
	c.warnOfFiles(stderr)
	agents := c.files.CheckAgents(context.Background(), c.settings.runner(nil))
	for _, w := range append(c.files.Warnings(), agents...) {
		fmt.Fprintf(stderr, "lock_gulmd: warning: %v\n", w)
	}
	m := locateSecrets(c.dir)
	m.ServerKey, m.DataDir, m.RunDir = cmp.Or(c.settings.TLSKey, m.ServerKey), c.settings.DataDir, c.settings.RunDir
	m.Warn(stderr, "lock_gulmd")
	return ExitOK
}

func locateSecrets(dir string) secrets.Machine {
	m := secrets.Locate("/", dir)
	m.Accepted = server.ReadAccepted
	return m
}
