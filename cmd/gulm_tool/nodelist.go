package main

import (
	"github.com/spf13/cobra"

	"lock_gulmd/cmd/gulm_tool/internal/config"
	"lock_gulmd/cmd/internal/tool"
)

// nodeCommand adds "node list", which is "nodelist", to the commands that change nodes.
func nodeCommand(env *tool.Env) *cobra.Command {
	cmd, list := config.NodeCommand(env), nodelistCommand(env)
	list.Use, list.Example = "list [HOST]", "  gulm_tool node list"
	cmd.AddCommand(list)
	return cmd
}

func nodelistCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "nodelist [HOST]",
		Example: "  gulm_tool nodelist",
		Short:   "List all nodes and their states",
		Long: `Lists all nodes and their states. If there is no master, shows the view of another lock server and
exits with status 3.

With --json, prints one object with the keys view (the server that responded), quorate and nodes.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := askServers(cmd.Context(), env, args)
			if err != nil {
				return err
			}

			switch {
			case env.JSON:
				err = env.PrintJSON(nodelistJSON{v.Best.GetServer(), v.Serving != nil, wireList(v.Best.GetNodes())})
			case v.Best != nil:
				if v.Serving == nil {
					env.WarnNoMaster(v.Best)
				}
				err = tool.Table(env.Stdout, "", nodeRows(v.Best.GetNodes()), spareNode...)
			}

			if err != nil {
				return err
			}
			return v.problem()
		},
	}
}
