package main

import (
	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/tool"
)

// serverListJSON is the object of "gulm_tool server list --json". Its keys are those of the status.
type serverListJSON struct {
	Master  string       `json:"master"`
	Quorate bool         `json:"quorate"`
	Servers []serverJSON `json:"servers"`
}

func serverListCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "list [HOST]",
		Example: "  gulm_tool server list",
		Short:   "List the lock servers and their roles",
		Long: `Lists the lock servers in rank order, including unreachable ones. Exits with status 3 if there is no
master; use "gulm_tool status" as a health check.

With --json, prints one object with the keys master, quorate and servers.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := askServers(cmd.Context(), env, args)
			if err != nil {
				return err
			}
			if env.JSON {
				status := v.json()
				err = env.PrintJSON(serverListJSON{status.Master, status.Quorate, status.Servers})
			} else {
				err = tool.Table(env.Stdout, "", v.serverRows(), v.spareServerColumns()...)
			}
			if err != nil {
				return err
			}
			return v.problem()
		},
	}
}
