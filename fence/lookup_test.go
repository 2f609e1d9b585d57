package fence

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// installAgents makes a root directory with these executable files. A path that ends in "!" is Pacemaker's script.
func installAgents(t *testing.T, files string) string {
	t.Helper()
	root := t.TempDir()
	err := errors.Join(os.MkdirAll(root+"/usr/sbin", 0o755), os.Symlink("usr/sbin", root+"/link"))
	for file := range strings.FieldsSeq(files) {
		text := "#!/bin/sh\n"
		file, theirs := strings.CutSuffix(root+file, "!")
		if theirs {
			text += "# Copyright 2012-2022 the Pacemaker project contributors\nexit 1\n"
		}
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func TestLookPath_OwnAgents(t *testing.T) {
	const (
		name     = "fence_watchdog"
		ours     = "/libexec/" + name
		sibling  = "/bin/" + name
		system   = "/usr/sbin/" + name
		site     = "/site/" + name
		packaged = ours + " " + system + "!"
	)
	for _, tt := range []struct{ about, files, list, agent, want string }{
		{"beside Pacemaker", packaged, "/site:/usr/sbin", name, ours},
		{"any file of that name in the system's directory", ours + " " + system, "/usr/sbin", name, ours},
		{"system's directory through a link", ours + " " + system, "/link", name, ours},
		{"search list without it", packaged, "/site", name, ours},
		{"old path", packaged, "/site", system, ours},
		{"old path without Pacemaker", ours, "/site", system, ours},
		{"old path through a link", packaged, "/site", "/link/" + name, ours},
		{"old path ignores overrides", packaged + " " + site, "/site", system, ours},
		{"old path of fence_pacemaker", "/libexec/fence_pacemaker", "/site", "/usr/sbin/fence_pacemaker", "/libexec/fence_pacemaker"},
		{"override", packaged + " " + site, "/site:/usr/sbin", name, site},
		{"override after the system's directory", packaged + " " + site, "/usr/sbin:/site", name, ours},
		{"override by path", packaged + " " + site, "/usr/sbin", site, site},
		{"missing override by path", packaged, "/usr/sbin", site, ""},
		{"Pacemaker built from source", ours + " " + site + "!", "/site:/usr/sbin", name, ours},
		{"Pacemaker built from source by path", ours + " " + site + "!", "/usr/sbin", site, ours},
		{"beside the binary", sibling + " " + system + "!", "/usr/sbin", name, sibling},
		{"copied to the system's directory", system, "/usr/sbin", name, system},
		{"copied to the system's directory, search list without it", system, "/site", name, system},
		{"only Pacemaker's", system + "!", "/usr/sbin", name, ""},
		{"only Pacemaker's, by path", system + "!", "/usr/sbin", system, ""},
		{"other agents", "/libexec/fence_apc /usr/sbin/fence_apc", "/usr/sbin", "fence_apc", "/usr/sbin/fence_apc"},
		{"other agents need the search list", "/libexec/fence_apc /usr/sbin/fence_apc", "/site", "fence_apc", ""},
	} {
		t.Run(tt.about, func(t *testing.T) {
			root := installAgents(t, tt.files)
			dirs := agentDirs{own: []string{root + "/libexec", root + "/bin"}, system: []string{root + "/usr/sbin"}}
			agent := tt.agent
			if filepath.IsAbs(agent) {
				agent = root + agent
			}
			got, err := dirs.lookPath(root+strings.ReplaceAll(tt.list, ":", ":"+root), agent)
			if got = strings.TrimPrefix(got, root); got != tt.want || (err == nil) != (tt.want != "") {
				t.Errorf("got %q, %v; want %q", got, err, tt.want)
			}
		})
	}
}

// What is known of an outlet must survive the move of an agent's binary.
func TestLookPath_OutletFollowsTheConfiguration(t *testing.T) {
	const fingerprint = "926f515b5e9a085f"
	s := Step{Device: "cluster", Agent: "/usr/sbin/fence_pacemaker", Params: []Param{{Key: "plug", Value: "n1"}}}
	if got := s.Outlet().Print; got != fingerprint {
		t.Errorf("fingerprint %s, want %s as in the release", got, fingerprint)
	}
}
