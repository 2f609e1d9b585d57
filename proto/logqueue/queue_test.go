package logqueue

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// output takes delay for each line, and then fails with err or keeps it.
type output struct {
	delay time.Duration
	err   error
	lines []string
}

func (o *output) Write(p []byte) (int, error) {
	time.Sleep(o.delay)
	if o.err != nil {
		return 0, o.err
	}
	o.lines = append(o.lines, strings.TrimSpace(string(p)))
	return len(p), nil
}

func asText(w io.Writer) slog.Handler { return slog.NewTextHandler(w, nil) }

func withBothHandlers(t *testing.T, test func(*testing.T, *slog.Logger, *output)) {
	for name, open := range map[string]func(io.Writer) *slog.Logger{
		"Handler": func(w io.Writer) *slog.Logger { return slog.New(New("log", w).Handler(asText)) },
		"Wrap": func(w io.Writer) *slog.Logger {
			log, _ := Wrap(slog.New(asText(w)))
			return log
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				out := &output{delay: time.Minute}
				test(t, open(out).With("node", "n1").WithGroup("g"), out)
			})
		})
	}
}

const forever = 1000 * time.Hour

func wantInOrder(t *testing.T, lines []string, count int) {
	t.Helper()
	if len(lines) != count {
		t.Fatalf("%d lines, want %d", len(lines), count)
	}
	for i, line := range lines {
		if !strings.HasSuffix(line, fmt.Sprint("node=n1 g.i=", i)) {
			t.Fatalf("line %d is %q", i, line)
		}
	}
}

func TestQueue_KeepsABurst(t *testing.T) {
	withBothHandlers(t, func(t *testing.T, log *slog.Logger, out *output) {
		log.Debug("below the level")
		for i := range 2000 {
			log.Info("line", "i", i)
		}
		Of(log).Flush(forever)
		wantInOrder(t, out.lines, 2000)
		if w := Of(log).Warning(); w != "" {
			t.Error(w)
		}
	})
}

func TestQueue_ReportsEachOverflowAtTheGap(t *testing.T) {
	withBothHandlers(t, func(t *testing.T, log *slog.Logger, out *output) {
		const logged = 20_000
		q := Of(log)
		for range 2 {
			began, before := time.Now(), q.Dropped()
			for i := range logged {
				log.Info("line", "i", i)
				synctest.Wait()
			}
			dropped := int(q.Dropped() - before)
			if time.Since(began) != 0 || dropped == 0 || q.Warning() == "" {
				t.Fatalf("waited %v, dropped %d, warning %q", time.Since(began), dropped, q.Warning())
			}
			time.Sleep(2 * out.delay)
			log.Info("after the gap")
			q.Flush(forever)
			gap := len(out.lines) - 2
			wantInOrder(t, out.lines[:gap], logged-dropped)
			if !strings.HasSuffix(out.lines[gap], fmt.Sprint(" dropped=", dropped)) || q.Warning() != "" {
				t.Fatalf("%d dropped: %q, warning %q", dropped, out.lines[gap:], q.Warning())
			}
			out.lines = nil
		}
	})
}

func TestQueue_NoticesTheRepairOfAFailedOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &output{err: syscall.EPIPE}
		q := New("log", out)
		slog.New(q.Handler(asText)).Info("lost")
		wantWarning := func(after time.Duration, want string) {
			t.Helper()
			time.Sleep(after)
			if got := q.Warning(); got != want {
				t.Errorf("warning %q, want %q", got, want)
			}
			synctest.Wait()
		}
		wantWarning(time.Hour, "the log is blocked or cannot be written (dropped lines: 1)")
		out.err = nil
		q.Warning()
		wantWarning(warnFor-1, "the log is written again (dropped lines: 1)")
		wantWarning(1, "")
		if len(out.lines) != 1 || !strings.HasSuffix(out.lines[0], "dropped=1") {
			t.Errorf("%q", out.lines)
		}
	})
}

func TestFlush_WaitsOnceForABlockedOutput(t *testing.T) {
	withBothHandlers(t, func(t *testing.T, log *slog.Logger, _ *output) {
		began := time.Now()
		log.Info("line")
		Of(log).Flush(time.Second)
		Of(log).Flush(time.Second)
		if took := time.Since(began); took != time.Second {
			t.Errorf("waited %v", took)
		}
		Of(log).Flush(forever)
	})
}

func TestWrap_AddsNoSecondQueue(t *testing.T) {
	withBothHandlers(t, func(t *testing.T, log *slog.Logger, _ *output) {
		if again, q := Wrap(log); again != log || q != nil {
			t.Error("wrapped again")
		}
	})
}
