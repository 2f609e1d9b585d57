// Package join implements "gulm_tool join", which installs a bundle on its machine.
package join

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/internal/serverconf"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

// options is the command line.
type options struct {
	name, root           string
	noServices, keepData bool
}

// Command builds "gulm_tool join".
func Command(env *tool.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:     "join BUNDLE",
		Example: "  gulm_tool join lk1.bundle",
		Short:   "Install this machine's bundle, or update its files",
		Long: `Installs the bundle that "gulm_tool init", "node add", "server add" or "cert renew" wrote for this
machine. Run it as root, after installing the packages. With - it reads standard input:

  ssh root@lk1 gulm_tool join - <lk1.bundle

It writes the files to /etc/gulm, checks them with the daemons' --check, and enables and starts the
services without waiting for other machines. Settings in an existing gulm_noded.toml are kept.

On a machine that has already joined, it updates the credentials and the configuration that it wrote,
never to older ones. Local edits are kept and reported. It restarts nothing, but says if you have to.
If the bundle has a further role, it installs and starts that one.
It also restricts existing passwords and keys to root and the lock server's user.

The bundle must be for this machine's host name or one of its addresses; otherwise confirm its name
with --name. After an error nothing has changed. After an interruption, run the command again.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if env.Config != "" && o.root == "" {
				return tool.Usage("join installs to /etc/gulm, where the services look; --root DIR names another root directory")
			}
			b, err := read(env.Stdin, args[0])
			if err != nil {
				return err
			}
			h, err := findHost(o, env.Stderr)
			if err != nil {
				return err
			}
			result, err := h.join(b)
			if err != nil {
				return err
			}
			h.warnOfBundle(args[0])
			return result.print(env)
		},
	}
	cmd.Flags().StringVar(&o.name, "name", "", "this machine's `NAME` in the cluster, if neither its host name nor its address shows it")
	cmd.Flags().StringVar(&o.root, "root", "", "install into the system image at `DIR`, and enable its services without starting them")
	cmd.Flags().BoolVar(&o.noServices, "no-services", false, "neither enable nor start services, as on a machine without systemd")
	cmd.Flags().BoolVar(&o.keepData, "keep-data", false, "install a lock server although its data directory is not empty, as after the loss of /etc/gulm")
	_ = cmd.MarkFlagDirname("root")
	return cmd
}

// read reads a bundle from a file, or from standard input for "-".
func read(stdin io.Reader, path string) (*bundle.Bundle, error) {
	var data []byte
	var err error
	if path == "-" {
		path = "standard input"
		data, err = io.ReadAll(io.LimitReader(stdin, bundle.MaxSize+1))
	} else {
		data, err = host.ReadFile(path, bundle.MaxSize)
	}
	if err != nil {
		return nil, reject("name the file NAME.bundle from the operator's directory", "%v", err)
	}
	b, err := bundle.Decode(data)
	if err != nil {
		return nil, reject("copy NAME.bundle from the operator's directory again, and use ssh without -t", "cannot use %s: %v", path, err)
	}
	return b, nil
}

// reject returns the error for a bundle that must not be installed.
func reject(advice, format string, args ...any) error {
	return &tool.Advised{Err: gulmerr.New(gulmerr.ErrInvalid, format, args...), Advice: advice + "; nothing was changed"}
}

// JSON is the object of "gulm_tool join --json".
type JSON struct {
	Cluster string `json:"cluster"`
	Machine string `json:"machine"`
	// Installed are the roles that are new on this machine: server, node.
	Installed []string `json:"installed"`
	// Files were written, or had their permissions corrected.
	Files []string `json:"files"`
	// Enabled and Started are systemd units.
	Enabled []string `json:"enabled"`
	Started []string `json:"started"`
	// Kept are files with local edits that differ from the bundle.
	Kept []string `json:"kept"`
	// Restart are the units that must be restarted, if they run, for the new files to take effect.
	Restart []string `json:"restart"`

	// Files is the union of written and restricted.
	written, restricted []string
	// updated: the configuration of a joined role has changed. renewed: certificates have.
	updated, renewed bool
}

func (r *JSON) print(env *tool.Env) error {
	if env.JSON {
		return env.PrintJSON(r)
	}
	var text string
	switch {
	case len(r.Started) > 0:
		text = fmt.Sprintf("joined cluster %s; started %s", r.Cluster, strings.Join(r.Started, " and "))
	case len(r.Enabled) > 0:
		text = fmt.Sprintf("joined cluster %s; enabled %s", r.Cluster, strings.Join(r.Enabled, " and "))
	case len(r.Installed) > 0:
		text = fmt.Sprintf("has the files of a %s of cluster %s; no service was started", strings.Join(r.Installed, " and "), r.Cluster)
	case len(r.written) > 0:
		text = r.describeUpdate()
	case len(r.Kept) > 0:
		text = "already has the credentials of this bundle, and keeps its local edits"
	default:
		text = "already has the credentials of this bundle"
	}
	_, err := fmt.Fprintln(env.Stdout, tool.Line(r.Machine+" "+text))
	if err == nil && len(r.Restart) > 0 { // the units are ready only when the other machines are
		_, err = fmt.Fprintf(tool.Verbatim(env.Stdout), "Running daemons need a restart. On %s:\n  systemctl restart --no-block %s\n", tool.Line(r.Machine), strings.Join(r.Restart, " "))
	}
	if err == nil && len(r.restricted) > 0 {
		_, err = fmt.Fprintf(env.Stdout, "corrected the permissions of %s\n%s\n", tool.Line(strings.Join(r.restricted, ", ")), serverconf.AdviceReplace)
	}
	return err
}

func (r *JSON) describeUpdate() string {
	text := "has updated "
	switch {
	case r.renewed && r.updated:
		text = "has new credentials and configuration in "
	case r.renewed:
		text = "has new credentials in "
	}
	if text += strings.Join(r.written, ", "); len(r.Restart) == 0 {
		text += "; no restart is needed"
	}
	return text
}
