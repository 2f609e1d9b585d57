package main

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/tools/go/packages"
)

// buildEnv builds as deploy/package/build.sh does, so that both share the build cache.
func buildEnv() []string {
	return append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-trimpath -buildvcs=false", "GOWORK=off")
}

// load returns the packages of the module in dir, with their syntax and types: all, or only those with the given paths.
func load(dir string, only ...string) ([]*packages.Package, error) {
	if len(only) == 0 {
		only = []string{"..."}
	}
	var patterns []string
	for _, path := range only {
		patterns = append(patterns, "./"+path)
	}
	pkgs, err := packages.Load(&packages.Config{
		Mode: packages.LoadSyntax | packages.NeedModule,
		Dir:  dir,
		Env:  buildEnv(),
	}, patterns...)
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, p := range pkgs {
		for _, e := range p.Errors {
			errs = append(errs, e)
		}
	}
	if len(pkgs) == 0 {
		errs = append(errs, fmt.Errorf("no Go packages in %s", dir))
	}
	return pkgs, errors.Join(errs...)
}
