// Command package makes Debian and RPM packages from their descriptions:
//
//	package FOLDER FILE.yaml ...
//
// It writes them to FOLDER and prints their names. All files in them have the time SOURCE_DATE_EPOCH, in
// seconds since 1970. build.sh calls it with the files that they need.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: package FOLDER FILE.yaml ...")
		os.Exit(2)
	}
	for _, description := range os.Args[2:] {
		for _, format := range []string{"deb", "rpm"} {
			if err := write(os.Args[1], description, format); err != nil {
				fmt.Fprintf(os.Stderr, "package: %s: %v\n", description, err)
				os.Exit(1)
			}
		}
	}
}

// write makes one package.
func write(folder, description, format string) error {
	config, err := nfpm.ParseFile(description)
	if err != nil {
		return err
	}
	info, err := config.Get(format)
	if err != nil {
		return err
	}
	for _, file := range info.Contents {
		if format == "rpm" && strings.HasPrefix(file.Destination, "/lib/") { // Debian 12 still wants /lib
			file.Destination = "/usr" + file.Destination
		}
	}
	seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)
	if err != nil {
		return fmt.Errorf("SOURCE_DATE_EPOCH: %w", err)
	}
	info.MTime = time.Unix(seconds, 0).UTC()
	info = nfpm.WithDefaults(info)
	if format == "rpm" {
		if err := markDocuments(info); err != nil {
			return err
		}
	}
	packager, err := nfpm.Get(format)
	if err != nil {
		return err
	}

	name := filepath.Join(folder, packager.ConventionalFileName(info))
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	info.Target = name
	if err := packager.Package(info, file); err != nil {
		_ = file.Close()
		return err
	}
	if err := file.Close(); err != nil {
		return err
	}
	fmt.Println(name)
	return nil
}

// markDocuments marks what rpmbuild would. The descriptions cannot, because that type has no globs and Debian packages omit it.
func markDocuments(info *nfpm.Info) error {
	if err := nfpm.PrepareForPackager(info, "rpm"); err != nil {
		return err
	}
	for _, file := range info.Contents {
		if file.Type == files.TypeFile && strings.HasPrefix(file.Destination, "/usr/share/doc/") {
			file.Type = files.TypeRPMDoc
		}
	}
	return nil
}
