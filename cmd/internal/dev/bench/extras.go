package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/duration"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

// Extras is what gulm_bench does with the code of other projects, which this module does not need otherwise.
type Extras struct {
	// Rivals start the other lock services, by the names that compare takes.
	Rivals map[string]StartRival
	// Judge returns an error that wraps ErrWrong if no order of the operations explains what the callers saw. If
	// picture is not empty, it writes a page for a browser to that file.
	Judge func(history []Operation, picture string) error
}

// ErrWrong is returned for a history that locks cannot have.
var ErrWrong = errors.New("the locks did not exclude each other as they should")

// errNoExtras is returned by the program without them.
var errNoExtras = &tool.Advised{
	Err:    gulmerr.New(gulmerr.ErrInvalid, "this binary was built without third-party clients and checkers"),
	Advice: "build the one in cmd/gulm_bench/full: go -C cmd/gulm_bench/full build -o DIR/gulm_bench",
}

func recordCommand(env *tool.Env, _ Extras) *cobra.Command {
	length, dir := 30*time.Second, ""
	cmd := &cobra.Command{
		Use: "record FILE", Short: "Record a history of lock operations under faults", Example: "  gulm_bench record history.jsonl --time 1m",
		Long: `Runs three lock servers on this host. Callers on three nodes acquire and release locks while masters
are killed or suspended and nodes are partitioned from the master or from all servers. FILE receives
one JSON object per call, with its request, result and times. Verify it with "gulm_bench check".`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return recordTo(cmd.Context(), env, dir, args[0], length)
		},
	}
	duration.Var(cmd.Flags(), &length, "time", length, "duration `D` of the recording")
	cmd.Flags().StringVar(&dir, "dir", dir, "directory `DIR` for the servers' data (default: the temporary directory)")
	return cmd
}

// recordTo records a history in a new local cluster.
func recordTo(ctx context.Context, env *tool.Env, dir, path string, length time.Duration) error {
	if length <= 0 {
		return tool.Usage("--time must be positive")
	}
	where := place{env: env, local: true, dir: dir}
	return where.use(ctx, recordNodes, func(ctx context.Context) error {
		out, err := os.Create(path)
		if err != nil {
			return err
		}
		began := time.Now()
		count, err := recordHistory(ctx, where.servers, length, out, func(fault string) {
			fmt.Fprintf(env.Stderr, "%5.1f s  %s\n", time.Since(began).Seconds(), fault)
		})
		if err = errors.Join(err, out.Close()); err != nil {
			return err
		}
		_, err = fmt.Fprintf(env.Stderr, "%s recorded\n", tool.Count(uint64(count), "operation"))
		return err
	})
}

func checkCommand(env *tool.Env, extras Extras) *cobra.Command {
	length, picture := 30*time.Second, ""
	cmd := &cobra.Command{
		Use: "check [FILE]", Short: "Check a recorded history for linearizability", Example: "  gulm_bench check --time 1m",
		Long: `Uses the Porcupine checker to verify that a history from "gulm_bench record" is linearizable: a
single lock table could have produced these results, with each operation taking effect between its
call and its return. Without FILE, records a history first. Exits with status 1 if it is not
linearizable.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if extras.Judge == nil {
				return errNoExtras
			}
			if len(args) == 0 {
				file, err := os.CreateTemp("", "gulm_bench-*.jsonl")
				if err != nil {
					return err
				}
				defer os.Remove(file.Name())
				if err := errors.Join(file.Close(), recordTo(cmd.Context(), env, "", file.Name(), length)); err != nil {
					return err
				}
				args = []string{file.Name()}
			}
			return check(env.Stdout, args[0], picture, extras.Judge)
		},
	}
	duration.Var(cmd.Flags(), &length, "time", length, "without FILE: duration `D` of the recording")
	cmd.Flags().StringVar(&picture, "picture", picture, "write an HTML visualisation of the history to `FILE`")
	return cmd
}

// check judges the history in a file.
func check(w io.Writer, path, picture string, judge func([]Operation, string) error) error {
	data, err := host.ReadFile(path, host.MaxState)
	if err != nil {
		return err
	}
	history, err := ReadHistory(bytes.NewReader(data))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if err := judge(history, picture); err != nil {
		return err
	}
	refused := 0
	for _, o := range history {
		if o.Refused {
			refused++
		}
	}
	_, err = fmt.Fprintf(w, "linearizable: %d operations, %d of them refused\n", len(history), refused)
	return err
}
