package runcmd

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
)

const leaderLong = `Prints the value that the holder of a lock has announced with the flag --announce of run, or with
client.WithAnnounce in Go. Give the same --lockspace and --lease as the candidates. Needs gulm_noded
on this machine, and neither settings nor a certificate: the global flags have no effect.

Line breaks in the value become spaces, and other control characters are escaped.

With --watch it prints one line at once and one for each change, and continues through outages.
The format of these lines is stable:
  leader TOKEN NODE VALUE   this leader holds the lock; a later one has a greater TOKEN
  none                      no leader has announced a value
  unsure                    the lock servers do not answer, or the leader's node has failed

Exit status:
  0  the value was printed
  1  the output is closed, or another error
  2  usage error
  3  unsure, or there is no node daemon
  4  no leader has announced a value
  5  rejected, for example because the candidates have another --lease`

// leaderQuery is a command line of "gulm_tool leader".
type leaderQuery struct {
	lockspace string
	lease     time.Duration
	watch     bool
}

// LeaderCommand returns "gulm_tool leader".
func LeaderCommand(env *tool.Env) *cobra.Command {
	var q leaderQuery
	cmd := &cobra.Command{
		Use:     "leader LOCK",
		Example: "  gulm_tool leader --watch scheduler",
		Short:   "Print or watch the value that a leader announces",
		Long:    leaderLong,
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return q.run(cmd.Context(), env, args[0]) },
	}
	cmd.Flags().StringVar(&q.lockspace, "lockspace", client.DefaultLockspace, "lockspace `L` of the lock")
	settings.DurationVar(cmd.Flags(), &q.lease, "lease", 0, "the candidates' lease `D`, if they give one")
	cmd.Flags().BoolVar(&q.watch, "watch", false, "print each change until interrupted")
	return cmd
}

func (q *leaderQuery) run(ctx context.Context, env *tool.Env, name string) error {
	switch {
	case q.lease < 0:
		return tool.Usage("--lease %v is negative", q.lease)
	case env.JSON:
		return tool.Usage("leader has no --json: its output is meant for scripts as it is")
	}
	signal.Ignore(syscall.SIGPIPE)
	options := []client.RunOption{client.WithConfig(client.Config{Process: "watcher"}), client.WithLockspace(q.lockspace, joinOptions(q.lease))}
	for leader, err := range client.WatchLeader(ctx, name, options...) {
		if err != nil {
			return explainWatch(err)
		}
		if !q.watch {
			return q.printValue(env, name, leader)
		}
		if _, err := fmt.Fprintln(tool.Verbatim(env.Stdout), leaderLine(leader)); err != nil {
			return err
		}
	}
	return nil
}

func (q *leaderQuery) printValue(env *tool.Env, name string, leader client.Leader) error {
	election := fmt.Sprintf("%q in lockspace %q", name, q.lockspace)
	switch {
	case leader.Unsure:
		err := fmt.Errorf("the leader of %s is not known: its node has failed, or the lock servers do not answer", election)
		return &tool.StatusError{Status: gulmerr.ExitNoQuorum, Err: err}
	case leader.Token == 0:
		return &tool.StatusError{Status: gulmerr.ExitNotFound, Err: fmt.Errorf("no leader of %s has announced a value", election)}
	}
	_, err := fmt.Fprintln(tool.Verbatim(env.Stdout), text.EscapeLine(leader.Value))
	return err
}

func leaderLine(leader client.Leader) string {
	switch {
	case leader.Unsure:
		return "unsure"
	case leader.Token == 0:
		return "none"
	}
	return text.EscapeLine(fmt.Sprintf("leader %d %s %s", leader.Token, leader.Node, leader.Value))
}

func explainWatch(err error) error {
	switch {
	case errors.Is(err, gulmerr.ErrInvalid):
		return tool.Usage("%v", err)
	case errors.Is(err, gulmerr.ErrUnavailable):
		return &tool.Advised{Err: err, Advice: daemonAdvice}
	case errors.Is(err, gulmerr.ErrPolicy):
		return &tool.Advised{Err: err, Advice: "give the same --lease as the candidates, or none if they have none"}
	case errors.Is(err, gulmerr.ErrPermission):
		return &tool.Advised{Err: err, Advice: socketAdvice}
	}
	return err
}
