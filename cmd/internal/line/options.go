package line

import (
	"io"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"lock_gulmd/cmd/internal/duration"
	"lock_gulmd/proto/names"
)

// maxID bounds the ID that a caller gives to its request.
const maxID = 64

// Options are the flags that describe a lock. Use NewOptions.
type Options struct {
	// Flags sets the other fields.
	Flags *pflag.FlagSet

	Lock, Mode, Lockspace, Announce string
	Wait, Lease, MinHold, MaxTime   time.Duration
	// Unit is the systemd service that the lock is to cover.
	Unit string
	// ConflictStatus is the exit status for a lock that is not free.
	ConflictStatus              int
	Slots                       int
	Quiet, Verbose, CommandOnly bool

	// Only a request has the rest.

	// ID is the caller's own name for the request, by which it can resume that.
	ID string
	// Exec is the name of the command that the caller will become. Parent is that of the caller's parent, if the lock is for that.
	Exec, Parent string
	// Alone: the command will have no parent that could report a kill. If it would get a lease, the request fails with NeedsParent.
	Alone bool
}

// NewOptions returns the defaults, with the flags of a command line.
func NewOptions() *Options {
	flags := pflag.NewFlagSet(Lock, pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	o := &Options{Flags: flags}
	flags.StringVar(&o.Lock, "lock", "", "`NAME` of the lock (default: the command's name)")
	flags.StringVar(&o.Mode, "mode", "EX", "`MODE` of the lock: EX (exclusive) or PR (shared)")
	duration.Var(flags, &o.Wait, "wait", 0, "wait at most `D` for the lock, 0 to fail immediately (default: no limit)")
	flags.StringVar(&o.Lockspace, "lockspace", names.JobsLockspace, "lockspace `L` of the lock")
	duration.Var(flags, &o.Lease, "lease", 0, "use a lease of `D` instead of fencing; needs --lockspace")
	duration.Var(flags, &o.MinHold, "min-hold", 0, "keep the lock until at least `D` after the command has started")
	duration.Var(flags, &o.MaxTime, "max-time", 0, "terminate the job `D` after the command has started (default: no limit)")
	flags.IntVarP(&o.ConflictStatus, "conflict-exit-code", "E", StatusNotObtained, "exit status `N` if another job has the lock")
	flags.BoolVar(&o.Quiet, "quiet", false, "print nothing if another job has the lock")
	flags.BoolVar(&o.Verbose, "verbose", false, "name the holder before waiting, also without a terminal")
	flags.BoolVar(&o.CommandOnly, "command-only", false, "only the command keeps the lock, not its descendants (like flock -o)")
	flags.IntVar(&o.Slots, "slots", 1, "let up to `N` jobs have the lock at a time, at most 100")
	flags.StringVar(&o.Announce, "announce", "", "tell `VALUE`, such as an address, to the watchers of the lock")
	flags.StringVar(&o.Unit, "unit", "", "run the systemd service `NAME` instead of a command")
	return o
}

// Parse reads and checks the flags of a request.
func Parse(words []string) (*Options, error) {
	o := NewOptions()
	o.Flags.StringVar(&o.ID, "id", "", "")
	o.Flags.StringVar(&o.Exec, "exec", "", "")
	o.Flags.StringVar(&o.Parent, "parent", "", "")
	o.Flags.BoolVar(&o.Alone, "alone", false, "")
	switch err := o.Flags.Parse(words); {
	case err != nil:
		return nil, Usage("%v", err)
	case o.Flags.NArg() > 0:
		return nil, Usage("a request takes no command, but got %q", o.Flags.Arg(0))
	case o.Has("id") && (o.ID == "" || len(o.ID) > maxID):
		return nil, Usage("--id has %d bytes: want 1 to %d", len(o.ID), maxID)
	case o.Has("exec") && o.Has("parent"):
		return nil, Usage("--exec cannot be combined with --parent")
	case !o.Has("exec"):
		return o, o.CheckWithoutCommand("a request")
	}
	return o, o.Check()
}

// Has reports whether a flag was given.
func (o *Options) Has(flag string) bool { return o.Flags.Changed(flag) }

// HasAny reports whether any flag was given.
func (o *Options) HasAny() bool { return len(o.words()) > 0 || o.Has("conflict-exit-code") }

// Set gives a flag a value that is valid for it.
func (o *Options) Set(flag, value string) { _ = o.Flags.Set(flag, value) }

// Check returns what is wrong with the flags, as far as that is known without the cluster.
func (o *Options) Check() error {
	switch {
	case !slices.Contains([]string{"NL", "CR", "CW", "PR", "PW", "EX"}, o.Mode):
		return Usage("--mode %s: want EX, PW, PR, CW or CR", o.Mode)
	case o.Wait < 0:
		return Usage("--wait %v is negative", o.Wait)
	case o.Has("lock") && o.Lock == "":
		return Usage("--lock is empty: give a name, or leave the flag out for the name of the command")
	case o.MinHold < 0:
		return Usage("--min-hold %v is negative", o.MinHold)
	case o.MaxTime < 0:
		return Usage("--max-time %v is negative", o.MaxTime)
	case o.ConflictStatus < 0 || o.ConflictStatus > 255:
		return Usage("--conflict-exit-code %d: want 0 to 255", o.ConflictStatus)
	case o.Has("unit") && o.Unit == "":
		return Usage("--unit is empty")
	case o.Has("unit") && (o.CommandOnly || o.MaxTime != 0):
		return Usage("--unit cannot be combined with --command-only or --max-time: the unit can have RuntimeMaxSec=")
	case o.Lease < 0:
		return Usage("--lease %v is negative", o.Lease)
	case o.Lease > 0 && o.Lockspace == names.JobsLockspace:
		return Usage("--lease cannot be used in the default lockspace %q, and the same name in another lockspace is another lock: "+
			"stop the job on all hosts, and only then add --lockspace NAME", names.JobsLockspace)
	}
	return nil
}

// CheckWithoutCommand is Check for the lock of a program that runs already. what names the way of asking.
func (o *Options) CheckWithoutCommand(what string) error {
	switch err := o.Check(); {
	case err != nil:
		return err
	case !o.Has("lock"):
		return Usage("%s needs --lock NAME", what)
	case o.ConflictStatus == 0:
		return Usage("%s cannot be combined with -E 0: its status 0 means that it has held the lock", what)
	case o.CommandOnly:
		return Usage("%s cannot be combined with --command-only", what)
	case o.Has("unit"):
		return Usage("%s cannot be combined with --unit", what)
	}
	return nil
}

// words returns the flags that were given. The client applies -E itself, since it must tell a conflict from other failures.
func (o *Options) words() (all []string) {
	o.Flags.VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "conflict-exit-code" {
			all = append(all, "--"+f.Name+"="+f.Value.String())
		}
	})
	return all
}
