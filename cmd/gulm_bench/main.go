// Command gulm_bench measures lock servers under load. "gulm_bench --help" lists its subcommands.
package main

import (
	"os"

	"lock_gulmd/cmd/internal/dev/bench"
	"lock_gulmd/fence"
)

func main() {
	fence.Supervise() // as a lock server of a local cluster
	os.Exit(bench.Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr, bench.Extras{}))
}
