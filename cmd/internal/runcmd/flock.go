package runcmd

import (
	"errors"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lock_gulmd/cmd/internal/tool"
)

// flagError names the equivalent of an option of flock(1), from which many cron lines are converted.
func flagError(cmd *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		switch unknown.GetSpecifiedName() {
		case "n", "nb", "nonblock":
			return flockOption("-n", "--wait 0")
		case "c", "command":
			return flockOption("-c", "-- sh -c COMMAND")
		case "w":
			return flockOption("-w", "--wait DURATION")
		case "s", "shared":
			return flockOption("-s", "--mode PR")
		case "x", "e", "exclusive":
			return flockOption("-x", "the default")
		case "o", "close":
			return flockOption("-o", "--command-only")
		}
	}
	return tool.UnknownFlag(cmd, err)
}

func flockOption(option, equivalent string) error {
	return tool.Usage("unknown option: the equivalent of flock %s is %s", option, equivalent)
}
