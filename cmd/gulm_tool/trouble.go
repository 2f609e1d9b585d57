package main

import (
	"fmt"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// troubleWords describes the failing probes of a session, and when it stops its heartbeats.
func troubleWords(s *gulmv1.Session) []string {
	var out []string
	for _, t := range s.GetTroubles() {
		text := fmt.Sprintf("probe failing: %s: %s, since %s; ", tool.Line(t.GetProbe()), tool.Line(t.GetError()), tool.Stamp(t.GetSinceMs()))
		switch {
		case t.GetStopsInMs() > 0:
			text += "heartbeats stop in " + tool.Ago(t.GetStopsInMs())
		case s.GetAttached():
			text += "heartbeats stop now"
		default:
			text += "heartbeats have stopped"
		}
		out = append(out, text)
	}
	return out
}
