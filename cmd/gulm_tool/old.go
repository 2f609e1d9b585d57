package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// replacedCommands has what to use instead of the commands of GFS 6.0 that are gone, by their names
// in lower case.
var replacedCommands = map[string]string{
	"servicelist":   "gulm_tool nodeinfo NODE lists the processes of a node",
	"switchpending": "the lock servers elect their master themselves; gulm_tool shutdown HOST hands it over",
	"rawstats":      "gulm_tool status --json",
	"xmlstats":      "gulm_tool status --json",
	"setverb":       "set log_level in lock_gulmd.toml, and restart the server",
	"slavelist":     "gulm_tool status lists all lock servers", // GULM's word
	"rerunqueues":   "nothing: requests are granted automatically; gulm_tool locks --blocked shows what they wait for",
}

// addReplaced adds the commands that are gone, which fail and say what to use instead.
func addReplaced(root *cobra.Command) {
	for name, cure := range replacedCommands {
		root.AddCommand(&cobra.Command{
			Use: name, Hidden: true, DisableFlagParsing: true,
			RunE: func(*cobra.Command, []string) error {
				return &tool.Advised{Err: gulmerr.New(gulmerr.ErrInvalid, "%s is a command of GFS 6.0", name), Advice: cure}
			},
		})
	}
}

// cutHost splits the arguments HOST NODE of GFS 6.0 into both. NODE alone has no host.
func cutHost(env *tool.Env, args []string) (host, node []string, err error) {
	if len(args) < 2 {
		return nil, args, nil
	}
	if !env.IsServer(args[0]) {
		return nil, nil, tool.Usage("%q is not a lock server: name one node", args[0])
	}
	return args[:1], args[1:], nil
}

// oldRoles are GULM's words for the roles of a server.
var oldRoles = map[gulmv1.ServerRole]string{
	gulmv1.ServerRole_SERVER_ROLE_MASTER:      "Master",
	gulmv1.ServerRole_SERVER_ROLE_STANDBY:     "Slave", // GULM's word
	gulmv1.ServerRole_SERVER_ROLE_ARBITRATING: "Arbitrating",
	gulmv1.ServerRole_SERVER_ROLE_PENDING:     "Pending",
}

func getstatsCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "getstats HOST",
		Example: "  gulm_tool getstats localhost",
		Short:   "Show one lock server in the format of GFS 6.0",
		Long: `Prints the state of the lock server HOST as "key = value" lines, for scripts written for GFS 6.0:
I_am, Master, rank, quorate, run time and others. New scripts should use "gulm_tool status --json".`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := env.Cluster(args[0])
			if err != nil {
				return err
			}
			ctx, cancel := env.Limit(cmd.Context())
			defer cancel()
			a := askServer(ctx, c, c.Servers[0])
			if a.Err != nil {
				return a.Err
			}

			s := a.Status
			rank := slices.IndexFunc(s.GetServers(), func(x *gulmv1.ServerStatus) bool { return x.GetName() == s.GetServer() })
			rows := [][2]any{
				{"I_am", oldRoles[s.GetRole()]},
				{"Master", s.GetMaster()},
				{"quorum_needs", s.GetQuorum()},
				{"rank", rank},
				{"quorate", s.GetQuorate()},
				{"run time", s.GetUptimeMs() / 1000},
				{"used_locks", s.GetLocks()},
				{"incomming_queue", s.GetWaiters()}, // GULM's spelling
			}
			for _, row := range rows {
				if row[1] == "" {
					continue // no master is known
				}
				if _, err := fmt.Fprintf(tool.Verbatim(env.Stdout), "%s = %v\n", row[0], row[1]); err != nil {
					return err
				}
			}
			return nil
		},
	}
}
