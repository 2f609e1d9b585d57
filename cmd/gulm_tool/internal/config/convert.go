package config

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/serverconf"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/text"
)

// ConvertCommand builds "gulm_tool convert".
func ConvertCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "convert FILE DIR",
		Example: "  gulm_tool convert /etc/cluster/cluster.conf /etc/gulm",
		Short:   "Convert a RHEL 4 cluster.conf",
		Long: `Converts the cluster.conf FILE to cluster.ccs, nodes.ccs and fence.ccs in DIR, and lists the
remaining manual steps. It resolves the nodes' host names. It neither overwrites a file nor contacts
a lock server.`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return convert(cmd.Context(), env, net.DefaultResolver.LookupNetIP, args[0], args[1])
		},
	}
}

func convert(ctx context.Context, env *tool.Env, lookup resolver, file, dir string) error {
	data, err := host.ReadFile(file, host.MaxText)
	if err != nil {
		return gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	files, notes, err := ccs.Convert(data, func(host string) (string, error) {
		addr, err := lookup.resolve(ctx, host, "ipv4-6")
		return addr.String(), err
	})
	if err != nil {
		return gulmerr.New(gulmerr.ErrInvalid, "%s: %v", file, err)
	}

	if err := writeConfig(dir, files); err != nil {
		return err
	}
	config, incomplete := ccs.Load(dir)
	if incomplete == nil {
		incomplete = config.Admit(ctx, nil, nil)
	}
	if err := printConverted(env, file, dir, notes, incomplete == nil); err != nil {
		return err
	}
	if incomplete != nil {
		return &tool.Advised{Err: fmt.Errorf("%s is converted, but not complete: %w", file, incomplete), Advice: "correct the files, then run lock_gulmd --check"}
	}
	return nil
}

func printConverted(env *tool.Env, file, dir string, notes []string, complete bool) error {
	if env.JSON {
		return env.PrintJSON(ConvertedJSON{dir, notes})
	}
	for _, note := range notes {
		if _, err := fmt.Fprintf(env.Stdout, "%s\n", tool.Line(note)); err != nil {
			return err
		}
	}
	if !complete {
		return nil
	}
	_, err := fmt.Fprintf(env.Stdout, "%s is converted to %s: see it with lock_gulmd --config %s --check\n", file, dir, text.ShellWord(dir))
	return err
}

// writeConfig writes files into a folder unless one of them exists. fence.ccs and nodes.ccs can have
// passwords, so other users may not read them.
func writeConfig(dir string, files map[string][]byte) error {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if _, err := os.Lstat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return gulmerr.New(gulmerr.ErrInvalid, "%s exists: name another directory", filepath.Join(dir, name))
		}
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, text := range files {
		mode := tool.SecretMode
		if name == ccs.ClusterFile {
			mode = tool.PublicMode
		}
		if err := os.WriteFile(filepath.Join(dir, name), text, mode); err != nil {
			return err
		}
	}
	return serverconf.Locate("/", dir).Adopt()
}

// ConvertedJSON is the object of "gulm_tool convert --json". Notes say what is left to do.
type ConvertedJSON struct {
	Dir   string   `json:"dir"`
	Notes []string `json:"notes"`
}
