package master

import (
	"log/slog"
	"strings"

	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/state/journal"
)

// Note measures a command, and logs what it changed about mounts and journals, if this server serves. The
// machine calls it for every command, in log order; it does not block.
func (m *Master) Note(a *machine.Applied) {
	if m == nil {
		return
	}
	t := m.serving.Load()
	if t == nil {
		return
	}
	m.measure(a)

	for i := range a.Result.Notes {
		n := &a.Result.Notes[i]
		attrs := []any{
			"lockspace", strings.ToValidUTF8(n.Space, "\uFFFD"), "jid", n.JID, "node", n.NodeID.Node, "incarnation", n.NodeID.Incarnation,
		}
		if n.By.Node != "" {
			attrs = append(attrs, "by", n.By.Node)
		}

		level := slog.LevelInfo
		if n.Kind == journal.NoteFailed {
			level = slog.LevelError
			attrs = append(attrs, "err", n.Text)
		}
		t.Log.Log(t.Ctx, level, n.Kind.String(), attrs...)
	}
}
