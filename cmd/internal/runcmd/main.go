package runcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/pflag"

	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/cmd/internal/version"
	"lock_gulmd/proto/text"
)

// Main is gulm_run. It returns the exit status, unless the process becomes the command.
func Main(args []string, stdout, stderr io.Writer) int {
	const program = "gulm_run"
	j, flags := New(program), pflag.NewFlagSet(program, pflag.ContinueOnError)
	j.Stdout, j.Stderr = stdout, stderr
	flags.SetOutput(io.Discard)
	j.AddFlags(flags)
	showVersion := flags.BoolP("version", "V", false, "show the version")
	err := flags.Parse(args)
	switch {
	case errors.Is(err, pflag.ErrHelp):
		fmt.Fprintf(stdout, "%s\n\nUsage:\n  %s %s\n\nFlags:\n%s", Help, program, Synopsis, flags.FlagUsages())
		return 0
	case err != nil:
		err = cmp.Or(FlockOption(err), line.Usage("%v", err))
	case *showVersion:
		fmt.Fprintln(stdout, program, version.String())
	default:
		err = j.Run(context.Background(), flags.Args())
	}
	if err == nil {
		return 0
	}
	f := line.AsFailure(err)
	if f.IsUsage {
		f.Advice = program + " " + Synopsis + "; --help explains it"
	}
	if !f.IsSilent {
		j.say(f.Reason)
	}
	if !f.IsSilent && f.Advice != "" {
		fmt.Fprintln(stderr, "what to do:", text.EscapeLine(f.Advice))
	}
	return f.Status
}
