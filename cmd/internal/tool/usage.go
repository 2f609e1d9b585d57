package tool

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lock_gulmd/ccs"
)

// complete gives a command and those below it a help text that fits the screen, and errors that name the mistake in a
// command line in place of cobra's.
func complete(cmd *cobra.Command) {
	cmd.Long = Paragraphs(cmd.Long)
	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error { return wrongArguments(cmd, args, check) }
	}
	for _, below := range cmd.Commands() {
		complete(below)
	}
}

// wrongArguments returns the first argument that a command does not take, or that one is missing.
func wrongArguments(cmd *cobra.Command, args []string, check cobra.PositionalArgs) error {
	err := check(cmd, args)
	if own := (*UsageError)(nil); err == nil || errors.As(err, &own) {
		return err
	}
	for n := len(args) - 1; n >= 0; n-- {
		if check(cmd, args[:n]) == nil {
			return Usage("unexpected argument %q", args[n])
		}
	}
	return Usage("missing argument")
}

// SubcommandOnly is the check of arguments of a command that does nothing without one of its subcommands.
func SubcommandOnly(cmd *cobra.Command, args []string) error {
	var names []string
	for _, below := range cmd.Commands() {
		if below.IsAvailableCommand() {
			names = append(names, below.Name())
		}
	}
	switch {
	case len(args) > 0:
		return Usage("unknown command %q%s", args[0], ccs.DidYouMean(args[0], names))
	case cmd.HasParent():
		return Usage("missing subcommand: %s", strings.Join(names, ", "))
	}
	return Usage("missing command")
}

// UnknownFlag adds the flag that was probably meant to the error of an unknown one.
func UnknownFlag(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return &UsageError{err}
	}
	if letter := unknown.GetSpecifiedShortnames(); letter != "" {
		return Usage("unknown option -%s", unknown.GetSpecifiedName())
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, "--"+f.Name) })
	return Usage("unknown option --%s%s", unknown.GetSpecifiedName(), ccs.DidYouMean("--"+unknown.GetSpecifiedName(), names))
}

// usageAdvice returns the remedy for a mistake in the command line of a command.
func usageAdvice(cmd *cobra.Command) string {
	if cmd.HasAvailableSubCommands() {
		return fmt.Sprintf("%s --help lists the commands", cmd.CommandPath())
	}
	return fmt.Sprintf("%s; --help explains it", strings.TrimSuffix(cmd.UseLine(), " [flags]"))
}

// Group adds subcommands to a command that does nothing by itself.
func Group(cmd *cobra.Command, env *Env, subcommands []func(*Env) *cobra.Command) *cobra.Command {
	cmd.Args = SubcommandOnly
	cmd.RunE = func(*cobra.Command, []string) error { return nil } // without it, cobra would show the help
	for _, build := range subcommands {
		cmd.AddCommand(build(env))
	}
	return cmd
}
