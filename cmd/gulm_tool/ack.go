package main

import (
	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/tool"
)

func ackCommand(env *tool.Env) *cobra.Command {
	cmd := env.AckCommand("ack NODE")
	cmd.Example = "  gulm_tool ack fs01"
	cmd.Long += "\nThe binary fence_ack_manual, which is not in the packages, does the same."
	return cmd
}
