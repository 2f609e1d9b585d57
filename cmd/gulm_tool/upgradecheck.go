package main

import (
	"fmt"
	"strings"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/transport"
)

// The lowest level that the lock servers of this version accept from a running cluster, and the release that has introduced it.
const (
	oldestLevel   = transport.OldestLevel
	oldestRelease = transport.OldestRelease
)

// checkRollingUpgrade returns an error if a lock server of this version could not join the cluster. A server that has not answered
// the master needs no check: a cluster at oldestLevel rejects an older one already.
func checkRollingUpgrade(r *gulmv1.UpgradeReply) error {
	if r.GetLevel() >= oldestLevel {
		return nil
	}
	var older []string
	for _, s := range r.GetServers() {
		switch {
		case s.GetLevel() == 0:
			older = append(older, tool.Line(s.GetName())+" (version unknown)")
		case s.GetLevel() < oldestLevel:
			older = append(older, fmt.Sprintf("%s (%s)", tool.Line(s.GetName()), tool.Line(s.GetVersion())))
		}
	}

	advice := "run gulm_tool upgrade finish"
	if len(older) > 0 {
		advice = fmt.Sprintf("upgrade %s to %s and run gulm_tool upgrade finish; or stop the whole cluster for its upgrade", strings.Join(older, ", "), oldestRelease)
	}
	return &tool.Advised{
		Err:    fmt.Errorf("a rolling upgrade to this version needs level %d (release %s), and the cluster has level %d", oldestLevel, oldestRelease, r.GetLevel()),
		Advice: advice,
	}
}
