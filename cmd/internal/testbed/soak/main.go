// Package soak is the soak test: a cluster of real processes with default settings and mutual TLS works under
// load while faults are injected, and is checked for safety and liveness. See DESIGN.md.
package soak

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/duration"

	"github.com/spf13/pflag"
)

// Names under which the binary is started for its other roles.
const (
	asSandbox = "soak_sandbox"
	asWorker  = "soak_worker"
	asAgent   = "fence_soak"
)

//go:embed sandbox.sh
var sandboxScript string

// options are the flags of one run.
type options struct {
	length     time.Duration
	seed       uint64
	faults     string
	logStore   string
	server     string // an absolute path, or empty
	layoutName string
	units      string // an absolute path
	keepGoing  bool
	keep       bool
	check      bool
	kinds      []kind // those that faults names
	layout            // the one that layoutName names
}

// Main runs the soak test, or the role that args[0] names, and returns the exit status: 1 if the test failed,
// 2 if it could not start.
func Main(args []string) int {
	var err error
	switch filepath.Base(args[0]) {
	case asAgent:
		return agentMain(os.Stdin, os.Stdout, os.Stderr, args[1:])
	case asWorker:
		err = workerMain(args[1:])
	case asSandbox:
		err = sandboxMain(args[1], args[2], args[3:])
	default:
		return launch(args[1:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func parseOptions(args []string, help io.Writer) (o options, err error) {
	flags := pflag.NewFlagSet("soak.sh", pflag.ContinueOnError)
	duration.Var(flags, &o.length, "time", 3*time.Minute, "how long new faults are started; a run lasts at least until each kind has occurred twice")
	flags.Uint64Var(&o.seed, "seed", rand.Uint64N(1e9), "seed of the faults and the workload")
	flags.Lookup("seed").DefValue = "random"
	flags.StringVar(&o.faults, "faults", "default", "comma-separated kinds of faults, \"default\", \"partial\" or \"all\"")
	flags.StringVar(&o.logStore, "log-store", "wal", "log store of the lock servers: wal or bolt")
	flags.StringVar(&o.server, "server", "", "a lock_gulmd `binary` to test instead of this source tree's")
	flags.StringVar(&o.layoutName, "layout", defaultLayout, "combined: three machines that are both lock server and node; dedicated: separate machines; witness: two nodes and a witness")
	flags.StringVar(&o.units, "units", "deploy/package/systemd", "`directory` of the systemd units whose restart delays apply")
	flags.BoolVar(&o.keepGoing, "keep-going", false, "continue after a needless fence or a cancelled application, and fail at the end")
	flags.BoolVar(&o.keep, "keep", false, "keep the logs of a run that passes too")
	flags.BoolVar(&o.check, "check", false, "only check the flags, privileges and tools")
	flags.Usage = func() {
		_, _ = fmt.Fprintf(help, "usage: deploy/ci/soak.sh [flags]\n\n%s\nFaults (* is in the default set, + in the partial one):\n%s", flags.FlagUsages(), describeKinds())
	}
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if o.units, err = filepath.Abs(o.units); err != nil {
		return o, err
	}
	var known bool
	switch o.layout, known = layouts[o.layoutName]; {
	case !known:
		return o, fmt.Errorf("--layout %q is not combined, dedicated or witness", o.layoutName)
	case flags.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case o.length <= 0:
		return o, fmt.Errorf("--time %v is not positive", o.length)
	case o.logStore != "wal" && o.logStore != "bolt":
		return o, fmt.Errorf("--log-store %q is neither wal nor bolt", o.logStore)
	case o.server != "":
		if o.server, err = filepath.Abs(o.server); err == nil {
			_, err = exec.LookPath(o.server)
		}
		if err != nil {
			return o, fmt.Errorf("--server: %w", err)
		}
	}
	o.kinds, err = selectKinds(o.faults)
	if err == nil && o.witness {
		o.kinds, err = fitWitness(o.kinds, o.faults)
	}
	return o, err
}

// args returns the flags that repeat the run.
func (o options) args() []string {
	args := []string{"--time", o.length.String(), "--seed", fmt.Sprint(o.seed), "--faults", o.faults, "--log-store", o.logStore}
	if o.server != "" {
		args = append(args, "--server", o.server)
	}
	if o.layoutName != defaultLayout {
		args = append(args, "--layout", o.layoutName)
	}
	if o.keepGoing {
		args = append(args, "--keep-going")
	}
	return args
}

// checkHost returns all that this host lacks for a run.
func checkHost(o options) error {
	var missing []error
	if _, err := os.Stat(o.units); err != nil {
		missing = append(missing, fmt.Errorf("--units: %w", err))
	}
	if _, err := os.Stat(tunDevice); err != nil && slices.ContainsFunc(o.kinds, kind.isPartial) {
		missing = append(missing, fmt.Errorf("it needs a TUN device to delay packets: %w", err))
	}
	if os.Geteuid() != 0 {
		missing = append(missing, errors.New("it needs root, for namespaces and loop devices"))
	}
	for _, need := range [][2]string{
		{"ip", "iproute2"},
		{"ss", "iproute2"},
		{"nft", "nftables"},
		{"unshare", "util-linux"},
		{"nsenter", "util-linux"},
		{"pivot_root", "util-linux"},
		{"mount", "mount"},
		{"losetup", "mount"},
		{"mkfs.ext4", "e2fsprogs"},
		{"strace", "strace"},
	} {
		if _, err := exec.LookPath(need[0]); err != nil {
			missing = append(missing, fmt.Errorf("%s is not in PATH: install the package %s", need[0], need[1]))
		}
	}
	if len(missing) > 0 {
		return errors.Join(missing...)
	}
	probe := "ip link add name one type veth peer name two && nft add table ip probe && losetup --find"
	if err := run("unshare", "--net", "--mount", "sh", "-c", probe); err != nil {
		return fmt.Errorf("it needs namespaces, veth, nftables and loop devices: %w", err)
	}
	return nil
}

// launch runs the test in a sandbox, and keeps its directory if it fails.
func launch(args []string) int {
	o, err := parseOptions(args, os.Stdout)
	if errors.Is(err, pflag.ErrHelp) {
		return 0
	}
	if err == nil {
		err = checkHost(o)
	}
	var dir string
	if err == nil && !o.check {
		dir, err = os.MkdirTemp("", "lock_gulmd-soak-")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "the soak test cannot start:", err)
		return 2
	}
	if o.check {
		return 0
	}

	repeat := "deploy/ci/soak.sh " + strings.Join(o.args(), " ")
	fmt.Println(repeat)
	if err := runSandbox(dir, o); err != nil {
		fmt.Printf("FAILED (%v) with seed %d; logs, history and disks are in %s\nto repeat: %s\n", err, o.seed, dir, repeat)
		return 1
	}
	fmt.Println("PASSED with seed", o.seed)
	if o.keep {
		fmt.Println("the logs are in", dir)
	} else if err := os.RemoveAll(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// runSandbox runs sandboxMain in new namespaces. All its processes, mounts and interfaces end with them.
func runSandbox(dir string, o options) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	link := filepath.Join(dir, asSandbox)
	if err := os.Symlink(self, link); err != nil {
		return err
	}
	cmd := exec.Command("unshare", append([]string{
		"--net", "--cgroup", "--pid", "--mount-proc", "--kill-child",
		"sh", "-c", sandboxScript, "sandbox", dir, link, dir, filepath.Dir(self), "--units", o.units,
	}, o.args()...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	// Ctrl-C reaches the sandbox too, which then ends in order.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	runtime.LockOSThread() // Pdeathsig is sent when the thread that forked exits
	defer runtime.UnlockOSThread()
	return cmd.Run()
}

// sandboxMain runs the test in dir with the binaries in bin.
func sandboxMain(dir, bin string, args []string) error {
	o, err := parseOptions(args, io.Discard)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	s, err := newSoak(dir, bin, o)
	if err != nil {
		return err
	}
	return s.run(ctx)
}

// run runs a short command. The error has its output.
func run(args ...string) error {
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
