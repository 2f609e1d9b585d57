package soak

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
)

const (
	// breakFile exists while workers are to break their resumes.
	breakFile = "break-resumes"
	// eventsFile has a line "WRITER EVENT" for each of the following events.
	eventsFile = "events"

	eventResumeBroken = "resume broken"
	eventCanceled     = "canceled"
	eventTimedOut     = "timed out"
	eventWeakened     = "weakened"
	eventViolation    = "violation: " // and its description

	// eventsPerFault is how often each event but a violation must occur during a fault break-resume.
	eventsPerFault = 30
)

func (w *worker) note(event string) error {
	_, err := fmt.Fprintln(w.events, w.name, event)
	return err
}

// breakResume lasts until the workers have reported enough events. It gives no excuse for a fence.
func (f *fault) breakResume() error {
	f.say("all clients and applications")
	before, err := os.ReadFile(f.Path(eventsFile))
	if err = errors.Join(err, os.WriteFile(f.Path(breakFile), nil, 0o600)); err != nil {
		return err
	}
	err = f.await(f.ctx, 2*recoveryLimit, "broken resumes under the calls of the kernel side", func(context.Context) error {
		events, err := os.ReadFile(f.Path(eventsFile))
		if err != nil {
			return err
		}
		return checkEventCounts(string(events[len(before):]))
	})
	return errors.Join(err, os.Remove(f.Path(breakFile)), sleep(f.ctx, breakPeriod))
}

func checkEventCounts(events string) error {
	for _, event := range []string{eventResumeBroken, eventCanceled, eventTimedOut, eventWeakened} {
		if n := strings.Count(events, " "+event+"\n"); n < eventsPerFault {
			return fmt.Errorf("%q occurred %d times of %d", event, n, eventsPerFault)
		}
	}
	return nil
}

// checkViolations returns the first violation that a worker has reported.
func checkViolations(events string) error {
	for line := range strings.Lines(events) {
		if strings.Contains(line, eventViolation) {
			return errors.New(strings.TrimSpace(line))
		}
	}
	return nil
}
