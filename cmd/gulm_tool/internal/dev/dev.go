// Package dev is "gulm_tool dev": a development cluster for one command, or until it is interrupted.
package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lock_gulmd/cmd/internal/dev/devcluster"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/text"
)

const long = `Starts a lock server and a node daemon on loopback addresses, for development and tests. It needs
no root, no configuration and no other binary, and several can run at once. It ignores /etc/gulm
and inherited GULM_ variables. It uses no kernel DLM or watchdog, and needs no cgroup.

With a command, it runs the command on node n1, with this binary in its PATH. When the command
exits, the cluster and all processes that the command has left are killed. Without a command, it
prints the environment for other shells and the console's address, and runs until interrupted.

$GULM_SOCKET selects the node: set it to $GULM_SOCKET_N2 for n2. A fence, as after "gulm_tool
expire n2", kills the node's daemon and jobs; the node then boots again.

The cluster's directory is temporary. With --dir, fencing tokens, value blocks, events and logs
are kept for the next start, which must not ask for another number of servers or nodes.

Exit status:
  0      without a command: stopped by SIGINT, SIGTERM or SIGHUP
  125    usage error, or the cluster did not start
  126    the command cannot be executed
  127    there is no such command
  128+N  the command was killed by signal N
  other: that of the command`

// firstNode is where the command runs.
const firstNode = "n1"

// Command returns the subcommand.
func Command(env *tool.Env) *cobra.Command {
	var opt devcluster.Options
	cmd := &cobra.Command{
		Use:     "dev [-- COMMAND]",
		Example: "  gulm_tool dev --nodes 2 -- gulm_tool status",
		Short:   "Run a development cluster on this host",
		Long:    long,
		Args:    cobra.ArbitraryArgs,

		DisableFlagsInUseLine: true,
		PersistentPreRunE: func(cmd *cobra.Command, args []string) error {
			env.Cert, env.Key, env.CA = "", "", "" // inherited
			err := checkFlags(cmd, args)
			if check := cmd.Root().PersistentPreRunE; check != nil && err == nil {
				err = check(cmd, args)
			}
			return failed(err)
		},
		RunE: func(cmd *cobra.Command, args []string) error { return run(cmd.Context(), env, opt, args) },
	}
	flags := cmd.Flags()
	flags.SetInterspersed(false)
	flags.IntVar(&opt.Servers, "servers", 0, "number `N` of lock servers: 1, 3, 4 or 5 (default 1, or as in --dir)")
	flags.IntVar(&opt.Nodes, "nodes", 0, fmt.Sprintf("number `N` of nodes, at most %d (default 1, or as in --dir)", devcluster.MaxNodes))
	flags.StringVar(&opt.Dir, "dir", "", "keep the cluster in `DIR`, and continue the one that is there")
	_ = cmd.MarkFlagDirname("dir") // both fail only for an unknown flag
	_ = cmd.RegisterFlagCompletionFunc("servers", cobra.FixedCompletions([]string{"1", "3", "4", "5"}, cobra.ShellCompDirectiveNoFileComp))
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return failed(tool.UnknownFlag(cmd, err)) })
	return cmd
}

// checkFlags rejects what would silently do something else than the user means, as after the expansion of an unset variable.
func checkFlags(cmd *cobra.Command, args []string) (err error) {
	if cmd.ArgsLenAtDash() == 0 && len(args) == 0 {
		return tool.Usage("missing command after --")
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		switch value := f.Value.String(); {
		case cmd.InheritedFlags().Lookup(f.Name) != nil:
			err = tool.Usage("--%s does not apply to dev, which starts a cluster of its own", f.Name)
		case value == "", value == "0" && f.Value.Type() == "int":
			err = tool.Usage("--%s is %q: give another value, or leave the flag out", f.Name, value)
		}
	})
	return err
}

// failed gives an error the exit status that commands rarely use.
func failed(err error) error {
	if err == nil {
		return nil
	}
	return &tool.StatusError{Status: runcmd.ExitFailed, Err: err}
}

// exited returns the error for a command's exit status.
func exited(status int) error {
	if status == 0 {
		return nil
	}
	return &tool.StatusError{Status: status, Err: fmt.Errorf("exit status %d", status), Silent: true}
}

// stopSignals returns the signals that end the cluster, or are passed to its command. Under nohup, SIGHUP stays ignored.
func stopSignals() []os.Signal {
	all := []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT}
	if !signal.Ignored(syscall.SIGHUP) {
		all = append(all, syscall.SIGHUP)
	}
	return all
}

func run(ctx context.Context, env *tool.Env, opt devcluster.Options, args []string) error {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, stopSignals()...)
	defer signal.Stop(signals)
	starting, started := signal.NotifyContext(ctx, stopSignals()...)
	c, err := devcluster.Start(starting, opt)
	interrupted := starting.Err() != nil && ctx.Err() == nil
	started()
	switch {
	case err != nil && !interrupted:
		// The advice for the error's kind is about real clusters.
		return failed(errors.New(err.Error()))
	case err != nil && len(args) == 0:
		return nil
	case err != nil:
		return exited(killedBy + int((<-signals).(syscall.Signal)))
	}

	stopWatching := watch(ctx, c, env.Stderr)
	status, err := use(c, env, args, signals)
	stopWatching()
	if stopErr := c.Stop(); stopErr != nil && status != 0 {
		fmt.Fprintln(env.Stderr, "gulm_tool:", stopErr)
	} else {
		err = errors.Join(err, stopErr)
	}
	if err != nil {
		return failed(err)
	}
	return exited(status)
}

// use runs the command, or describes the cluster and waits for a signal.
func use(c *devcluster.Cluster, env *tool.Env, args []string, signals <-chan os.Signal) (status int, err error) {
	// The links in bin/ itself would hide the installed daemons.
	tools := c.Path("bin", "tools")
	self, err := os.Executable()
	if err = errors.Join(err, os.Mkdir(tools, 0o700), os.Symlink(self, filepath.Join(tools, "gulm_tool"))); err != nil {
		return 0, err
	}
	if len(args) > 0 {
		path := os.Getenv("PATH")
		if path == "" {
			path = "/usr/bin:/bin"
		}
		return runGuarded(args, append(c.Environ(firstNode), "PATH="+tools+":"+path), signals)
	}
	if _, err := io.WriteString(tool.Verbatim(env.Stdout), describe(c, tools)); err != nil {
		return 0, err
	}
	<-signals
	return 0, nil
}

// describe returns a shell script that sets the environment. Its last line says that it is complete.
func describe(c *devcluster.Cluster, tools string) string {
	var content strings.Builder
	for _, variable := range c.Variables(firstNode) {
		name, value, _ := strings.Cut(variable, "=")
		fmt.Fprintf(&content, "export %s=%s\n", name, text.ShellWord(value))
	}
	fmt.Fprintf(&content, "export PATH=%s:\"$PATH\"\n", text.ShellWord(tools))
	for _, name := range c.Servers {
		fmt.Fprintf(&content, "# Console of %s: http://%s/\n", name, c.Machine(name).HTTP)
	}
	fmt.Fprintf(&content, "# Logs: %s\n# Ready. Paste these lines into another shell; Ctrl-C stops the cluster.\n", text.EscapeLine(filepath.Join(c.Directory(), "log")))
	return content.String()
}

// watch reports daemons that exit, and boots nodes again after their fence, until the returned function is called.
func watch(ctx context.Context, c *devcluster.Cluster, stderr io.Writer) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	var printing sync.Mutex
	report := func(format string, args ...any) {
		printing.Lock()
		defer printing.Unlock()
		if ctx.Err() == nil {
			fmt.Fprintf(stderr, "gulm_tool dev: "+format+"\n", args...)
		}
	}
	exits := func(done <-chan struct{}) bool {
		select {
		case <-done:
		case <-ctx.Done():
		}
		return ctx.Err() == nil
	}
	for _, name := range c.Servers {
		watching.Go(func() {
			if p := c.Machine(name).Server(); exits(p.Done()) {
				report("lock server %s has exited (%v), and stays down", name, p.Cmd.ProcessState)
			}
		})
	}
	for _, name := range c.Nodes {
		watching.Go(func() {
			for exits(c.Machine(name).Node().Done()) {
				report("node %s is down, and boots again after its fence", name)
				if err := errors.Join(c.Fail(name), c.Restart(ctx, name)); err != nil {
					report("node %s stays down: %v", name, err)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		watching.Wait()
	}
}
