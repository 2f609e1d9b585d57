//go:build e2e

package e2e

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/identity"
)

// newCluster configures a cluster of the binaries that TestMain has built.
func newCluster(t testing.TB, cfg localcluster.Config) *testbed.Cluster {
	t.Helper()
	cfg.Binaries = map[string]string{}
	for _, name := range []string{"lock_gulmd", "gulm_noded", "gulm_tool", "fence_process"} {
		cfg.Binaries[name] = binary(t, name)
	}
	for name := range applications {
		cfg.Self = append(cfg.Self, name)
	}
	return testbed.NewAsShipped(t, cfg)
}

// nextServer returns the lock_gulmd of the next level, which has one command, one field and one setting more.
func nextServer(t testing.TB) string {
	t.Helper()
	if err := buildNext(); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(binDir, "next", "lock_gulmd")
}

var buildNext = sync.OnceValue(func() error {
	return goBuild(root, filepath.Join(binDir, "next"), "-tags", "nextlevel", "./cmd/lock_gulmd")
})

// applications are what the test binary does when it is started under one of these names, after it has logged in.
var applications = map[string]func(ctx context.Context, node *client.Node, locks []string) error{
	"lock_holder":  holdLocks,
	"mounted_node": workMounted,
}

// startApplication starts one of applications, which logs in as a machine without a node daemon.
func startApplication(c *testbed.Cluster, application, machine string, locks ...string) *proctest.Command {
	c.T.Helper()
	var cert identity.Files
	if c.TLS {
		cert = c.Cert(identity.Node, machine)
	}
	args := []string{c.Name, machine, strings.Join(c.Addresses(), ","), cert.Cert, cert.Key, cert.CA}
	cmd := c.Machine(machine).Command(application, append(args, locks...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // for fence_process
	return proctest.Start(c.T, cmd)
}

// runApplication is the process of startApplication. A machine keeps its boot ID.
func runApplication(application string, args []string) (err error) {
	cfg := client.Config{
		Cluster: args[0], Node: args[1], Servers: strings.Split(args[2], ","), BootID: "boot of " + args[1], Machine: args[1], Container: new(bool),
	}
	if args[3] != "" {
		if cfg.TLS, err = client.TLSFiles(args[3], args[4], args[5]); err != nil {
			return err
		}
	}
	node, err := client.Dial(context.Background(), cfg)
	if err != nil {
		return err
	}
	return applications[application](context.Background(), node, args[6:])
}

// withPDU gives each machine an outlet of its own name on the device "pdu". Its agent appends each call to the file
// calls of the cluster's directory, and fails for outlets that have a file broken.NAME there.
func withPDU(cfg localcluster.Config) localcluster.Config {
	cfg.Devices = `pdu { agent = "fence_pdu" proves = "power" passwd = "monday" }`
	cfg.Methods = func(machine string) string { return fmt.Sprintf("power { pdu { port = %q } }", machine) }
	cfg.Scripts = map[string]string{"fence_pdu": pduAgent}
	return cfg
}

//go:embed testdata/fence_pdu
var pduAgent string

// runTool runs gulm_tool as the cluster's operator. Its lines are not folded, so that phrases can be found.
func runTool(c *testbed.Cluster, args ...string) tooltest.Result {
	c.T.Helper()
	if args[0] == "cert" {
		args = append([]string{"cert", "--dir", c.Path("cert")}, args[1:]...)
	} else {
		args = append(c.ToolArgs(), args...)
	}
	var stdout, stderr strings.Builder
	cmd := exec.Command(c.Binary("gulm_tool"), args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "COLUMNS=100000"), &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		c.T.Fatal(err)
	}
	return tooltest.Result{Args: args, Code: cmd.ProcessState.ExitCode(), Stdout: stdout.String(), Stderr: stderr.String()}
}

// waitTool runs gulm_tool until it succeeds with an output that satisfies ok, or with any if ok is nil.
func waitTool(c *testbed.Cluster, ok func(stdout string) bool, args ...string) (stdout string) {
	c.T.Helper()
	proctest.Eventually(c.T, func() string {
		r := runTool(c, args...)
		if stdout = r.Stdout; r.Code == 0 && (ok == nil || ok(stdout)) {
			return ""
		}
		return fmt.Sprintf("gulm_tool %q: exit status %d\n%s%s", args, r.Code, r.Stdout, r.Stderr)
	})
	return stdout
}
