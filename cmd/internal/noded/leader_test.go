//go:build e2e

package noded

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/proto/gulmerr"
)

func TestLeader_IsConfinedToTheLockspaceOfItsSocket(t *testing.T) {
	f := newConfinedFarm(t)
	f.run("n1", "echo leads; read line", "--announce", "own").reads(t, "leads")
	f.run("n1", "echo leads; read line", "--announce", "hidden", "--lockspace", "other", "--lock", "db").reads(t, "leads")
	const confined = "lockspace-jobs.sock"
	for _, test := range []struct {
		socket, lockspace, name, want string
		err                           error
	}{
		{confined, "jobs", "job", "own", nil},
		{confined, "", "db", "", gulmerr.ErrPermission},
		{confined, "other", "db", "", gulmerr.ErrPermission},
		{nodeSocket, "other", "db", "hidden", nil},
		{nodeSocket, "jobs", "db", "", nil},
		{nodeSocket, "", "db", "", gulmerr.ErrInvalid},
	} {
		cfg := client.WithConfig(client.Config{Socket: filepath.Join(f.runDir("n1"), test.socket)})
		for l, err := range client.WatchLeader(t.Context(), test.name, cfg, client.WithLockspace(test.lockspace, client.JoinOptions{})) {
			if l.Value != test.want || !errors.Is(err, test.err) {
				t.Errorf("%+v: %+v, %v", test, l, err)
			}
			if !l.Unsure {
				break
			}
		}
	}
}

func TestLeader_NamesNoLockspaceThatItsSocketHides(t *testing.T) {
	f := newConfinedFarm(t)
	f.run("n1", "echo leads; read line", "--announce", "hidden", "--lockspace", "other").reads(t, "leads")
	for socket, want := range map[string]string{nodeSocket: "4 1", "lockspace-jobs.sock": "4 0"} {
		env := []string{"GULM_SOCKET=" + filepath.Join(f.runDir("n1"), socket)}
		f.start(socket, env, "sh", "-c", `out=$(gulm_tool leader job 2>&1); echo $? $(echo $out | grep -c 'lockspace other')`).reads(t, want)
	}
}

func TestLeader_FollowerKeepsNoDaemonFromStopping(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 600")
	f.run("n1", "echo leads; read line", "--announce", "one").reads(t, "leads")
	follower := f.start("follower", []string{f.socket("n2")}, "gulm_tool", "leader", "--watch", "job")
	follower.reads(t, "leader 1 n1 one")
	f.procs["n2"].End(syscall.SIGTERM)
	follower.reads(t, "unsure")
	f.startNode("n2")
	follower.reads(t, "leader 1 n1 one")
}
