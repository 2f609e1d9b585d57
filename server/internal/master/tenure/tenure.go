package tenure

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/heartbeat"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// Leader is what only the master of a term can do.
type Leader interface {
	// Do commits one command. A rejection by the state is in the result.
	Do(context.Context, state.Command) (state.Result, error)
	// Verify returns nil when a majority has confirmed, after the call began, that this server is the master.
	Verify(context.Context) error
	// Transfer hands the leadership to a server that is not among avoid.
	Transfer(ctx context.Context, avoid ...string) error
	// Offer hands the leadership to one server, unless that is known to be worse or there were too many handovers lately.
	Offer(ctx context.Context, server string) error
	// RunWorkers keeps one worker running for each incarnation that list returns, until ctx ends.
	RunWorkers(ctx context.Context, list func(*state.State) []member.NodeID, work func(context.Context, member.NodeID)) error
}

// Tenure is what the parts of a term share. No field changes after the takeover.
type Tenure struct {
	Reader
	Leader
	*Lasting
	// Server is this server's name, and Number that of the term.
	Server string
	Number uint64
	// Ctx ends with the term.
	Ctx     context.Context
	Log     *slog.Logger
	Metrics *metrics.Metrics
	// Began is when this server was elected.
	Began time.Time

	Settings Settings
	Beats    *heartbeat.Beats
	// Before is the log index of the last command before the term.
	Before uint64
	// ClockAtStart is what the state's clock showed when the term began.
	ClockAtStart int64
}

// Lasting is what the terms of one server share.
type Lasting struct {
	Counters       Counters
	Rounds         Rounds
	Departure      Departure
	FenceHandovers FenceHandovers
}

// NewLasting returns what a server has before its first term.
func NewLasting() *Lasting { return &Lasting{Departure: make(Departure, 1)} }

// Config says what a term works with. All fields are required.
type Config struct {
	Source  Source
	Leader  Leader
	Lasting *Lasting
	// Server is this server's name, and Number that of the term.
	Server  string
	Number  uint64
	Log     *slog.Logger
	Metrics *metrics.Metrics
}

// New returns a term that has just been won, and ends with ctx. It has no settings and no beats before FixSettings.
func New(ctx context.Context, cfg Config) *Tenure {
	return &Tenure{
		Reader: Reader{Source: cfg.Source}, Leader: cfg.Leader, Lasting: cfg.Lasting, Server: cfg.Server, Number: cfg.Number, Ctx: ctx,
		Log: cfg.Log.With("server", cfg.Server, "term", cfg.Number), Metrics: cfg.Metrics, Began: time.Now(),
	}
}

// FixSettings takes the term's settings from the configuration in use, and begins to record signs of life.
func (t *Tenure) FixSettings() {
	t.Settings = SettingsOf(t.Cluster())
	t.Beats = heartbeat.New(t.Settings.HeartbeatRate)
}

// Clock returns for how long masters have served, milliseconds: what the state had when this
// term began, and the running time since; see state.State.Clock.
func (t *Tenure) Clock() int64 { return t.ClockAtStart + t.Beats.RunningTime().Milliseconds() }

// TimeLeft returns the time until a deadline on the state's clock, 0 if that has passed.
func (t *Tenure) TimeLeft(s *state.State, until int64) time.Duration {
	return time.Duration(max(until-max(s.Clock(), t.Clock()), 0)) * time.Millisecond
}

// Refused returns the error of a command that the state refused, nil if it was
// not.
func Refused(r reason.Reason, format string, args ...any) error {
	if r == reason.None {
		return nil
	}
	return gulmerr.New(gulmerr.FromReason(r.String()), "%s: %v", fmt.Sprintf(format, args...), gulmerr.FromReason(r.String()))
}
