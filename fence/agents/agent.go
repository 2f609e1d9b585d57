package agents

import (
	"bufio"
	"fmt"
	"io"
	"strings"
)

// Exit statuses of the fence-agents project.
const (
	// ExitOK means that the action succeeded; for status, that the power is on.
	ExitOK = 0
	// ExitError means that the action failed.
	ExitError = 1
	// ExitOff means, for status only, that the power is off.
	ExitOff = 2
)

// maxInput bounds what is read, in bytes.
const maxInput = 64 << 10

// Switches handles the arguments of an agent, without the program's name. A fencer
// gives none, and done is false. Otherwise done is true and code the exit status: -h
// prints usage, -o metadata prints metadata, all other arguments are an error.
func Switches(args []string, usage, metadata string, stdout, stderr io.Writer) (code int, done bool) {
	switch strings.Join(args, " ") {
	case "":
		return ExitOK, false
	case "-h", "--help":
		fmt.Fprint(stdout, usage)
		return ExitOK, true
	case "-o metadata", "--action metadata", "--action=metadata":
		fmt.Fprint(stdout, metadata)
		return ExitOK, true
	}
	fmt.Fprint(stderr, usage)
	return ExitError, true
}

// ReadInput calls set for each key=value line of standard input, in order, with - in
// keys replaced by _. Blank lines and comments (#) are skipped. It returns the first
// error of set, of the input, or about a line of another form.
func ReadInput(stdin io.Reader, set func(key, value string) error) error {
	lines := bufio.NewScanner(io.LimitReader(stdin, maxInput))
	for lines.Scan() {
		line := strings.TrimSpace(lines.Text())
		if line == "" || line[0] == '#' {
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok {
			return fmt.Errorf("input line %q is not key=value", line)
		}
		if err := set(strings.ReplaceAll(key, "-", "_"), value); err != nil {
			return err
		}
	}
	return lines.Err()
}
