package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"lock_gulmd/cmd/internal/tool"
)

// reported are the commands whose output a report has, as text and as JSON.
var reported = []string{
	"status", "events", "locks", "journals", "lockspaces", "fence list", "config show", "config history", "upgrade status", "timeouts explain", "version",
}

// sealed finds passwords that only the lock servers can read.
var sealed = regexp.MustCompile(`sealed:[A-Za-z0-9_-]+`)

func reportCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "report [FILE]",
		Example: "  gulm_tool report incident-311.tar.gz",
		Short:   "Collect diagnostic data into an archive",
		Long: `Writes an archive with each lock server's view of the cluster, recent events, locks, fences with the
output of the fence agents, and the configuration without passwords. It contains host names,
addresses, user names and lock names. It does not contain logs: collect those from the lock servers
and the affected node, for example with journalctl -u lock_gulmd.

An existing file is not overwritten. With --json, prints one object with the keys file and failed.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			file := "gulm-report-" + time.Now().UTC().Format("20060102-150405") + ".tar.gz"
			if len(args) == 1 {
				file = args[0]
			}
			out, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
			if err != nil {
				return fmt.Errorf("write the report: %w", err)
			}
			failed, err := writeReport(cmd.Context(), env, out)
			if err := errors.Join(err, out.Close()); err != nil {
				return fmt.Errorf("write the report: %w", err)
			}

			if env.JSON {
				return env.PrintJSON(reportJSON{file, failed})
			}
			for _, what := range failed {
				fmt.Fprintf(env.Stderr, "warning: not complete: %s\n", what)
			}
			_, err = fmt.Fprintf(env.Stdout, "%s is written\n", tool.Line(file))
			return err
		},
	}
}

// writeReport writes the archive, and returns which parts are not complete.
func writeReport(ctx context.Context, env *tool.Env, w io.Writer) (failed []string, err error) {
	packed := gzip.NewWriter(w)
	archive := tar.NewWriter(packed)
	now := time.Now()
	add := func(name string, text []byte) {
		text = sealed.ReplaceAll(text, []byte("sealed"))
		header := &tar.Header{Name: "report/" + name, Mode: 0o600, Size: int64(len(text)), ModTime: now}
		if err == nil {
			err = archive.WriteHeader(header)
		}
		if err == nil {
			_, err = archive.Write(text)
		}
	}

	v, unknown := askServers(ctx, env, nil)
	if unknown != nil {
		return nil, unknown
	}
	for i := range v.Answers {
		a := &v.Answers[i]
		if a.Err != nil {
			failed = append(failed, a.Err.Error())
			continue
		}
		add("servers/"+strings.ReplaceAll(tool.Line(a.Name), "/", "_")+".json", []byte(protojson.Format(a.Status)))
	}
	for _, command := range reported {
		for _, form := range []string{"txt", "json"} {
			args := append(commonFlags(env), strings.Fields(command)...)
			if form == "json" {
				args = append(args, "--json")
			}
			var text bytes.Buffer
			if code := Main(args, strings.NewReader(""), &text, &text); text.Len() == 0 {
				failed = append(failed, fmt.Sprintf("gulm_tool %s exited with status %d", command, code))
			}
			add(strings.ReplaceAll(command, " ", "-")+"."+form, text.Bytes())
		}
	}
	return failed, errors.Join(err, archive.Close(), packed.Close())
}

// commonFlags returns the options with which another command asks the same servers.
func commonFlags(env *tool.Env) []string {
	args := []string{"--timeout", env.Timeout.String()}
	for flag, value := range map[string]string{
		"--config": env.Config, "--tls-cert": env.Cert, "--tls-key": env.Key, "--tls-ca": env.CA, "--server": strings.Join(env.Hosts, ","),
	} {
		if value != "" {
			args = append(args, flag, value)
		}
	}
	return args
}
