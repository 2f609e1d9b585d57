package config

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
)

// stagingDir is where init assembles its files, inside the new directory. The next run publishes one that is left over
// if it is complete, and otherwise removes it.
const stagingDir = ".gulm-init"

// leasesGiveUp is in the help and the output of "init --leases-only".
const leasesGiveUp = `No machine is fenced: others get the locks of a machine that was silent for the lease, and its node
daemon kills its jobs before that. If the machine is paused or that daemon does not run, two jobs can
overlap. Cluster file systems, CTDB and applications that ask for fencing are rejected. Neither this
mode nor the lease can be changed after the bootstrap.`

// initOptions is the command line of "gulm_tool init".
type initOptions struct {
	env      *tool.Env
	machines *machineArgs
	lookup   resolver

	cluster, dir, admin, corosync, dlmMaster string
	servers, serverOnly, settings            []string
	leasesOnly                               bool

	// eviction is the silence after which corosync evicts a node, 0 without a corosync.conf.
	eviction time.Duration
	// unchanged: the directory had the cluster already.
	unchanged bool
}

// InitCommand builds "gulm_tool init".
func InitCommand(env *tool.Env) *cobra.Command {
	o := &initOptions{env: env, machines: &machineArgs{env: env, first: 1, noSecrets: true}, lookup: net.DefaultResolver.LookupNetIP}
	cmd := o.machines.addFlags(&cobra.Command{
		Use:     "init CLUSTER MACHINE...",
		Example: "  gulm_tool init solo --device me agent=fence_manual lk1 192.0.2.1 --fence me",
		Short:   "Create the configuration, CA and bundles of a new cluster",
		Long: `Creates the operator's directory of a new cluster, by default ./CLUSTER: the three .ccs files, the CA,
your admin certificate, and one bundle per machine for "gulm_tool join". It contacts no machine and
overwrites no file. Keep the directory private, and off the lock servers: it has the CA key.

Repeating the command succeeds and changes nothing, even if the cluster has been changed since. With
other arguments, it names the differences and fails.

Each MACHINE is NAME ADDRESS, followed by its fence methods in the order in which they are tried:
--fence DEVICE and this machine's parameters as key=value. Define each DEVICE with --device, followed
by agent=PROGRAM and the parameters that all machines share:

  gulm_tool init farm \
    --device pdu agent=fence_apc ip=192.0.2.9 login=apc passwd=- \
    lk1 192.0.2.1 --fence pdu port=1 \
    lk2 192.0.2.2 --fence pdu port=2 \
    lk3 192.0.2.3 --fence pdu port=3

A machine with two power supplies needs both outlets in one method. Name the second with --and:
lk1 192.0.2.1 --fence pdu port=1 --and pdu2 port=1.

Passwords are rejected on the command line. passwd=- prompts for one, or reads a line of standard
input; passwd_file=FILE copies it from a file. The same goes for other secrets, such as community.

Every machine is a node, except those of --server-only. The lock servers are those and the ones of
--lock-servers; by default, the first machines fill the list up to three. A server-only machine
without a fence method is a witness, and sets fence_servers = "no".

Machines without a fence device can run jobs in a cluster with leases only:

  gulm_tool init farm --leases-only vm1 192.0.2.1 vm2 192.0.2.2 vm3 192.0.2.3

Its lease is 30 s, or that of --set cluster_lease=SECONDS.
` + leasesGiveUp + `

With --corosync, names, addresses and node IDs come from a corosync.conf; host names are resolved.
List its machines with NAME and --fence only; a machine with an ADDRESS may be a further one. The
expiry time is raised until nodes survive a stall of corosync's token plus consensus, and
fence_servers is "no" until you delete it at the cutover; see moving-from-pacemaker.md.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd.Context(), args) },
	})
	flags := cmd.Flags()
	flags.Var(deviceFlag{o.machines}, "device", "define the fence device `DEVICE`, followed by agent=PROGRAM and its parameters as key=value")
	flags.BoolVar(&o.leasesOnly, "leases-only", false, "no fencing: for jobs on machines without a fence device, not for shared storage")
	flags.StringVar(&o.dir, "dir", "", "directory `DIR` to write to (default ./CLUSTER)")
	flags.StringVar(&o.admin, "admin", "admin", "`NAME` in your admin certificate")
	flags.StringVar(&o.corosync, "corosync", "", "take the machines from the corosync.conf `FILE`")
	flags.StringVar(&o.dlmMaster, "dlm-master", "nodes", "`WHERE` the locks of cluster file systems are managed: nodes, or servers for central locks")
	flags.StringSliceVar(&o.servers, "lock-servers", nil, "`NAMES` of the lock servers, separated by commas (default: the first three machines)")
	flags.StringSliceVar(&o.serverOnly, "server-only", nil, "`NAMES` of lock servers that run no node daemon")
	flags.StringArrayVar(&o.settings, "set", nil, "`KEY=VALUE` for the section lock_gulm of cluster.ccs; repeatable")
	_ = cmd.RegisterFlagCompletionFunc("dlm-master", cobra.FixedCompletions([]string{"nodes", "servers"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}

// deviceFlag is --device, whose place among the arguments matters like that of --fence.
type deviceFlag struct{ *machineArgs }

// Set notes a --device.
func (d deviceFlag) Set(name string) error {
	d.fences = append(d.fences, fenceArg{device: name, after: d.flags.NArg(), defines: true})
	return nil
}

func (o *initOptions) warn(format string, args ...any) {
	fmt.Fprintf(o.env.Stderr, "warning: %s\n", tool.Line(fmt.Sprintf(format, args...)))
}

func (o *initOptions) run(ctx context.Context, args []string) error {
	o.cluster = args[0]
	o.dir = cmp.Or(o.dir, o.cluster)
	if !paramKey.MatchString(o.cluster) {
		return tool.Usage(`the first argument must be the name of the cluster: letters, digits, "_", "-" and "."`)
	}
	if len(o.env.Hosts) > 0 {
		return tool.Usage("init contacts no --server: name the lock servers with --lock-servers")
	}
	if o.leasesOnly && len(o.machines.fences) > 0 {
		return tool.Usage("a cluster with --leases-only fences no machine: leave out that option, or --fence and --device")
	}
	// Before any prompt for a password.
	if err := o.mustBeFree(ccs.ClusterFile, ccs.NodesFile, ccs.FenceFile, "ca.key"); err != nil && !o.hasCluster() {
		return err
	}
	nodes, err := o.machines.parse(args)
	if err != nil {
		return err
	}
	if o.corosync != "" {
		ctx, cancel := o.env.Limit(ctx)
		defer cancel()
		if nodes, err = o.fromCorosync(ctx, nodes); err != nil {
			return invalid(err)
		}
	}
	config, machines, err := o.configure(nodes)
	if err == nil {
		err = config.Admit(ctx, nil, nil)
	}
	if err != nil {
		return invalid(err)
	}
	for _, w := range config.Warnings() {
		o.warn("%s", w)
	}
	o.warnOfShorterTolerance(config)
	bundles, err := o.write(config, machines)
	if err != nil {
		return err
	}
	return o.print(config, bundles)
}

// invalid gives an error the exit status of a mistake in the input.
func invalid(err error) error {
	if usage := (*tool.UsageError)(nil); errors.As(err, &usage) {
		return err
	}
	return &tool.Advised{Err: gulmerr.New(gulmerr.ErrInvalid, "%v", err), Advice: "correct that and run the command again; nothing was written"}
}

func (o *initOptions) mustBeFree(names ...string) error {
	for _, name := range names {
		path := filepath.Join(o.dir, name)
		_, err := os.Lstat(path)
		if err == nil {
			return &tool.Advised{Err: gulmerr.New(gulmerr.ErrInvalid, "%s exists, and init overwrites nothing", path), Advice: "name another directory with --dir"}
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return invalid(err)
		}
	}
	return nil
}

// write creates all files, or none. It only compares if the directory has a cluster already.
func (o *initOptions) write(config *ccs.Config, machines []cert.Machine) (bundles cert.Bundles, err error) {
	if _, missing := os.Lstat(o.dir); missing != nil {
		defer func() {
			if err != nil {
				_ = os.Remove(o.dir)
			}
		}()
	}
	if err := os.MkdirAll(o.dir, 0o700); err != nil {
		return nil, err
	}
	unlock, err := cert.LockDirectory(o.dir)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if o.hasCluster() {
		return o.repeat(config, machines)
	}
	staging := filepath.Join(o.dir, stagingDir)
	defer os.RemoveAll(staging)
	if err := errors.Join(os.RemoveAll(staging), os.Mkdir(staging, 0o700)); err != nil {
		return nil, err
	}
	files := filesOf(config.Source())
	for _, file := range configFiles {
		if err := tool.WriteFile(filepath.Join(staging, file.name), []byte(*file.text(files)), tool.SecretMode); err != nil {
			return nil, err
		}
	}
	if bundles, err = cert.Create(staging, o.cluster, o.admin, machines); err != nil {
		return nil, err
	}
	for i := range bundles {
		bundles[i].File = filepath.Join(o.dir, filepath.Base(bundles[i].File))
	}
	record, err := json.MarshalIndent(o.wanted(config, machines), "", "  ")
	if err != nil {
		return nil, err
	}
	if err := tool.WriteFile(filepath.Join(staging, recordFile), append(record, '\n'), tool.SecretMode); err != nil {
		return nil, err
	}
	return bundles, o.publish(staging)
}

// publish moves the files out of the staging directory, if none of their names is taken.
func (o *initOptions) publish(staging string) error {
	entries, err := os.ReadDir(staging)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := o.mustBeFree(e.Name()); err != nil {
			return err
		}
	}
	for i, e := range entries {
		if err := os.Rename(filepath.Join(staging, e.Name()), filepath.Join(o.dir, e.Name())); err != nil {
			for _, moved := range entries[:i] {
				_ = os.Rename(filepath.Join(o.dir, moved.Name()), filepath.Join(staging, moved.Name()))
			}
			return err
		}
	}
	dir, err := os.Open(o.dir)
	if err != nil {
		return err
	}
	_ = dir.Sync() // some network file systems cannot
	return dir.Close()
}

// InitJSON is the object of "gulm_tool init --json".
type InitJSON struct {
	Cluster string       `json:"cluster"`
	Dir     string       `json:"dir"`
	Bundles cert.Bundles `json:"bundles"`
	// Unchanged: the cluster existed, and no file was written.
	Unchanged bool `json:"unchanged,omitempty"`
}

func (o *initOptions) print(config *ccs.Config, bundles cert.Bundles) error {
	if o.env.JSON {
		return o.env.PrintJSON(InitJSON{o.cluster, o.dir, bundles, o.unchanged})
	}
	w := o.env.Stdout
	if o.unchanged {
		_, err := fmt.Fprintf(w, "Cluster %s exists in %s already; nothing was changed.\n", o.cluster, tool.Line(o.dir))
		return err
	}
	fmt.Fprintf(w, "Created cluster %s in %s. Keep that directory private: it has the CA key.\n", o.cluster, tool.Line(o.dir))
	if o.corosync != "" && !config.LeasesOnly() {
		fmt.Fprint(tool.Verbatim(w), migrationAdvice)
	}
	check := "Then check the cluster and its fence devices:\n  cd %s\n  gulm_tool status\n  gulm_tool fence rehearse\n"
	if config.LeasesOnly() {
		check = "Then check the cluster:\n  cd %s\n  gulm_tool status\n"
		fmt.Fprintf(w, "The cluster has leases only, of up to %v. %s\n", config.Lock.ClusterLease, strings.ReplaceAll(leasesGiveUp, "\n", " "))
	}
	if err := bundles.Print(w); err != nil {
		return err
	}
	_, err := fmt.Fprintf(tool.Verbatim(w), check, text.Operands(o.dir))
	return err
}
