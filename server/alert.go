package server

import (
	"context"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
)

const (
	// eventPeriod is how often a server looks for new events.
	eventPeriod = time.Second
	// alertLimit bounds one run of the alert program, and alertOutput what is logged of its output, bytes.
	alertLimit  = 30 * time.Second
	alertOutput = 1024
	// alertPath is the PATH of the alert program.
	alertPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// newEvent is an event that has happened while this server takes part.
type newEvent struct {
	state.Event
	// own: this server was master when it happened.
	own bool
}

// firstEvent waits until this server takes part, and returns the log index after which events are new.
// What its log has by then happened while it was away, also if that is not applied yet. Only a server that is master without
// having followed another one was not away: its own election is new, what its log had before is not.
func (s *Server) firstEvent(ctx context.Context) (index uint64, ok bool) {
	select {
	case <-s.ready:
	case <-ctx.Done():
		return 0, false
	}
	if s.Serving() {
		return s.hadIndex, true
	}
	return s.replica.Status().LastIndex, true
}

// eventsAfter returns the events after a log index.
func (s *Server) eventsAfter(index uint64) (events []newEvent) {
	var kept []state.Event
	master := ""
	s.machine.View(func(st *state.State) { kept, master = st.Events(), st.Master() })
	if slices.ContainsFunc(kept, func(e state.Event) bool { return e.Kind == state.MasterElected }) {
		master = "" // unknown for events before the first election that is kept
	}
	for i := range kept {
		if kept[i].Kind == state.MasterElected {
			master = kept[i].Node
		}
		if kept[i].Index > index {
			events = append(events, newEvent{kept[i], master == s.opt.Name})
		}
	}
	return events
}

// runAlerts runs the alert program for each new event, one after the other, until ctx ends. Of all
// servers only the master at the time of the event does.
func (s *Server) runAlerts(ctx context.Context) {
	index, ok := s.firstEvent(ctx)
	for ; ok; ok = timing.SleepToPoll(ctx, eventPeriod) {
		events := s.eventsAfter(index)
		if len(events) == state.MaxEvents {
			s.log.Warn("alert program is too slow, events may have been skipped", "server", s.opt.Name, "file", s.opt.AlertProgram)
		}
		for i := range events {
			index = events[i].Index
			if events[i].own && ctx.Err() == nil {
				s.alert(ctx, &events[i].Event)
			}
		}
	}
}

// alert runs the alert program for one event, and logs a failure.
func (s *Server) alert(ctx context.Context, e *state.Event) {
	ctx, cancel := context.WithTimeout(ctx, alertLimit)
	defer cancel()
	began := time.Now()
	output, err := runProgram(ctx, s.opt.AlertProgram, alertEnvironment(s.configuration.now().Name, s.opt.Name, e))
	if err != nil {
		s.log.Warn("alert program failed", "server", s.opt.Name, "file", s.opt.AlertProgram, "reason", e.Kind.String(), "dur", time.Since(began),
			"tail", output, "err", err)
	}
}

// runProgram runs a program and returns the end of its output. When ctx ends the program is killed, with
// all processes of its group.
func runProgram(ctx context.Context, path string, env []string) (output string, err error) {
	cmd := exec.CommandContext(ctx, path)
	cmd.Env, cmd.Dir = env, "/"
	written := &tail{}
	cmd.Stdout, cmd.Stderr = written, written
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	err = cmd.Run()
	return strings.ToValidUTF8(string(written.last), "\uFFFD"), err
}

// tail keeps the last alertOutput bytes that are written to it.
type tail struct{ last []byte }

// Write implements io.Writer.
func (t *tail) Write(p []byte) (int, error) {
	all := append(t.last, p...)
	t.last = slices.Clone(all[max(0, len(all)-alertOutput):])
	return len(p), nil
}

// alertEnvironment returns the environment in which the alert program finds the event. Each value is one printable line.
func alertEnvironment(cluster, server string, e *state.Event) []string {
	env := []string{"PATH=" + alertPath, "LANG=C"}
	job, _ := names.SplitJob(e.Lock)
	for _, v := range [][2]string{
		{"KIND", e.Kind.String()},
		{"DESCRIPTION", e.Describe()},
		{"TIME", time.UnixMilli(e.Stamp).UTC().Format(time.RFC3339)},
		{"INDEX", strconv.FormatUint(e.Index, 10)},
		{"CLUSTER", cluster},
		{"SERVER", server},
		{"NODE", e.Node},
		{"LOCKSPACE", e.Lockspace},
		{"LOCK", job},
		{"BY", e.By},
		{"TEXT", e.Text},
	} {
		env = append(env, "GULM_ALERT_"+v[0]+"="+text.EscapeLine(v[1]))
	}
	return env
}
