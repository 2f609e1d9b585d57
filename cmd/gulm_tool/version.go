package main

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/cmd/internal/version"
)

func versionCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Example: "  gulm_tool version",
		Short:   "Show the version of gulm_tool",
		Long:    `Shows the version of gulm_tool. "gulm_tool status" shows the versions of the lock servers.`,
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if env.JSON {
				return env.PrintJSON(programVersionJSON{version.String(), runtime.Version()})
			}
			_, err := fmt.Fprintf(env.Stdout, "gulm_tool %s\n", version.String())
			return err
		},
	}
}
