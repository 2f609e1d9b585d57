package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/duration"
	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
)

const leaderLong = `Prints the value that the holder of a lock has announced with the flag --announce of run, or with
client.WithAnnounce in Go. It only reads: it joins nothing, and never gets this machine fenced.

It asks through gulm_noded. On a machine without one, or with --server, --config or --tls-cert,
it asks the lock servers with any certificate of the cluster, which it finds as other commands do.

Give the same --lockspace as the candidates. If only another one has the lock, the error names it.

Line breaks in the value become spaces, and other control characters are escaped.

With --watch it prints one line at once and one for each change, and continues through outages.
The format of these lines is stable:
  leader TOKEN NODE VALUE   this leader holds the lock; a later one has a greater TOKEN
  none                      no leader has announced a value
  unsure                    the last value may be outdated: the lock servers do not answer, or the leader's node has failed

Exit status:
  0  the value was printed
  1  the output is closed, or another error
  2  usage error
  3  unsure, or there is neither a node daemon nor a certificate
  4  no leader has announced a value
  5  rejected, for example because the socket is that of another lockspace`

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
		RunE:    func(cmd *cobra.Command, args []string) error { return q.run(cmd, env, args[0]) },
	}
	cmd.Flags().StringVar(&q.lockspace, "lockspace", client.DefaultLockspace, "lockspace `L` of the lock")
	duration.Var(cmd.Flags(), &q.lease, "lease", 0, "has no effect")
	_ = cmd.Flags().MarkHidden("lease") // it exists
	cmd.Flags().BoolVar(&q.watch, "watch", false, "print each change until interrupted")
	return cmd
}

func (q *leaderQuery) run(cmd *cobra.Command, env *tool.Env, name string) error {
	switch {
	case q.lease < 0:
		return tool.Usage("--lease %v is negative", q.lease)
	case env.JSON:
		return tool.Usage("leader has no --json: its output is meant for scripts as it is")
	}
	signal.Ignore(syscall.SIGPIPE)
	ctx, flags := cmd.Context(), cmd.Flags()
	var noDaemon error
	if !slices.ContainsFunc([]string{"server", "config", "tls-cert"}, flags.Changed) {
		if noDaemon = q.follow(ctx, env, client.Config{}, env.DaemonCluster, name); !errors.Is(noDaemon, gulmerr.ErrUnavailable) {
			return noDaemon
		}
	}
	cluster, err := env.Cluster()
	if err != nil {
		return cmp.Or(noDaemon, err)
	}
	cfg, err := cluster.LibraryConfig(ctx)
	if err != nil {
		return err
	}
	return q.follow(ctx, env, cfg, func() (*tool.Cluster, error) { return cluster, nil }, name)
}

// follow prints the first result, or with --watch all. cluster returns the one that cfg leads to.
func (q *leaderQuery) follow(ctx context.Context, env *tool.Env, cfg client.Config, cluster func() (*tool.Cluster, error), name string) error {
	cfg.Log = slog.New(waitHandler{env.Stderr})
	for leader, err := range client.WatchLeader(ctx, name, client.WithConfig(cfg), client.WithLockspace(q.lockspace, client.JoinOptions{})) {
		if err != nil {
			return explainWatch(err, len(cfg.Servers) == 0)
		}
		if !q.watch {
			return q.printValue(ctx, env, cluster, name, leader)
		}
		if _, err := fmt.Fprintln(tool.Verbatim(env.Stdout), leaderLine(leader)); err != nil {
			return err
		}
	}
	return nil
}

func (q *leaderQuery) printValue(ctx context.Context, env *tool.Env, cluster func() (*tool.Cluster, error), name string, leader client.Leader) error {
	election := fmt.Sprintf("%q in lockspace %q", name, q.lockspace)
	switch {
	case leader.Unsure:
		err := fmt.Errorf("the leader of %s is not known: its node has failed, the lock servers do not answer, "+
			"or it was started before an upgrade from 0.5.0 was complete", election)
		return &tool.StatusError{Status: gulmerr.ExitNoQuorum, Err: err}
	case leader.Token == 0:
		err := fmt.Errorf("no leader of %s has announced a value", election)
		if c, unreachable := cluster(); unreachable == nil {
			err = c.AdviseLockspace(ctx, err, q.lockspace, name)
		}
		return &tool.StatusError{Status: gulmerr.ExitNotFound, Err: err}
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

func explainWatch(err error, throughDaemon bool) error {
	switch {
	case errors.Is(err, gulmerr.ErrInvalid):
		return tool.Usage("%v", err)
	case !throughDaemon:
	case errors.Is(err, gulmerr.ErrUnavailable):
		return &tool.Advised{Err: err, Advice: line.DaemonAdvice + ". On a host without a node daemon, name a lock server with --server HOST"}
	case errors.Is(err, gulmerr.ErrPermission):
		return &tool.Advised{Err: err, Advice: line.SocketAdvice}
	}
	return err
}

// waitHandler is a slog.Handler that prints why a follower gets no answer.
type waitHandler struct{ stderr io.Writer }

func (waitHandler) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }
func (h waitHandler) WithAttrs([]slog.Attr) slog.Handler             { return h }
func (h waitHandler) WithGroup(string) slog.Handler                  { return h }

func (h waitHandler) Handle(_ context.Context, r slog.Record) error {
	message := r.Message
	for a := range r.Attrs {
		if a.Key == "err" {
			message += ": " + a.Value.String()
		}
	}
	_, err := fmt.Fprintln(h.stderr, "warning:", text.EscapeLine(message))
	return err
}
