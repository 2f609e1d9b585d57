// Command migrate converts the data directories of release 2a4989d into one for the present lock server. See
// README.md.
//
// The old state is read by the old code: the tool builds that commit from git history, with the files of the directory
// reader added, and runs it on copies. The new directory is written by replica.Recover, but without the doubt of
// gulm_tool recover, since the newest log of a majority lacks nothing that was committed.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"lock_gulmd/ccs"
)

const usage = `usage: gulm_migrate --config DIR --server NAME --to NEW_DIR [--source DIR] OLD_DIR...

Convert the data directories of a build before 0.1.0 into the first data directory of a new cluster.
Stop all lock servers first, and give the directories of a majority. They are only read.

  --config DIR   directory of cluster.ccs, nodes.ccs and fence.ccs
  --server NAME  the lock server that will use the new directory
  --to NEW_DIR   the new data directory; it must not exist
  --source DIR   git clone of lock_gulmd, with its history (default: the current directory)

Needs git and Go. Exit status: 0 migrated, 1 failed and nothing was changed, 2 wrong command line.
`

type options struct {
	config, server, target, source string
	dirs                           []string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	status := run(ctx, os.Args[1:], buildReader, os.Stdout, os.Stderr)
	stop()
	os.Exit(status)
}

// builder returns the binary that reads old directories. It may use the directory work.
type builder func(ctx context.Context, source, work string) (string, error)

func run(ctx context.Context, args []string, build builder, stdout, stderr io.Writer) int {
	o, err := parse(args)
	if errors.Is(err, flag.ErrHelp) {
		fmt.Fprint(stdout, usage)
		return 0
	}
	if err != nil {
		fmt.Fprintf(stderr, "gulm_migrate: %v\n\n%s", err, usage)
		return 2
	}
	if err := migrate(ctx, o, build, stdout); err != nil {
		if ctx.Err() != nil {
			err = errors.New("interrupted; nothing was changed")
		}
		fmt.Fprintf(stderr, "gulm_migrate: %v\n", err)
		return 1
	}
	return 0
}

func parse(args []string) (*options, error) {
	o := &options{}
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.StringVar(&o.config, "config", "", "")
	flags.StringVar(&o.server, "server", "", "")
	flags.StringVar(&o.target, "to", "", "")
	flags.StringVar(&o.source, "source", ".", "")
	for len(args) > 0 { // options may follow directories
		if err := flags.Parse(args); err != nil {
			return nil, err
		}
		if args = flags.Args(); len(args) > 0 {
			o.dirs, args = append(o.dirs, args[0]), args[1:]
		}
	}
	if o.config == "" || o.server == "" || o.target == "" || len(o.dirs) == 0 {
		return nil, errors.New("--config, --server, --to and at least one old data directory are required")
	}
	return o, nil
}

func migrate(ctx context.Context, o *options, build builder, out io.Writer) error {
	cluster, err := ccs.LoadWithoutSecrets(o.config)
	if err != nil {
		return err
	}
	if !cluster.IsServer(o.server) {
		return fmt.Errorf("--server %s is none of the lock servers %s", o.server, strings.Join(cluster.Lock.Servers, ", "))
	}
	unlock, err := lockAll(o.dirs)
	if err != nil {
		return err
	}
	defer unlock()
	target, err := checkTarget(o.target, o.dirs)
	if err != nil {
		return err
	}
	if err := checkStopped(ctx, cluster, out); err != nil {
		return err
	}

	old, err := readNewest(ctx, o, cluster.Name, build, out)
	if err != nil {
		return err
	}
	converted, err := convert(old)
	if err != nil {
		return err
	}
	for _, node := range converted.failed() {
		if _, ok := cluster.Node(node); !ok {
			return fmt.Errorf("node %s must be fenced and is not in nodes.ccs: add it again", node)
		}
	}
	id, err := write(ctx, target, cluster.Name, o.server, converted)
	if err != nil {
		return err
	}
	converted.report(out)
	fmt.Fprintf(out, "wrote %s for server %s, cluster ID %s\n", target, o.server, id)
	fmt.Fprintln(out, "start all other lock servers with empty data directories, and never start a server on an old one again")
	return nil
}

// readNewest returns the state of the most up-to-date log, if the directories are those of a majority.
func readNewest(ctx context.Context, o *options, cluster string, build builder, out io.Writer) (*oldState, error) {
	work, err := os.MkdirTemp("", "gulm_migrate-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(work)
	reader, err := build(ctx, o.source, work)
	if err != nil {
		return nil, err
	}
	var disks []*disk
	for _, dir := range o.dirs {
		d, err := readDisk(ctx, reader, dir, work)
		if err != nil {
			return nil, fmt.Errorf("%s cannot be read: %w; leave it out if the others are a majority", dir, err)
		}
		fmt.Fprintf(out, "%s: server %s, log ends at index %d of term %d\n", dir, d.Server, d.Index, d.Term)
		disks = append(disks, d)
	}
	newest, err := chooseNewest(disks, cluster)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(out, "using the log of %s\n", newest.Server)
	return newest.state()
}
