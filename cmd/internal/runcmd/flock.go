package runcmd

import (
	"errors"

	"lock_gulmd/cmd/internal/line"

	"github.com/spf13/pflag"
)

// FlockOption names the equivalent of an option of flock(1), from which many cron lines are converted. It returns nil for
// any other error of pflag.
func FlockOption(err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		switch unknown.GetSpecifiedName() {
		case "n", "nb", "nonblock":
			return equivalent("-n", "--wait 0")
		case "c", "command":
			return equivalent("-c", "-- sh -c COMMAND")
		case "w":
			return equivalent("-w", "--wait DURATION")
		case "s", "shared":
			return equivalent("-s", "--mode PR")
		case "x", "e", "exclusive":
			return equivalent("-x", "the default")
		case "o", "close":
			return equivalent("-o", "--command-only")
		}
	}
	return nil
}

func equivalent(option, ours string) error {
	return line.Usage("unknown option: the equivalent of flock %s is %s", option, ours)
}
