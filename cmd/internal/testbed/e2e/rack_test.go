//go:build e2e

package e2e

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
)

// rack is a local cluster whose machines really reboot, and whose packets can be dropped. It has a network namespace of its
// own. Each boot has its own processes, mounts and boot ID. The processes of a machine have its own group ID, by which nftables and
// the fence agent tell it from the others. The methods are for one goroutine, which must call operatePDU often.
type rack struct {
	*testbed.Cluster
	network *localcluster.Process
	// boots has the machines that are up.
	boots map[string]*localcluster.Process
	// due says when a machine that is down boots. One that is missing here stays down.
	due map[string]time.Time
	// dead machines do not boot when their outlet is switched on.
	dead map[string]bool
	// filters are the nftables matches of the packets that are dropped, besides those to machines that are down.
	filters []string
	// fenced are the machines that the PDU has switched off.
	fenced []string
	// onBoot starts the applications of a machine.
	onBoot func(name string)
}

// rackAgent leaves its commands to operatePDU. If the file no-route exists and is empty, the next lock server to call loses its route.
const rackAgent = `#!/bin/sh
cd "${0%/*}/../pdu" || exit 1
while IFS== read -r key value; do
	case $key in action) action=$value ;; port) port=$value ;; esac
done
[ "$action" != metadata ] || exec echo '<resource-agent name="fence_rack"><parameters><parameter name="port"/></parameters>
<actions><action name="on"/><action name="off"/><action name="status"/></actions></resource-agent>'
if [ -e ../no-route ]; then
	[ -s ../no-route ] || id -g >>../no-route
	[ "$(head -n 1 ../no-route)" != "$(id -g)" ] || { echo "no route to host"; exit 1; }
fi
case $action in
status) [ ! -e "$port.is-off" ] || exit 2 ;;
on | off) : >"$port.$action"; while [ -e "$port.$action" ]; do sleep 0.1; done ;;
esac
`

// rackBoot is the first process of a machine. Its root directory lacks the host's signs of a container, in which a new boot ID
// would prove nothing. The arguments are an empty directory, the machine's UUID, and paths that it needs.
const rackBoot = `set -eu
root=$1 uuid=$2
shift 2
mount -t tmpfs root "$root"
for path in /bin /sbin /lib /lib64 /usr /etc /dev /proc "$@"; do
	[ ! -d "$path" ] || { mkdir -p "$root$path" && mount --rbind "$path" "$root$path"; }
done
cd "$root"
mkdir -p old run tmp sys/class/dmi/id
echo "$uuid" >sys/class/dmi/id/product_uuid
cat /proc/sys/kernel/random/uuid >run/boot_id
mount --bind run/boot_id proc/sys/kernel/random/boot_id
pivot_root . old
umount -l /old
echo ready
sleep infinity & wait`

// rackBootTime is how long a machine takes from power-on to the start of its daemons.
const rackBootTime = 3 * time.Second

// newRack configures lock servers that are also nodes, and further nodes. All machines are down.
func newRack(t *testing.T, servers, nodes []string, settings string) *rack {
	t.Helper()
	const filter = `ip link set lo up && nft 'add table ip rack; add chain ip rack out { type filter hook output priority 0; }'`
	if out, err := exec.Command("unshare", "--net", "--mount", "--pid", "--fork", "sh", "-c", filter).CombinedOutput(); err != nil {
		proctest.Missing(t, "root, namespaces and nftables: %v: %s", err, out)
	}
	r := &rack{boots: map[string]*localcluster.Process{}, due: map[string]time.Time{}, dead: map[string]bool{}, onBoot: func(string) {}}
	r.Cluster = newCluster(t, localcluster.Config{
		Servers: servers, Nodes: nodes, TLS: true, Settings: settings, Env: []string{"container="},
		Devices: `pdu { agent = "fence_rack" proves = "power" }`, Scripts: map[string]string{"fence_rack": rackAgent},
		Methods: func(machine string) string { return fmt.Sprintf("power { pdu { port = %q } }", machine) },
	})
	for _, dir := range []string{"pdu", "root"} {
		r.Must(os.Mkdir(r.Path(dir), 0o700))
	}
	r.network = r.startReady(r.Start, "network", exec.Command("unshare", "--net", "sh", "-c", filter+" && echo ready && exec sleep infinity"))
	t.Cleanup(r.showLogs)
	return r
}

func (r *rack) showLogs() {
	if !r.T.Failed() {
		return
	}
	for _, name := range r.machines() {
		for _, process := range []string{name, name + "-noded"} {
			if p := r.Process(process); p != nil {
				r.T.Logf("%s:\n%s", process, p.Log())
			}
		}
	}
}

func (r *rack) machines() []string { return slices.Concat(r.Servers, r.Nodes) }

// group returns the group ID of a machine's processes.
func (r *rack) group(name string) int { return 60000 + slices.Index(r.machines(), name) }

func (r *rack) raftPort() string {
	_, port, err := net.SplitHostPort(r.Machine(r.Servers[0]).Raft)
	r.Must(err)
	return port
}

// startReady starts a command, and waits until it prints "ready".
func (r *rack) startReady(start func(string, *exec.Cmd) (*localcluster.Process, error), name string, cmd *exec.Cmd) *localcluster.Process {
	out, err := cmd.StdoutPipe()
	r.Must(err)
	p, err := start(name, cmd)
	r.Must(err)
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		r.T.Fatalf("%s: %s", name, p.Log())
	}
	return p
}

// inNetwork returns a command that runs in the rack's network. args may begin with further options of nsenter.
func (r *rack) inNetwork(args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{fmt.Sprintf("--net=/proc/%d/ns/net", r.network.Pid())}, args...)...)
}

// run starts a command on a machine that is up.
func (r *rack) run(machine, process string, template *exec.Cmd) {
	ns := fmt.Sprintf("/proc/%d/ns/", r.boots[machine].Pid())
	enter := []string{"--mount=" + ns + "mnt", "--pid=" + ns + "pid_for_children", fmt.Sprint("--setgid=", r.group(machine)), "--"}
	cmd := r.inNetwork(append(enter, template.Args...)...)
	cmd.Env = template.Env
	_, err := r.Machine(machine).Start(process, cmd)
	r.Must(err)
}

// tool runs gulm_tool as the operator, whose packets are dropped only if their destination is.
func (r *rack) tool(args ...string) (output string, ok bool) {
	cmd := r.inNetwork(slices.Concat([]string{r.Binary("gulm_tool")}, r.ToolArgs(), args)...)
	cmd.Env = append(os.Environ(), "COLUMNS=100000")
	out, err := cmd.CombinedOutput()
	return string(out), err == nil
}

// drop replaces the filters.
func (r *rack) drop(filters ...string) {
	r.filters = filters
	rules := "flush chain ip rack out\n"
	for _, match := range filters {
		rules += "add rule ip rack out " + match + " drop\n"
	}
	for _, name := range r.machines() {
		if r.boots[name] == nil { // no reset answers for it
			rules += fmt.Sprintf("add rule ip rack out ip daddr %s drop\nadd rule ip rack out ip saddr %[1]s drop\n", r.Machine(name).IP)
			rules += fmt.Sprintf("add rule ip rack out meta skgid %d drop\n", r.group(name))
		}
	}
	cmd := r.inNetwork("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(rules)
	if out, err := cmd.CombinedOutput(); err != nil {
		r.T.Fatalf("nft: %v: %s", err, out)
	}
}

func (r *rack) boot(name string) {
	m := r.Machine(name)
	uuid := fmt.Sprintf("4c4c4544-0042-3510-8052-b4c04f3%05d", r.group(name))
	r.boots[name] = r.startReady(m.Start, name+"-boot", exec.Command("unshare", "--mount-proc", "--pid", "--fork", "--kill-child",
		"sh", "-c", rackBoot, "boot", r.Path("root"), uuid, r.Dir, binDir))
	r.drop(r.filters...)
	if slices.Contains(r.Servers, name) {
		r.run(name, name, m.ServerCommand())
	}
	r.run(name, name+"-noded", m.NodeCommand())
	r.onBoot(name)
}

// cutPower stops machines at one moment. They stay down.
func (r *rack) cutPower(names ...string) {
	for _, name := range names {
		delete(r.boots, name)
		delete(r.due, name)
	}
	r.drop(r.filters...)
	for _, name := range names {
		r.Must(r.Machine(name).PowerCut())
	}
}

// operatePDU carries out the commands of the fence agents, and boots the machines that are due.
func (r *rack) operatePDU() {
	for _, name := range r.machines() {
		outlet := filepath.Join(r.Path("pdu"), name)
		if _, err := os.Stat(outlet + ".off"); err == nil {
			r.cutPower(name)
			r.fenced = append(r.fenced, name)
			r.Must(os.Rename(outlet+".off", outlet+".is-off"))
		}
		if _, err := os.Stat(outlet + ".on"); err == nil {
			if os.Remove(outlet+".is-off") == nil && !r.dead[name] {
				r.due[name] = time.Now().Add(rackBootTime)
			}
			r.Must(os.Remove(outlet + ".on"))
		}
		if at, isDue := r.due[name]; isDue && !time.Now().Before(at) {
			delete(r.due, name)
			r.boot(name)
		}
	}
}

// await operates the PDU until ok holds.
func (r *rack) await(limit time.Duration, what string, ok func() bool) {
	r.T.Helper()
	for began := time.Now(); !ok(); time.Sleep(100 * time.Millisecond) {
		r.operatePDU()
		if time.Since(began) > limit {
			status, _ := r.tool("status")
			r.T.Fatalf("waited %v in vain for %s:\n%s", limit, what, status)
		}
	}
}
