// Command fence_ack_manual acknowledges the fence of a node by hand: the operator
// confirms that the node can no longer write, where no fence agent could prove it:
//
//	fence_ack_manual [-h] [-V] [--yes] [--config DIR] NODE
//
// As in GFS 6.0, the node may also be given by -n NODE or by its address, -s ADDRESS, and -O is
// --yes.
//
// It shows what is pending for the node, asks the operator to type the node's
// name, and acknowledges the fence on the master, which records it in its audit log.
//
// Exit status: 0 acknowledged, 1 not confirmed or failed, 2 wrong usage or
// configuration, 3 no master answers, 4 no such node or nothing pending, 5 refused.
package main

import (
	"io"
	"os"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/tool"
)

func main() {
	os.Exit(Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// Main runs one command line and returns the exit code.
func Main(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return tool.Main(args, stdin, stdout, stderr, command)
}

func command(env *tool.Env) *cobra.Command {
	env.Discover = true
	cmd := env.AckCommand("fence_ack_manual [--yes] [--config DIR] NODE")
	cmd.Long += `

Exit status:
  0  the fence was acknowledged
  1  the operation failed or was not confirmed
  2  usage or configuration error; no lock server was contacted
  3  no master, no quorum, or timeout
  4  no such node, or it has no pending fence
  5  rejected by the lock servers`

	// The flags of GFS 6.0.
	node := cmd.Flags().StringP("node", "n", "", "the same as NODE")
	address := cmd.Flags().StringP("address", "s", "", "the node with the address `IP`")
	override := cmd.Flags().BoolP("override", "O", false, "the same as --yes")
	acknowledge := cmd.RunE
	cmd.Args = cobra.MaximumNArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, given := range []string{*node, *address} {
			if given != "" {
				args = append(args, given)
			}
		}
		if len(args) != 1 {
			return tool.Usage("name one node, not %d", len(args))
		}
		if *override {
			if err := cmd.Flags().Set("yes", "true"); err != nil {
				return err
			}
		}
		return acknowledge(cmd, args)
	}
	return cmd
}
