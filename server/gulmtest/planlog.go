package gulmtest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
)

// PlanLog is a log handler that keeps what a seed must fix: the lines "fault", and each actor's lines "operation". The zero
// value is ready; it may be used from any goroutine.
type PlanLog struct {
	mu         sync.Mutex
	faults     []string
	operations map[string][]string // by the first attribute, which names the actor
}

// Enabled implements slog.Handler.
func (*PlanLog) Enabled(context.Context, slog.Level) bool { return true }

// WithAttrs implements slog.Handler. Only servers and nodes add attributes.
func (*PlanLog) WithAttrs([]slog.Attr) slog.Handler { return slog.DiscardHandler }

// WithGroup implements slog.Handler.
func (*PlanLog) WithGroup(string) slog.Handler { return slog.DiscardHandler }

// Handle implements slog.Handler.
func (l *PlanLog) Handle(_ context.Context, r slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch attrs := slices.Collect(r.Attrs); r.Message {
	case "fault":
		l.faults = append(l.faults, fmt.Sprint(attrs))
	case "operation":
		if l.operations == nil {
			l.operations = map[string][]string{}
		}
		actor := attrs[0].Value.String()
		l.operations[actor] = append(l.operations[actor], fmt.Sprint(attrs[1:]))
	}
	return nil
}

// Compare returns an error unless two finished runs had the same faults, and each actor the same operations as far as it
// got in both. It is also an error if there is nothing to compare.
func (l *PlanLog) Compare(other *PlanLog) error {
	if !slices.Equal(l.faults, other.faults) {
		return fmt.Errorf("the faults are %v in one run and %v in the other", l.faults, other.faults)
	}
	compared := 0
	for _, actor := range slices.Sorted(maps.Keys(l.operations)) {
		a, b := l.operations[actor], other.operations[actor]
		for i := range min(len(a), len(b)) {
			if compared++; a[i] != b[i] {
				return fmt.Errorf("operation %d of %s is %s in one run and %s in the other", i, actor, a[i], b[i])
			}
		}
	}
	if len(l.faults) == 0 || compared == 0 {
		return fmt.Errorf("the runs have %d faults and %d operations in common", len(l.faults), compared)
	}
	return nil
}
