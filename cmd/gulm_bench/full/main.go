// Command gulm_bench, as built here, has all its subcommands: those that measure etcd, ZooKeeper and Redlock beside the
// lock servers, and porcupine, which judges recorded histories. It is a module of its own, so that the lock servers do
// not depend on the code of any of them.
package main

import (
	"os"

	"lock_gulmd/cmd/internal/dev/bench"
	"lock_gulmd/fence"
)

var extras = bench.Extras{
	Rivals: map[string]bench.StartRival{"etcd": startEtcd, "zookeeper": startZooKeeper, "redlock": startRedlock},
	Judge:  judge,
}

func main() {
	fence.Supervise() // as a lock server of a local cluster
	os.Exit(bench.Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr, extras))
}
