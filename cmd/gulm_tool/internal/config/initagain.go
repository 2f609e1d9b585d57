package config

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

// recordFile has the settings that init created, with hashes for the secrets. The .ccs files cannot show whether a command is
// the same, since later changes rewrite them. It is the last file that is staged.
const recordFile = "init.json"

func (o *initOptions) has(name ...string) bool {
	_, err := os.Lstat(filepath.Join(o.dir, filepath.Join(name...)))
	return err == nil
}

// isRecorded reports whether an earlier run has created all its files, although some may still be staged.
func (o *initOptions) isRecorded() bool { return o.has(recordFile) || o.has(stagingDir, recordFile) }

// hasCluster reports whether the directory is an operator's directory already.
func (o *initOptions) hasCluster() bool {
	return o.isRecorded() || o.has(ccs.ClusterFile) && o.has("ca.key")
}

// withCertificates returns the settings of a configuration, and one for each certificate.
func withCertificates(config *ccs.Config, names []string) []ccs.Setting {
	all := config.Settings()
	for _, name := range names {
		all = append(all, ccs.Setting{Key: "certificate " + name, Value: "issued"})
	}
	return all
}

// wanted returns what the command line asks for.
func (o *initOptions) wanted(config *ccs.Config, machines []cert.Machine) []ccs.Setting {
	names := []string{"admin/" + o.admin}
	for _, m := range machines {
		names = append(names, m.Certificates()...)
	}
	return withCertificates(config, names)
}

// present returns what the directory has now.
func (o *initOptions) present() ([]ccs.Setting, error) {
	names, err := cert.Issued(o.dir)
	if err != nil {
		return nil, err
	}
	keys, err := ccs.ReadKeys(o.dir)
	if err != nil {
		return nil, err
	}
	config, err := ccs.LoadWithoutSecrets(o.dir)
	if err != nil {
		return nil, err
	}
	src := config.Source().Unseal(keys)
	src.Closed = true
	if config, err = ccs.Parse(src); err != nil {
		return nil, err
	}
	return withCertificates(config, names), nil
}

// mustMatch fails unless each wanted setting is the one that init created, or the one that the directory has now.
func (o *initOptions) mustMatch(wanted []ccs.Setting) error {
	present, err := o.present()
	if err != nil {
		return &tool.Advised{
			Err:    gulmerr.New(gulmerr.ErrInvalid, "%s has a cluster already, but its files cannot be used: %v", o.dir, err),
			Advice: "correct or restore them, or name another directory with --dir",
		}
	}
	var created []ccs.Setting
	data, _ := host.ReadText(filepath.Join(o.dir, recordFile), host.MaxText)
	_ = json.Unmarshal(data, &created) // without a record, only the present settings count
	isNew := map[string]bool{}
	for _, d := range ccs.Diff(created, wanted) {
		isNew[d.Key] = true
	}

	var lines []string
	for _, d := range ccs.Diff(present, wanted) {
		switch {
		case !isNew[d.Key]:
		case ccs.Setting{Value: d.A}.IsSecret(), ccs.Setting{Value: d.B}.IsSecret():
			lines = append(lines, d.Key+": the secret differs")
		default:
			lines = append(lines, fmt.Sprintf("%s: %s in the directory, %s in the command", d.Key, d.A, d.B))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return differs(o.dir+" has a cluster with other settings, and init overwrites nothing", lines,
		"to change that cluster, edit its files and run gulm_tool config apply DIR; for a new one, name another directory with --dir")
}

// differs returns the error of a command that is repeated with other arguments. Each line names a difference.
func differs(what string, lines []string, advice string) error {
	if more := len(lines) - maxShown; more > 0 {
		lines = append(lines[:maxShown], "and "+tool.Count(uint64(more), "more difference"))
	}
	return &tool.Advised{Err: gulmerr.New(gulmerr.ErrInvalid, "%s:\n  %s", what, strings.Join(lines, "\n  ")), Advice: advice}
}

// repeat publishes what an interrupted run has staged, checks that the directory has the wanted cluster, and returns the
// machines' bundles that are still there.
func (o *initOptions) repeat(config *ccs.Config, machines []cert.Machine) (cert.Bundles, error) {
	o.unchanged = !o.isRecorded() || !o.has(stagingDir)
	if !o.unchanged {
		staging := filepath.Join(o.dir, stagingDir)
		if err := o.publish(staging); err != nil {
			return nil, err
		}
		if err := os.Remove(staging); err != nil {
			return nil, err
		}
	}
	bundles := cert.Bundles{}
	for _, m := range slices.SortedFunc(slices.Values(machines), func(a, b cert.Machine) int { return strings.Compare(a.Name, b.Name) }) {
		if file := m.Name + bundle.Suffix; o.has(file) {
			bundles = append(bundles, cert.Bundles{{Machine: m.Name, File: filepath.Join(o.dir, file)}}...)
		}
	}
	return bundles, o.mustMatch(o.wanted(config, machines))
}
