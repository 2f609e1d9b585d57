package config

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// configSubcommands has a builder for each command below "config".
var configSubcommands = []func(*tool.Env) *cobra.Command{
	configShowCommand, configHistoryCommand, configDiffCommand, configApplyCommand, configRollbackCommand, configPullCommand,
}

// Command builds "gulm_tool config".
func Command(env *tool.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "config",
		Example: "  gulm_tool config history",
		Short:   "Show or change the configuration of the running cluster",
		Long: `The lock servers replicate the configuration (cluster.ccs, nodes.ccs and fence.ccs) and keep its
last 20 versions. A server's local files define it only at the first start. To change it, run
"config pull DIR", edit the files, and run "config apply DIR". To add a node or a lock server, use
"gulm_tool node" or "gulm_tool server".

A change made in the directory of the cluster's CA, or with --config naming it, also updates the
files and bundles there. Files with edits that were not applied are kept as FILE.before-VERSION.

Passwords are encrypted and appear as "sealed:...". Such a value can be applied again, but not read.`,
	}
	return tool.Group(cmd, env, configSubcommands)
}

func configShowCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "show [VERSION]",
		Example: "  gulm_tool config show 7",
		Short:   "Print the current configuration or a previous version",
		Long:    `Prints the three files of the current configuration, or of VERSION.`,
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c := configurer{env: env}
			version := uint64(0)
			if len(args) == 1 {
				var err error
				if version, err = parseVersion(args[0]); err != nil {
					return err
				}
			}
			reply, err := c.fetchOne(cmd.Context(), version)
			if err != nil {
				return err
			}
			return printConfiguration(env, reply)
		},
	}
}

func configHistoryCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "history",
		Example: "  gulm_tool config history",
		Short:   "List the versions of the configuration",
		Long:    `Lists the stored versions of the configuration, who applied each one, and when.`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c := configurer{env: env}
			reply, err := c.fetchOne(cmd.Context(), 0)
			if err != nil {
				return err
			}
			return printHistory(env, reply.GetHistory())
		},
	}
}

func configDiffCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "diff DIR",
		Example: "  gulm_tool config diff ./",
		Short:   "Compare a directory with the current configuration",
		Long: `Shows how the files in DIR differ from the current configuration, and when each change would take
effect. Nothing is applied.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := readFolder(args[0])
			if err != nil {
				return err
			}
			c := configurer{env: env}
			now, err := c.fetchOne(cmd.Context(), 0)
			if err != nil {
				return err
			}
			present := now.GetVersion().GetVersion()
			plan, err := c.ask(cmd.Context(), &gulmv1.ConfigureRequest{Base: present, Files: f.files, DryRun: true})
			if err != nil {
				return err
			}
			if f.version != 0 && f.version != present {
				fmt.Fprintf(env.Stderr, "warning: the files were made from version %d, the cluster has version %d: later changes appear as reverted\n", f.version, present)
			}
			c.warnIfStale(cmd.Context(), f, now)
			return c.report(plan)
		},
	}
}

func configApplyCommand(env *tool.Env) *cobra.Command {
	c := &configurer{env: env}
	return c.addFlags(&cobra.Command{
		Use:     "apply DIR",
		Example: "  gulm_tool config apply ./ -m \"new password of rackpdu\"",
		Short:   "Apply the configuration files in a directory",
		Long: `Shows each change and its effect, then applies the files in DIR to all lock servers. Either all
changes are applied or none. Passwords may be encrypted or in plain text.

Files written by "gulm_tool config pull" record their version, and are rejected if the cluster has a
newer one.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.applyFolder(cmd.Context(), args[0]) },
	})
}

// applyFolder applies the files of a folder. Pulled ones name the new version afterwards, and have its encrypted passwords.
func (c *configurer) applyFolder(ctx context.Context, dir string) error {
	f, err := readFolder(dir)
	if err != nil {
		return err
	}
	now, err := c.fetchOne(ctx, 0)
	if err != nil {
		return err
	}
	present := now.GetVersion().GetVersion()
	if f.version != 0 && f.version != present {
		return f.outdated(present)
	}
	c.warnIfStale(ctx, f, now)
	version, err := c.apply(ctx, &gulmv1.ConfigureRequest{Base: present, Files: f.files})
	own, _ := c.isOperators(dir)
	switch {
	case err != nil, f.version == 0 && !own:
		return err
	case version == present && (own || proto.Equal(f.files, now.GetFiles())):
		return nil
	case own: // it has the key, so encryption would hide nothing there
		err = f.write(version)
	default:
		err = c.refreshPulled(ctx, f, version)
	}
	if err != nil {
		c.warnNotUpdated(dir, err, `"gulm_tool config pull ./"`)
	}
	return nil
}

// refreshPulled replaces the files that were applied with the cluster's text of them.
func (c *configurer) refreshPulled(ctx context.Context, applied *configFolder, version uint64) error {
	now, err := c.fetch(ctx, version)
	if err != nil {
		return err
	}
	// They may have been edited again while the confirmation was awaited.
	if f, err := readFolder(applied.dir); err != nil || !proto.Equal(f.files, applied.files) {
		if err := c.keepEdits(applied.dir, fmt.Sprintf(".before-%d", version)); err != nil {
			return err
		}
	}
	return (&configFolder{dir: applied.dir, files: now.GetFiles()}).write(version)
}

func configRollbackCommand(env *tool.Env) *cobra.Command {
	c := &configurer{env: env}
	return c.addFlags(&cobra.Command{
		Use:     "rollback VERSION",
		Example: "  gulm_tool config rollback 7",
		Short:   "Restore a previous version of the configuration",
		Long:    `Applies the files and passwords of VERSION as a new version. Like apply, it shows each change first.`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			version, err := parseVersion(args[0])
			if err != nil {
				return err
			}
			old, err := c.fetchOne(cmd.Context(), version)
			if err != nil {
				return err
			}
			return c.edit(cmd.Context(), fmt.Sprintf("rollback to version %d", version), func(ccs.Source) (ccs.Source, error) {
				return sourceOf(old.GetFiles()), nil
			})
		},
	})
}

func configPullCommand(env *tool.Env) *cobra.Command {
	yes := false
	cmd := &cobra.Command{
		Use:     "pull DIR",
		Example: "  gulm_tool config pull ./",
		Short:   "Write the current configuration to a directory",
		Long: `Writes the three configuration files to DIR. The last line of each records the version. New files
get mode 0600; existing files keep their owner and group. You are asked for confirmation before
files with different settings are overwritten.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c := configurer{env: env, yes: yes}
			return c.pull(cmd.Context(), args[0])
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// fetchOne connects, and returns a version of the configuration.
func (c *configurer) fetchOne(ctx context.Context, version uint64) (*gulmv1.ConfigurationReply, error) {
	if err := c.connect(); err != nil {
		return nil, err
	}
	return c.fetch(ctx, version)
}

func parseVersion(text string) (uint64, error) {
	version, err := strconv.ParseUint(text, 10, 64)
	if err != nil || version == 0 {
		return 0, tool.Usage("%q is not a version: want a number from gulm_tool config history", text)
	}
	return version, nil
}

// versionJSON describes one version of the configuration.
type versionJSON struct {
	Version uint64 `json:"version"`
	AtMs    int64  `json:"at_ms"`
	// Operator is empty if the servers took the version from their files.
	Operator string `json:"operator"`
	Comment  string `json:"comment"`
}

func versionToJSON(v *gulmv1.ConfigurationVersion) versionJSON {
	return versionJSON{v.GetVersion(), v.GetAtMs(), v.GetOperator(), v.GetComment()}
}

func printConfiguration(env *tool.Env, reply *gulmv1.ConfigurationReply) error {
	files := reply.GetFiles()
	if env.JSON {
		return env.PrintJSON(JSON{versionToJSON(reply.GetVersion()), map[string]string{
			ccs.ClusterFile: files.GetCluster(), ccs.NodesFile: files.GetNodes(), ccs.FenceFile: files.GetFence(),
		}})
	}
	v := reply.GetVersion()
	_, err := fmt.Fprintf(tool.Verbatim(env.Stdout), "# version %d, applied at %s by %s: %s\n\n# %s\n%s\n# %s\n%s\n# %s\n%s",
		v.GetVersion(), tool.Stamp(v.GetAtMs()), orText(v.GetOperator(), "the servers"), orText(v.GetComment(), "no comment"),
		ccs.ClusterFile, tool.Clean(files.GetCluster()), ccs.NodesFile, tool.Clean(files.GetNodes()), ccs.FenceFile, tool.Clean(files.GetFence()))
	return err
}

func printHistory(env *tool.Env, history []*gulmv1.ConfigurationVersion) error {
	if env.JSON {
		var list []versionJSON
		for _, v := range history {
			list = append(list, versionToJSON(v))
		}
		return env.PrintJSON(HistoryJSON{list})
	}
	rows := [][]string{{"VERSION", "APPLIED", "BY", "COMMENT"}}
	for _, v := range history {
		rows = append(rows, []string{
			strconv.FormatUint(v.GetVersion(), 10), tool.Stamp(v.GetAtMs()), orText(v.GetOperator(), "the servers"), tool.Line(v.GetComment()),
		})
	}
	return tool.Table(env.Stdout, "", rows)
}

// JSON is the object of "gulm_tool config show --json".
type JSON struct {
	versionJSON
	Files map[string]string `json:"files"`
}

// HistoryJSON is the object of "gulm_tool config history --json".
type HistoryJSON struct {
	Versions []versionJSON `json:"versions"`
}
