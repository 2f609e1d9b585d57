package tool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/duration"
	"lock_gulmd/cmd/internal/version"
	"lock_gulmd/proto/gulmerr"
)

// Environment variables that are used if a flag is not given.
const (
	// EnvCert, EnvKey and EnvCA name the files of --tls-cert, --tls-key and --tls-ca.
	EnvCert = "GULM_TLS_CERT"
	EnvKey  = "GULM_TLS_KEY"
	EnvCA   = "GULM_TLS_CA"
)

// DefaultTimeout bounds the network time of one command.
const DefaultTimeout = 10 * time.Second

// Env is the environment of a command: its streams and the common flags.
type Env struct {
	// Stdin, Stdout and Stderr are the command's streams.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Config is the folder of the configuration; empty lets ccs.Find look.
	Config string
	// JSON asks for one JSON object on Stdout instead of text.
	JSON bool
	// Timeout bounds the network time of the command; positive.
	Timeout time.Duration
	// Hosts are the lock servers to contact first; empty means those of the configuration.
	Hosts []string
	// Cert, Key and CA are PEM files: all three or none.
	Cert, Key, CA string
	// Discover lets Cluster look for a certificate or a node daemon if none is named.
	Discover bool
	// OnContact is called, perhaps concurrently, with each answer that shows a bootstrapped cluster; may be nil.
	OnContact func(context.Context, *Cluster, Contact)
	// Accepted is server.ReadAccepted, or nil. With it Cluster finds servers that have moved since the local files were written.
	Accepted func(dir, dataDir string) (*ccs.Config, error)

	machineDir string   // replaces /etc/gulm in tests of the search
	found      string   // the certificate or socket that the search has chosen
	warned     []string // see warnOnce

	started  bool // the command line was correct
	noMaster bool // the output comes from another server
	undone   bool // see Undone
}

// Undone reports a part of a command's job that has failed after the main change. The command continues and prints its result,
// but does not exit with 0.
func (e *Env) Undone(format string, args ...any) {
	e.undone = true
	fmt.Fprintln(e.Stderr, "error:", Line(fmt.Sprintf(format, args...)))
}

// UsageError is a mistake in the command line; Main shows after it how the command is written.
type UsageError struct {
	// Err describes the mistake.
	Err error
}

// Error returns the text of Err.
func (e *UsageError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *UsageError) Unwrap() error { return e.Err }

// Usage returns a *UsageError with a formatted message.
func Usage(format string, args ...any) error {
	return &UsageError{fmt.Errorf(format, args...)}
}

// StatusError is an error with its own exit status, for a command whose status is otherwise that of
// another program.
type StatusError struct {
	// Status is the exit status.
	Status int
	// Err describes the error.
	Err error
	// Silent: Main does not print it.
	Silent bool
}

// Error returns the text of Err.
func (e *StatusError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *StatusError) Unwrap() error { return e.Err }

// Main runs one command line and returns its exit code. build returns the
// command for an Env that is filled in before any RunE is called. Errors are printed
// to stderr with their remedies.
func Main(args []string, stdin io.Reader, stdout, stderr io.Writer, build func(*Env) *cobra.Command) int {
	screen := NewScreen(stdout)
	env := &Env{Stdin: stdin, Stdout: screen, Stderr: NewScreen(stderr)}
	root := build(env)

	root.SilenceErrors, root.SilenceUsage = true, true
	root.CompletionOptions.HiddenDefaultCmd = true
	root.Version = version.String()
	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.Flags().BoolP("version", "V", false, "show the version")
	env.addFlags(root)
	complete(root)
	root.SetFlagErrorFunc(UnknownFlag)
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		screen.folds = true // help is no message, and is often read through a pager
		help(cmd, args)
	})

	// Not nil, for which cobra would take the arguments of the process.
	root.SetArgs(append([]string{}, args...))
	root.SetIn(stdin)
	root.SetOut(env.Stdout)
	if len(args) > 0 && (args[0] == "completion" || strings.HasPrefix(args[0], cobra.ShellCompRequestCmd)) {
		root.SetOut(stdout) // a shell reads it
	}
	root.SetErr(env.Stderr)

	root.PersistentPreRunE = func(*cobra.Command, []string) error { return env.checkFlags() }
	cmd, err := root.ExecuteContextC(context.Background())
	if err == nil {
		err = screen.failed
	}
	switch {
	case err == nil && env.noMaster:
		return gulmerr.ExitNoQuorum
	case err == nil && env.undone:
		return gulmerr.ExitFailed
	case err == nil:
		return gulmerr.ExitOK
	}
	var own *StatusError
	if !errors.As(err, &own) {
		return env.reportError(root.Name(), cmd, err)
	}
	if !own.Silent {
		env.reportError(root.Name(), cmd, err)
	}
	return own.Status
}

// addFlags adds the common flags to a command and all its subcommands.
func (e *Env) addFlags(root *cobra.Command) {
	flags := root.PersistentFlags()
	flags.StringVar(&e.Config, "config", "", "directory `DIR` with cluster.ccs, nodes.ccs and fence.ccs (default $GULM_CONFIG, else the current one if it is an operator's directory, else /etc/gulm)")
	flags.StringSliceVar(&e.Hosts, "server", nil, "lock server to contact first, as `HOST[:PORT]`; repeatable (default: from the configuration)")
	flags.BoolVar(&e.JSON, "json", false, "print JSON instead of text")
	duration.Var(flags, &e.Timeout, "timeout", DefaultTimeout, "timeout `D` for the whole command")
	flags.StringVar(&e.Cert, "tls-cert", os.Getenv(EnvCert), "PEM `FILE` with your certificate ($"+EnvCert+")")
	flags.StringVar(&e.Key, "tls-key", os.Getenv(EnvKey), "PEM `FILE` with its private key ($"+EnvKey+")")
	flags.StringVar(&e.CA, "tls-ca", os.Getenv(EnvCA), "PEM `FILE` with the cluster's CA ($"+EnvCA+")")
	_ = root.RegisterFlagCompletionFunc("server", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return e.ServerNames(), cobra.ShellCompDirectiveNoFileComp
	})
	// The help must not show the values of the environment as defaults.
	for _, name := range []string{"tls-cert", "tls-key", "tls-ca"} {
		flags.Lookup(name).DefValue = ""
	}
}

// checkFlags checks the values of the common flags, before a command runs.
func (e *Env) checkFlags() error {
	if e.Timeout <= 0 {
		return Usage("--timeout %v is not positive: give a duration as in --timeout 10s", e.Timeout)
	}

	var missing []string
	for name, value := range map[string]string{"--tls-cert": e.Cert, "--tls-key": e.Key, "--tls-ca": e.CA} {
		if value == "" {
			missing = append(missing, name)
		}
	}
	slices.Sort(missing)
	if n := len(missing); n == 1 || n == 2 {
		return Usage("--tls-cert, --tls-key and --tls-ca go together: %s missing", strings.Join(missing, " and "))
	}
	e.started = true
	return nil
}

// Limit returns a context that ends after the timeout.
func (e *Env) Limit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, e.Timeout)
}

// reportError prints the error and its remedy, and returns the exit code.
func (e *Env) reportError(program string, cmd *cobra.Command, err error) int {
	fmt.Fprintf(e.Stderr, "%s: %s\n", program, Clean(err.Error()))

	// An error before the command has started is a mistake in its arguments.
	var usage *UsageError
	if errors.As(err, &usage) || !e.started {
		fmt.Fprintf(e.Stderr, "what to do: %s\n", usageAdvice(cmd))
		return gulmerr.ExitUsage
	}
	if text := advice(e.adviseOnFound(err)); text != "" {
		fmt.Fprintf(e.Stderr, "what to do: %s\n", text)
	}
	return gulmerr.ExitCode(err)
}
