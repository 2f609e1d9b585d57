package runcmd

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/proto/text"
)

// Exit statuses of the tool itself, as timeout and env have them. Others are those of the command.
const (
	// ExitUnitFailed: the service of --unit has failed.
	ExitUnitFailed = 1
	// ExitNotObtained: the lock servers have said that the lock is not free, at the end of --wait. -E replaces it.
	ExitNotObtained = line.StatusNotObtained
	// ExitFailed: the command was not started for another reason.
	ExitFailed = line.StatusFailed
	// ExitCannotRun: the command cannot be executed.
	ExitCannotRun = 126
	// ExitNotFound: there is no such command.
	ExitNotFound = 127
	// ExitKilled: the job got SIGTERM for its lease or its maximum run time, and its command has not reported a failure itself.
	ExitKilled = 143
)

// Job is a command line. Use New.
type Job struct {
	*line.Options
	// Stdout and Stderr must be set before Run.
	Stdout, Stderr io.Writer

	program            string
	daemon             *line.Client
	coprocess, listens bool
}

// New returns the defaults. program begins the messages.
func New(program string) *Job {
	return &Job{Options: line.NewOptions(), program: program, daemon: line.NewClient()}
}

// AddFlags adds the flags that set the job. The command begins at the first word that is none.
func (j *Job) AddFlags(flags *pflag.FlagSet) {
	flags.SetInterspersed(false)
	flags.AddFlagSet(j.Flags)
	flags.BoolVar(&j.coprocess, "coprocess", false, "hold the lock for the calling process instead of running a command")
	flags.BoolVar(&j.listens, "listen", false, "with --coprocess: serve any number of locks on a socket")
}

// Run takes the lock, and becomes the command or serves as a coprocess. line.AsFailure has the exit status of its error.
func (j *Job) Run(ctx context.Context, args []string) error {
	switch {
	case j.listens:
		return j.listen(ctx, args)
	case j.coprocess:
		return j.serve(ctx, args)
	case j.Has("unit"):
		return j.runUnit(ctx, args)
	case len(args) == 0:
		return line.Usage("missing command, as in gulm_tool run --lock backup -- COMMAND")
	}
	if err := j.Check(); err != nil {
		return err
	}
	j.review(j.Options)
	return j.launch(ctx, args)
}

// review warns of flags that are probably a mistake, and has a wait announced on a terminal. Not without one: cron would mail the line
// after each run that has waited.
func (j *Job) review(o *line.Options) {
	if o.Mode == "NL" {
		j.Warn("--mode NL excludes no one: the command runs even while another job holds the lock; use EX, or PR for a shared lock")
	}
	if _, err := unix.IoctlGetWinsize(unix.Stderr, unix.TIOCGWINSZ); err == nil && !o.Quiet {
		o.Set("verbose", "true")
	}
}

// Warn prints a warning, unless the parent of this process has.
func (j *Job) Warn(warning string) {
	if os.Getenv(parentVariable) == "" {
		j.say("warning: " + warning)
	}
}

func (j *Job) sayWaiting(why string) { j.say("waiting: " + why) }

func (j *Job) say(message string) {
	fmt.Fprintf(j.Stderr, "%s: %s\n", j.program, text.EscapeLine(message))
}
