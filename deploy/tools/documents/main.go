// Command documents writes the documents for users as packages install them:
//
//	go run ./deploy/tools/documents FOLDER
//
// Links and commands name examples where the package gulm-tools has them. Links to sources become text. Run it at the top of the module.
package main

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// installed says where files and folders of the sources are in the folder of documents; see gulm-tools.yaml.
// The first match counts.
var installed = []struct{ source, place string }{
	{"README.md", "README.md"},
	{"CHANGELOG.md", "NEWS.gz"},
	{"deploy/docs/README.md", "index.md"},
	{"deploy/docs/", ""},
	{"deploy/examples/", "examples/"},
	{"deploy/package/monitoring/dashboard.json", "examples/monitoring/dashboard.json"},
	{"deploy/package/monitoring/gulm.rules.yml", "examples/monitoring/gulm.rules.yml"},
	{"deploy/package/cmap/", "examples/cmap/"},
	{"proto/gulm/v1", "proto/gulm/v1"},
	{protocolGuide, protocolGuide},
}

// protocolGuide is for people who write a client, and stays beside the .proto files.
const protocolGuide = "proto/protocol.md"

// link is a link of Markdown, with its text and its target.
var link = regexp.MustCompile(`\[([^\[\]]*)\]\(([^()\s]+)\)`)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: documents FOLDER")
		os.Exit(2)
	}
	if err := write(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "documents:", err)
		os.Exit(1)
	}
}

func write(folder string) error {
	names, err := filepath.Glob("deploy/docs/*")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(folder, path.Dir(protocolGuide)), 0o755); err != nil {
		return err
	}
	for _, name := range append(names, "README.md", protocolGuide) {
		place, ok := placeOf(name)
		if !ok {
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		if strings.HasSuffix(name, ".md") {
			text = []byte(strings.ReplaceAll(relink(path.Dir(name), place, string(text)), "deploy/examples/", "examples/"))
		}
		if err := os.WriteFile(filepath.Join(folder, place), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// relink changes the links of a document that comes from folder and is installed as own.
func relink(folder, own, text string) string {
	top := strings.Repeat("../", strings.Count(own, "/"))
	return link.ReplaceAllStringFunc(text, func(whole string) string {
		m := link.FindStringSubmatch(whole)
		file, anchor, _ := strings.Cut(m[2], "#")
		if file == "" || strings.Contains(file, "://") {
			return whole
		}
		place, ok := placeOf(path.Join(folder, file))
		if !ok {
			return m[1]
		}
		if anchor != "" {
			place += "#" + anchor
		}
		return "[" + m[1] + "](" + top + place + ")"
	})
}

// placeOf returns where a source file is installed, and false if it is not.
func placeOf(source string) (string, bool) {
	for _, x := range installed {
		if below, found := strings.CutPrefix(source, x.source); found {
			return x.place + below, true
		}
	}
	return "", false
}
