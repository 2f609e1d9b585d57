package devcluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/lockserver"
	"lock_gulmd/cmd/internal/noded"
	"lock_gulmd/fence"
	"lock_gulmd/fence/agents"
)

// RunPart runs a process of a local cluster and exits, if this binary was started under the name of one.
func RunPart() {
	fence.Supervise()
	switch args := os.Args[1:]; filepath.Base(os.Args[0]) {
	case localcluster.ServerBinary:
		os.Exit(lockserver.MainSimulated(args, os.Stdout, os.Stderr))
	case localcluster.NodeBinary:
		os.Exit(noded.MainSimulated(args, os.Stdout, os.Stderr))
	case localcluster.AgentBinary:
		os.Exit(agentMain(filepath.Dir(filepath.Dir(os.Args[0])), args))
	case janitorName:
		os.Exit(janitorMain(args))
	}
}

// offFile in a machine's run directory says that the fence agent has switched it off.
const offFile = "off"

// agentMain is fence_process for the cluster in dir, which comes from the agent's own path: fence.ccs is replicated, and would be
// wrong after a move. A machine that has crashed still has power, since the lock servers distrust an outlet that was off already.
func agentMain(dir string, args []string) int {
	input, values := bytes.NewBufferString("pidfile_dir="+filepath.Join(dir, "pid")+"\n"), map[string]string{}
	var err error
	if len(args) == 0 {
		err = agents.ReadInput(io.TeeReader(os.Stdin, input), func(key, value string) error {
			values[key] = value
			return nil
		})
	}
	if err != nil {
		return agentFailed(err)
	}
	if values["pidfile_dir"] != "" { // the demo, whose machines are plain processes
		return agents.Process(input, os.Stdout, os.Stderr, args)
	}
	var output bytes.Buffer
	status := agents.Process(input, &output, os.Stderr, args)
	runDir := filepath.Join(dir, "run", values["nodename"])
	switch action := values["action"]; {
	case status == agents.ExitOff:
		if _, err := os.Stat(filepath.Join(runDir, offFile)); err != nil {
			fmt.Println("Status: ON")
			return agents.ExitOK
		}
	case status == agents.ExitOK && (action == "off" || action == "reboot"):
		// The jobs are not in the process group of the node daemon.
		if err := errors.Join(noded.KillJobs(runDir), os.WriteFile(filepath.Join(runDir, offFile), nil, 0o600)); err != nil {
			return agentFailed(err)
		}
	}
	fmt.Print(output.String())
	return status
}

func agentFailed(err error) int {
	fmt.Fprintln(os.Stderr, "Failed:", err)
	return agents.ExitError
}
