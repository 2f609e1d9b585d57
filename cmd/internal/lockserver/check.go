package lockserver

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"lock_gulmd/cmd/internal/serverconf"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/fence"
	"lock_gulmd/proto/host"
	"lock_gulmd/server"
)

// check completes --check for a configuration without faults, and returns the exit status.
func (c *configuration) check(printed settings.Problems, stdout, stderr io.Writer) int {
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
		if !slices.Contains(printed.Texts(settings.Mistake), w.String()) {
			fmt.Fprintf(stderr, "lock_gulmd: warning: %v\n", w)
		}
	}
	if plan := c.cluster.MethodsPlan(c.settings.Name); plan.NeedsPhysical() && !host.IsPhysical() {
		fmt.Fprintf(stderr, "lock_gulmd: warning: %s\n", fence.NoProofWarning(plan.Node))
	}
	return ExitOK
}

// checkSecrets notes the secrets that other users can access.
func (c *configuration) checkSecrets() {
	m := locateSecrets(c.dir)
	m.ServerKey, m.DataDir, m.RunDir = cmp.Or(c.settings.TLSKey, m.ServerKey), c.settings.DataDir, c.settings.RunDir
	m.Check(&c.loader.Problems)
}

// newDefects returns what the files cannot fence, unless the server has stored that already. It does not prevent a start: a
// server with an empty disk cannot tell new files from those of a running cluster.
func (c *configuration) newDefects() (problems settings.Problems) {
	stored := c.cluster
	if stored == c.files {
		stored = nil
	}
	outdated := ""
	if stored != nil {
		outdated = "; if the cluster has that correction already, join with a current bundle"
	}
	for _, fault := range ccsFaults(c.files.Admit(context.Background(), stored, c.settings.runner(nil))) {
		problems.Add(settings.Mistake, "%s%s", fault, outdated)
	}
	return problems
}

func locateSecrets(dir string) serverconf.Machine {
	m := serverconf.Locate("/", dir)
	m.Accepted = server.ReadAccepted
	return m
}
