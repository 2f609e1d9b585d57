package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/go-zookeeper/zk"

	"lock_gulmd/cmd/internal/dev/bench"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/tool"
)

const (
	// zooKeeperJar is Debian's. Its manifest names the libraries that it needs, except a logger.
	zooKeeperJar = "/usr/share/java/zookeeper.jar"
	loggerJar    = "/usr/share/java/slf4j-simple.jar"
	// zooKeeperSession is the longest session timeout that the default tick allows.
	zooKeeperSession = 40 * time.Second
)

// zooKeeper is an ensemble of three servers, used through the lock recipe: an ephemeral sequential node for each
// caller, which watches its predecessor.
type zooKeeper struct{ *servers }

func startZooKeeper(ctx context.Context, dir string) (bench.Rival, error) {
	_, err := exec.LookPath("java")
	if err == nil {
		_, err = os.Stat(zooKeeperJar)
	}
	if err != nil {
		return nil, &tool.Advised{Err: err, Advice: "install Debian's package zookeeper"}
	}
	s, err := startServers(ctx, dir, program{name: "ZooKeeper", command: zooKeeperCommand, probe: probeZooKeeper})
	if err != nil {
		return nil, err
	}
	return zooKeeper{s}, nil
}

// zooKeeperCommand uses the timers of ZooKeeper's sample configuration. forceSync is the default.
func zooKeeperCommand(m *localcluster.Machine, all []*localcluster.Machine) (*exec.Cmd, error) {
	port := func(address string) string {
		_, port, _ := net.SplitHostPort(address) // localcluster has joined them
		return port
	}
	// dataDir is relative, since the full path might need escapes. ZooKeeper crashes on ".".
	config := fmt.Sprintf("tickTime=2000\ninitLimit=10\nsyncLimit=5\nforceSync=yes\nadmin.enableServer=false\n"+
		"dataDir=../%s\nclientPortAddress=%s\nclientPort=%s\n", filepath.Base(m.DataDir), m.IP, port(m.Core))
	for i, other := range all {
		config += fmt.Sprintf("server.%d=%s:%s\n", i+1, other.Raft, port(other.HTTP))
	}
	configFile := filepath.Join(m.DataDir, "zoo.cfg")
	cmd := exec.Command("java", "-cp", zooKeeperJar+":"+loggerJar, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-Djdk.net.hosts.file=/etc/hosts", // or it would ask DNS for the names of loopback addresses
		"-XX:-UsePerfData",                // or a killed server would leave a file in /tmp
		"org.apache.zookeeper.server.quorum.QuorumPeerMain", configFile)
	cmd.Dir = m.DataDir
	return cmd, errors.Join(os.WriteFile(configFile, []byte(config), 0o600),
		os.WriteFile(filepath.Join(m.DataDir, "myid"), []byte(strconv.Itoa(slices.Index(all, m)+1)), 0o600))
}

// probeZooKeeper sends "srvr", the one administrative command that is allowed by default.
func probeZooKeeper(ctx context.Context, address string) (leads bool, err error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := io.WriteString(conn, "srvr"); err != nil {
		return false, err
	}
	reply, err := io.ReadAll(conn)
	if err == nil && !bytes.Contains(reply, []byte("Mode: ")) {
		err = fmt.Errorf("not serving: %q", reply)
	}
	return !bytes.Contains(reply, []byte("Mode: follower")), err
}

// Queues implements bench.Rival.
func (z zooKeeper) Queues() bool { return true }

// Open implements bench.Service.
func (z zooKeeper) Open(ctx context.Context, _ int) (bench.Session, error) {
	master, err := z.masterAddress(ctx)
	if err != nil {
		return nil, err
	}
	conn, _, err := zk.Connect([]string{master}, zooKeeperSession, zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		return nil, err
	}
	if _, _, err := conn.Exists("/"); err != nil { // waits for the session
		conn.Close()
		return nil, err
	}
	keep := context.AfterFunc(ctx, conn.Close) // the library's calls take no context
	return &session{
		lock: func(_ context.Context, name string) (func() error, error) {
			l := zk.NewLock(conn, "/gulm_bench/"+name, zk.WorldACL(zk.PermAll))
			return l.Unlock, l.Lock()
		},
		close: func() error {
			keep()
			conn.Close()
			return nil
		},
	}, nil
}
