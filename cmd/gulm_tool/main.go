// Command gulm_tool queries and controls the lock servers: it shows servers, locks,
// waiting requests and pending fences, expires a node, acknowledges a fence, and shuts a
// server down. "gulm_tool --help" lists its subcommands. The larger families of
// commands are packages below internal.
package main

import (
	"io"
	"os"
	"runtime/debug"
	"sync"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/gulm_tool/internal/config"
	"lock_gulmd/cmd/gulm_tool/internal/dev"
	"lock_gulmd/cmd/gulm_tool/internal/join"
	"lock_gulmd/cmd/gulm_tool/internal/locks"
	"lock_gulmd/cmd/gulm_tool/internal/timeouts"
	"lock_gulmd/cmd/internal/dev/devcluster"
	"lock_gulmd/cmd/internal/jobcmd"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/server"
)

func main() {
	devcluster.RunPart() // the demo's lock servers and fence agent too
	dev.RunGuard()
	runAsDemoNode()
	if isRun(os.Args[1:]) {
		debug.SetGCPercent(runGCPercent)
	}
	os.Exit(Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// runGCPercent lets "run" reach its exec before the first garbage collection.
const runGCPercent = 200

// isRun reports whether a command line starts a job. That happens far more often than all else, and needs no other command.
func isRun(args []string) bool { return len(args) > 0 && args[0] == "run" }

// Main runs one command line and returns the exit code.
func Main(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	ignoreCase()
	if isRun(args) {
		return tool.Main(args, stdin, stdout, stderr, func(env *tool.Env) *cobra.Command {
			return rootWith(env, []section{{"Other", builders{jobcmd.RunCommand}}})
		})
	}
	return tool.Main(args, stdin, stdout, stderr, rootCommand)
}

// builders make commands.
type builders = []func(*tool.Env) *cobra.Command

// section is a group of commands in the help.
type section struct {
	title    string
	commands builders
}

// sections lists every command. It is no variable because "report" runs other commands, which would be an
// initialization cycle.
func sections() []section {
	return []section{
		{"Setup", builders{config.InitCommand, join.Command}},
		{"Monitoring", builders{
			statusCommand, topCommand, eventsCommand, nodelistCommand, nodeinfoCommand, jobsCommand, locks.Command, lockspacesCommand,
			journalsCommand, timeouts.Command, reportCommand,
		}},
		{"Fencing", builders{fenceCommand, expireCommand, ackCommand}},
		{"Configuration", builders{config.Command, nodeCommand, cert.Command, config.ConvertCommand}},
		{"Lock Server", builders{serverCommand, shutdownCommand, upgradeCommand, foundCommand, stateCommand, recoverCommand}},
		{"Locking", builders{jobcmd.RunCommand, jobcmd.LeaderCommand, locks.EndJobCommand, locks.EndHoldCommand, locks.DropValuesCommand, jobcmd.CTDBCommand}},
		{"Other", builders{dev.Command, demoCommand, getstatsCommand, versionCommand}},
	}
}

func rootCommand(env *tool.Env) *cobra.Command { return rootWith(env, sections()) }

func rootWith(env *tool.Env, sections []section) *cobra.Command {
	cert.MarkOnContact(env)
	env.Discover, env.Accepted = true, server.ReadAccepted
	root := &cobra.Command{
		Use:   "gulm_tool",
		Short: "Query and control the lock servers",
		Long: `gulm_tool queries and controls the lock servers. It finds the master automatically.

Connections use mutual TLS. Without --tls-cert or $GULM_TLS_CERT, the first of these is used:
  1. admin-NAME.pem or observer-NAME.pem in the current directory, if no other user can write there
  2. the certificate of the lock server or the node in /etc/gulm (queries only)
  3. the socket of the node daemon, for members of the group gulm (queries only)
--config or $GULM_CONFIG replaces both directories. $GULM_SOCKET alone selects that socket.

The list of lock servers comes from the same place, or from --server. HOST is the name or address
of a server, optionally followed by :PORT. Servers in development mode need no certificate.

Scripts should use --json and the exit status: JSON keys are stable, table layouts are not. Integers
above 2^53 are printed as strings. The packages install a JSON schema for each command in
/usr/share/doc/gulm-tools/schemas.

Exit status:
  0  success
  1  the operation failed or was not confirmed
  2  usage or configuration error; no lock server was contacted
  3  no master, no quorum, or timeout
  4  no such node or lockspace, or no pending fence
  5  rejected by the lock servers
  6  status only: a lock server is missing or disagrees with the others

The help of status, run, leader and dev describes their own exit statuses.`,
		Example: "  gulm_tool status",
	}
	addReplaced(root)
	tool.Group(root, env, nil)
	for _, s := range sections {
		root.AddGroup(&cobra.Group{ID: s.title, Title: s.title + " Commands:"})
		for _, build := range s.commands {
			cmd := build(env)
			cmd.GroupID = s.title
			root.AddCommand(cmd)
		}
	}
	root.SetHelpCommandGroupID("Other")
	completeNames(root, env)
	return root
}

// ignoreCase accepts commands in any case, as GFS 6.0 does. The setting is global, and Main may run concurrently.
var ignoreCase = sync.OnceFunc(func() { cobra.EnableCaseInsensitive = true })
