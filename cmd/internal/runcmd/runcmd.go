package runcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lock_gulmd/client"
	"lock_gulmd/client/daemon"
	"lock_gulmd/cmd/internal/duration"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
)

// Exit statuses of the tool itself, as timeout and env have them. Others are those of the command.
const (
	// ExitNotObtained: the lock servers have said that the lock is not free, at the end of --wait. -E replaces it.
	ExitNotObtained = 124
	// ExitFailed: the command was not started for another reason.
	ExitFailed = 125
	// ExitCannotRun: the command cannot be executed.
	ExitCannotRun = 126
	// ExitNotFound: there is no such command.
	ExitNotFound = 127
	// ExitKilled: the job got SIGTERM for its lease or its maximum run time, and its command has not reported a failure itself.
	ExitKilled = 143
)

const long = `Acquires a lock and then executes the command: exit status, signals and terminal are the
command's own. With a lease or --max-time, this tool stays as the command's parent and passes
signals on, like timeout --foreground. Of all commands that are run under one lock, one runs at a
time in the whole cluster. Needs gulm_noded on this machine, and neither settings nor a
certificate: the global flags have no effect.

The lock is released when the command and all its descendants have exited, also those that detach
themselves, such as gpg-agent. With --command-only no descendant keeps it, and none is ended with
it. A command that is stopped keeps it; "gulm_tool end-job LOCK" ends the job from any machine. If
the node loses its session, gulm_noded kills all processes that keep the lock. It logs each run.

Without --lock the name is that of the command, without its directory: give one for commands
such as sh. The command finds the fencing token, a number that grows with each grant, in
$GULM_TOKEN.

A lock is identified by its name and its lockspace. Stop a job on all hosts before you change
either, or it runs twice: under the old lock and under the new one.

Before it waits for the lock, it names the holder on standard error if that is a terminal.

For a cron job on several hosts give --wait 0 and a --min-hold that is longer than their clocks
differ and shorter than the job's period. The cluster keeps the lock for that time after the
command's start; the command's exit is not delayed. "gulm_tool end-hold LOCK" ends the hold.

With --lease the lock is in a lockspace whose nodes are not fenced. If this machine is partitioned,
or gulm_noded fails, the job ends before others get the lock: SIGTERM, and SIGKILL after up to 10 s.
In a leases-only cluster every job has the cluster's lease, unless --lease gives a shorter one.
A run that waits for the lock holds nothing, and continues to wait during an outage.

After --max-time gulm_noded sends SIGTERM to all processes that keep the lock, and SIGKILL 10 s
later. Whenever a job is killed, the reason is written to its standard error, and "gulm_tool events"
lists it.

With --slots N up to N commands run under the lock at a time, and waiting ones start in order. Each
finds its slot, 1 to N, in $GULM_SLOT. A run without the flag uses slot 1.

With --announce VALUE, "gulm_tool leader LOCK" prints that value on any node while the job has the
lock. Such a run raises no alert by waiting.

With --coprocess there is no command: the lock belongs to the calling process, which gulm_noded
treats as the job. Once it has the lock, this tool prints "locked TOKEN SLOT". It answers each input
line "check" with "valid" or "invalid REASON". It releases the lock at the line "release", or at
the end of its input, and exits with 0 if the lock was still valid, and otherwise with 125. If the
caller exits first, the lock stays until its children have exited, as for any job. With --listen one
coprocess serves any number of locks on a socket, each with its own flags. Examples are in
/usr/share/doc/gulm-tools/examples.

Equivalents of the options of flock(1):
  flock -n          --wait 0
  flock -w 10       --wait 10
  flock -E 0        -E 0
  flock -s          --mode PR
  flock -o          --command-only
  flock -c COMMAND  --lock NAME -- sh -c COMMAND

Exit status:
  124  another job still has the lock after --wait; the command was not started (-E changes it)
  125  the command was not started for another reason, as without gulm_noded or lock servers,
       or while a failed node has the lock
  126  the command cannot be executed
  127  there is no such command
  143  the job has a lease or --max-time and was killed, and the command exited with 0 or by SIGTERM
  other: that of the command`

// Remedies for the commands that talk only to the node daemon. The general ones are about lock servers and their certificates.
const (
	daemonAdvice = "systemctl status gulm_noded shows whether the node daemon runs, and gulm_tool status whether the lock servers grant locks"
	failedAdvice = "gulm_tool status shows what the lock waits for"
	socketAdvice = "check in gulm_noded.toml which users may use this socket and lockspace"
)

// job is a command with the lock that it needs.
type job struct {
	lock, mode, lockspace string
	// wait bounds the wait for the lock, if it is set.
	wait    time.Duration
	hasWait bool
	lease   time.Duration
	minHold time.Duration
	maxTime time.Duration
	// conflictStatus is the exit status for a lock that is not free.
	conflictStatus int
	// hasLock tells an empty --lock from none.
	quiet       bool
	verbose     bool
	hasLock     bool
	commandOnly bool
	coprocess   bool
	// slots and announce count only if their flags are given.
	slots                 int
	announce              string
	hasSlots, hasAnnounce bool
	// onWait is nil unless a wait for the lock is announced.
	onWait func(why string)
}

// Command returns the subcommand.
func Command(env *tool.Env) *cobra.Command {
	var j job
	listens := false
	cmd := &cobra.Command{
		Use:     "run [--lock NAME] -- COMMAND",
		Example: "  gulm_tool run --lock backup -- rsync -a /data/ /backup",
		Short:   "Run a command under a lock",
		Long:    long,
		Args:    cobra.ArbitraryArgs,

		DisableFlagsInUseLine: true,
		PersistentPreRunE:     checkGlobalFlags,
		RunE: func(cmd *cobra.Command, args []string) error {
			if listens {
				return listen(cmd, env, args)
			}
			if cmd.Flags().Changed("timeout") && os.Getenv(parentVariable) == "" { // else the parent has
				fmt.Fprintln(env.Stderr, "gulm_tool: warning: --timeout has no effect on run: --wait limits the wait for the lock, --max-time the command")
			}
			j.readFlags(cmd.Flags(), env)
			return j.run(cmd.Context(), env, args)
		},
	}
	flags := cmd.Flags()
	flags.SetInterspersed(false)
	j.addFlags(flags)
	flags.BoolVar(&j.coprocess, "coprocess", false, "hold the lock for the calling process instead of running a command")
	flags.BoolVar(&listens, "listen", false, "with --coprocess: serve any number of locks on a socket")
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return failed(flagError(cmd, err)) })
	return cmd
}

// addFlags adds the flags that describe a lock.
func (j *job) addFlags(flags *pflag.FlagSet) {
	flags.StringVar(&j.lock, "lock", "", "`NAME` of the lock (default: the command's name)")
	flags.StringVar(&j.mode, "mode", client.EX.String(), "`MODE` of the lock: EX (exclusive) or PR (shared)")
	duration.Var(flags, &j.wait, "wait", 0, "wait at most `D` for the lock, 0 to fail immediately (default: no limit)")
	flags.StringVar(&j.lockspace, "lockspace", client.DefaultLockspace, "lockspace `L` of the lock")
	duration.Var(flags, &j.lease, "lease", 0, "use a lease of `D` instead of fencing; needs --lockspace")
	duration.Var(flags, &j.minHold, "min-hold", 0, "keep the lock until at least `D` after the command has started")
	duration.Var(flags, &j.maxTime, "max-time", 0, "terminate the job `D` after the command has started (default: no limit)")
	flags.IntVarP(&j.conflictStatus, "conflict-exit-code", "E", ExitNotObtained, "exit status `N` if another job has the lock")
	flags.BoolVar(&j.quiet, "quiet", false, "print nothing if another job has the lock")
	flags.BoolVar(&j.verbose, "verbose", false, "name the holder before waiting, also without a terminal")
	flags.BoolVar(&j.commandOnly, "command-only", false, "only the command keeps the lock, not its descendants (like flock -o)")
	flags.IntVar(&j.slots, "slots", 1, "let up to `N` jobs have the lock at a time, at most 100")
	flags.StringVar(&j.announce, "announce", "", "tell `VALUE`, such as an address, to the watchers of the lock")
}

// readFlags completes the job when the flags of addFlags have been parsed.
func (j *job) readFlags(flags *pflag.FlagSet, env *tool.Env) {
	j.hasWait, j.hasLock = flags.Changed("wait"), flags.Changed("lock")
	j.hasSlots, j.hasAnnounce = flags.Changed("slots"), flags.Changed("announce")
	if mode, err := client.ParseMode(j.mode); err == nil && mode == client.NL && os.Getenv(parentVariable) == "" { // else the parent has
		fmt.Fprintln(env.Stderr, "gulm_tool: warning: --mode NL excludes no one: the command runs even while another job holds the lock; use EX, or PR for a shared lock")
	}
	// Not by default without a terminal: cron would mail the line after each run that has waited.
	if j.verbose || !j.quiet && tool.IsTerminal(env.Stderr) {
		j.onWait = func(why string) { fmt.Fprintln(env.Stderr, "gulm_tool: waiting:", text.EscapeLine(why)) }
	}
}

func (j *job) mayWait() bool { return !j.hasWait || j.wait > 0 }

// checkGlobalFlags makes the root command's check, if it has one. Its usual exit status 2 could be that of the command.
func checkGlobalFlags(cmd *cobra.Command, args []string) error {
	check := cmd.Root().PersistentPreRunE
	if check == nil {
		return nil
	}
	if err := check(cmd, args); err != nil {
		return failed(err)
	}
	return nil
}

func failed(err error) error { return &tool.StatusError{Status: ExitFailed, Err: err} }

func usage(format string, args ...any) error { return failed(tool.Usage(format, args...)) }

// check returns what is wrong with the flags or the command.
func (j *job) check(args []string) error {
	_, err := client.ParseMode(j.mode)
	switch {
	case len(args) == 0 && !j.coprocess:
		return usage("missing command, as in gulm_tool run --lock backup -- COMMAND")
	case err != nil:
		return usage("--mode %s: want EX, PW, PR, CW or CR", j.mode)
	case j.wait < 0:
		return usage("--wait %v is negative", j.wait)
	case j.hasLock && j.lock == "":
		return usage("--lock is empty: give a name, or leave the flag out for the name of the command")
	case j.minHold < 0:
		return usage("--min-hold %v is negative", j.minHold)
	case j.maxTime < 0:
		return usage("--max-time %v is negative", j.maxTime)
	case j.conflictStatus < 0 || j.conflictStatus > 255:
		return usage("--conflict-exit-code %d: want 0 to 255", j.conflictStatus)
	case j.lease < 0:
		return usage("--lease %v is negative", j.lease)
	case j.lease > 0 && j.lockspace == client.DefaultLockspace:
		return usage("--lease cannot be used in the default lockspace %q, and the same name in another lockspace is another lock: "+
			"stop the job on all hosts, and only then add --lockspace NAME", client.DefaultLockspace)
	}
	if j.coprocess {
		return j.checkCoprocess(args)
	}
	return nil
}

// run takes the lock, and becomes the command or serves as a coprocess.
func (j *job) run(ctx context.Context, env *tool.Env, args []string) error {
	if err := j.check(args); err != nil {
		return err
	}
	if j.coprocess {
		return j.explain(j.serve(ctx, tool.Verbatim(env.Stdout)))
	}
	if _, err := exec.LookPath(args[0]); err != nil { // before it waits for the lock
		return cannotRun(err)
	}
	if j.lock == "" {
		j.lock = filepath.Base(args[0])
	}

	l, began := j.newLauncher(), time.Now()
	if !l.needsParent() {
		if err := l.exec(ctx, args); !errors.Is(err, errNeedsParent) {
			return j.explain(err)
		}
	}
	return runAsParent(ctx, tool.Verbatim(env.Stderr), time.Since(began).Truncate(time.Second))
}

// exec is run with checked arguments.
func (l *launcher) exec(ctx context.Context, args []string) error {
	return client.RunLocked(ctx, l.lock, func(ctx context.Context) error {
		err := client.Exec(ctx, args[0], args[1:]...)
		_ = client.LockFrom(ctx).Unlock() // the command has not started, so --min-hold must not keep other hosts from it
		return cannotRun(err)
	}, l.options(filepath.Base(args[0]), l)...)
}

// explain gives an error of RunLocked its exit status and its remedy.
func (j *job) explain(err error) error {
	var own *tool.StatusError
	switch {
	case err == nil, errors.As(err, &own):
		return err
	case errors.Is(err, client.ErrHolderFailed): // no other host runs the job either
		return failed(&tool.Advised{Err: err, Advice: failedAdvice})
	case errors.Is(err, gulmerr.ErrUnavailable):
		return failed(&tool.Advised{Err: err, Advice: daemonAdvice})
	case errors.Is(err, gulmerr.ErrTryFailed), errors.Is(err, gulmerr.ErrTimedOut):
		advice := "gulm_tool locks --lockspace " + text.ShellWord(j.lockspace) + " shows the holder"
		return &tool.StatusError{Status: j.conflictStatus, Err: &tool.Advised{Err: err, Advice: advice}, Silent: j.quiet}
	case errors.Is(err, gulmerr.ErrVersion):
		return failed(&tool.Advised{Err: err, Advice: "upgrade gulm_noded and restart it (systemctl restart gulm_noded); running jobs keep their locks"})
	case errors.Is(err, gulmerr.ErrPolicy):
		return failed(&tool.Advised{Err: err, Advice: "all jobs in a lockspace need the same --lease, or none: use that of the running jobs " +
			"(gulm_tool locks shows it); to change it, first stop them on all hosts"})
	case errors.Is(err, gulmerr.ErrDeadlock):
		return failed(&tool.Advised{Err: err, Advice: "call the inner command directly; if it needs a --lock of its own, stop it on all hosts before you change that"})
	case errors.Is(err, gulmerr.ErrPermission):
		return failed(&tool.Advised{Err: err, Advice: socketAdvice})
	}
	return failed(err)
}

// joinOptions returns the policy for --lease.
func joinOptions(lease time.Duration) client.JoinOptions {
	if lease == 0 {
		return client.JoinOptions{}
	}
	return client.JoinOptions{Policy: client.PolicyLease, Lease: lease}
}

// options returns how to take the lock.
func (j *job) options(process string, supervisor daemon.Supervisor) []client.RunOption {
	mode, _ := client.ParseMode(j.mode) // check has tried that
	options := []client.RunOption{
		client.WithConfig(client.Config{Process: process}), client.WithMode(mode), client.RunOption(daemon.WithSupervisor(supervisor)),
		client.WithLockspace(j.lockspace, joinOptions(j.lease)), client.WithMinHold(j.minHold), client.WithMaxTime(j.maxTime), client.WithOnWait(j.onWait),
	}
	if j.commandOnly {
		options = append(options, client.WithCommandOnly())
	}
	if j.hasSlots {
		options = append(options, client.WithSlots(j.slots))
	}
	if j.hasAnnounce {
		options = append(options, client.WithAnnounce(j.announce))
	}
	if j.hasWait {
		options = append(options, client.WithWait(j.wait))
	}
	return options
}

// cannotRun gives the error of a command that was not executed its exit status.
func cannotRun(err error) error {
	var notFound *exec.Error
	var notExecuted *fs.PathError
	switch {
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		return &tool.StatusError{Status: ExitNotFound, Err: err}
	case errors.As(err, &notFound), errors.As(err, &notExecuted):
		return &tool.StatusError{Status: ExitCannotRun, Err: err}
	case errors.Is(err, gulmerr.ErrVersion):
		return err // explain has the remedy
	}
	return failed(err) // the lock is in doubt
}
