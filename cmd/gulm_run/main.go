// Command gulm_run is "gulm_tool run" as a small program, for containers and frequent jobs.
package main

import (
	"os"

	"lock_gulmd/cmd/internal/runcmd"
)

func main() { os.Exit(runcmd.Main(os.Args[1:], os.Stdout, os.Stderr)) }
