package bench

import (
	"context"
	"os/exec"
	"slices"
	"strings"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/tool"
)

// The programs that rows need, besides the servers and node daemons.
const (
	toolBinary, runBinary = "gulm_tool", "gulm_run"
	etcdctl, python       = "etcdctl", "python3"
)

// duelRival is the one of rivalNames that is a JobRival.
const duelRival = "etcd"

// comparison is a value of --only.
type comparison struct {
	name string
	run  func(*duels, context.Context) error
	// needs has programs, and duelRival if no other service will do.
	needs []string
}

// comparisons are in the order of the table. Idle servers come first, before they have anything to clean up.
var comparisons = []comparison{
	{"idle", (*duels).runIdle, nil},
	{"job/run", starts("3 x", runBinary), []string{duelRival, etcdctl, runBinary}},
	{"job/tool", starts("1.5 x", toolBinary, "run"), []string{duelRival, etcdctl, toolBinary}},
	{"job/lease", starts("2 x", runBinary, "--lockspace", "leased", "--lease", "1m"), []string{duelRival, etcdctl, runBinary}},
	{"handoff", (*duels).handOffs, []string{duelRival, etcdctl, runBinary}},
	{"python/pause", pythonLocks("1.5 x", pausedPairs, pythonPause), []string{duelRival, python, toolBinary}},
	{"python/loop", pythonLocks("1.2 x", loopedPairs, 0), []string{duelRival, python, toolBinary}},
	{"leader/vacancy", (*duels).vacancy, []string{duelRival}},
	{"leader/change", (*duels).change, []string{duelRival}},
	{"pairs", (*duels).pairs, nil},
}

func (c comparison) isNamed(name string) bool {
	return strings.HasPrefix(c.name+"/", name+"/")
}

// choose returns the comparisons and services for the value of --only, nil without that flag, and the arguments.
func choose(only, named []string) (chosen []comparison, services []string, err error) {
	for _, name := range only {
		if !slices.ContainsFunc(comparisons, func(c comparison) bool { return c.isNamed(name) }) {
			return nil, nil, tool.Usage("--only: there is no row %q", name)
		}
	}
	services = []string{duelRival}
	for _, c := range comparisons {
		lacksRival := len(named) > 0 && !slices.Contains(named, duelRival) && slices.Contains(c.needs, duelRival)
		isWanted := slices.ContainsFunc(only, c.isNamed)
		if isWanted && lacksRival {
			return nil, nil, tool.Usage("the row %s is compared with %s alone", c.name, duelRival)
		}
		if isWanted || (only == nil && !lacksRival) {
			chosen = append(chosen, c)
		}
	}
	switch {
	case len(chosen) == 0:
		return nil, nil, tool.Usage("--only names no row")
	case len(named) > 0:
		services = named
	case only == nil || slices.Contains(only, "pairs"):
		services = rivalNames
	}
	return chosen, services, nil
}

// findPrograms returns the paths of all that the comparisons need, so that a long run does not fail near its end. The node daemon in
// this binary will not do: it is that of a development cluster, which would also run a job that gets no cgroup.
func findPrograms(ctx context.Context, chosen []comparison) (map[string]string, error) {
	programs := []string{localcluster.ServerBinary, localcluster.NodeBinary}
	for _, c := range chosen {
		programs = append(programs, c.needs...)
	}
	paths := map[string]string{}
	for _, program := range programs {
		var err error
		if paths[program], err = exec.LookPath(program); err != nil {
			return nil, &tool.Advised{Err: err, Advice: "build or install it as performance.md says, and add its directory to $PATH"}
		}
	}
	if slices.Contains(programs, python) {
		if _, err := output(exec.CommandContext(ctx, python, "-B", "-c", "import gulm_lock")); err != nil {
			return nil, &tool.Advised{Err: err, Advice: "add the directory deploy/examples to $PYTHONPATH"}
		}
	}
	return paths, nil
}
