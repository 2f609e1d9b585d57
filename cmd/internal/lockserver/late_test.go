//go:build e2e

package lockserver

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
)

// alone makes a farm of one server.
func alone(t *testing.T) *farm {
	t.Helper()
	return newFarm(t, localcluster.Config{Servers: []string{"lk1"}})
}

// TestLate_Address: the address of the server comes when it runs already, as with DHCP or a slow
// switch. It says what it waits for, and takes part as soon as the address is there. In a new
// network namespace the loopback addresses come late, too.
func TestLate_Address(t *testing.T) {
	needNamespaces(t, "ip link set lo up")
	f := alone(t)

	// Without any address the kernel would let a program bind to all of them.
	f.comesLate(`ip addr add 192.0.2.1/32 dev lo`, "cannot assign requested address: this machine does not have the address yet", `ip link set lo up`)
}

// TestLate_Disk: the disk of the data folder can be read only, or is full, while the machine boots.
func TestLate_Disk(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ begin, said, end string }{
		// With a source, mount does not repeat the old options, whose uid is not valid in the namespace of an ordinary user.
		"read-only": {`mount -t tmpfs -o ro none "$DIR"`, "read-only file system", `mount -o remount,rw none "$DIR"`},
		"full":      {`mount -t tmpfs -o size=1m none "$DIR"`, "no space left on device", `mount -o remount,size=1g none "$DIR"`},
	} {
		t.Run(name, func(t *testing.T) {
			needNamespaces(t, "ip link set lo up && mount -t tmpfs none "+t.TempDir())
			f := alone(t)
			disk := f.Path("disk")
			if err := os.Mkdir(disk, 0o700); err != nil {
				t.Fatal(err)
			}
			begin := fmt.Sprintf("ip link set lo up; DIR=%q; %s", disk, c.begin)
			f.comesLate(begin, c.said, c.end, "--data-dir", filepath.Join(disk, "data"))
		})
	}
}

// isolated returns a command that runs with a network and mounts of its own.
func isolated(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	return cmd
}

// needNamespaces ends the test unless a script succeeds in new namespaces.
func needNamespaces(t *testing.T, script string) {
	t.Helper()
	if out, err := isolated("sh", "-c", script).CombinedOutput(); err != nil {
		proctest.Missing(t, "user namespaces in which %q succeeds: %v: %s", script, err, out)
	}
}

// comesLate starts a server after the command begin. It must say what it waits for, and serve after the
// command end.
func (f *farm) comesLate(begin, said, end string, args ...string) {
	f.T.Helper()
	script := begin + `; "$@" & read line && ` + end + `; wait`
	cmd := isolated("sh", append([]string{"-c", script, "sh"}, f.Machine("lk1").ServerCommand(args...).Args...)...)
	input, err := cmd.StdinPipe()
	if err != nil {
		f.T.Fatal(err)
	}
	p := proctest.Start(f.T, cmd)
	f.WaitLog(p, said)
	fmt.Fprintln(input, "now")
	f.WaitLog(p, "role=master")
}

// TestLate_Interface: an address may name its interface, which comes late.
func TestLate_Interface(t *testing.T) {
	_, err := net.Listen("tcp", "[fe80::1%gulm9]:0")
	if errors.Is(err, syscall.EAFNOSUPPORT) {
		proctest.Missing(t, "IPv6: %v", err)
	}
	err = explainListen("core_listen", err)
	if !waitsAfter(err, time.Hour) || !strings.Contains(err.Error(), "does not have the address yet") {
		t.Errorf("the server ends with %v", err)
	}
}

// Edited files alone do not move a server of a running cluster, even one with an empty data directory.
func TestLate_AdviceForAnotherAddress(t *testing.T) {
	said := explainListen("core_listen", syscall.EADDRNOTAVAIL).Error()
	for _, want := range []string{"gulm_tool server move", "before the bootstrap, correct nodes.ccs"} {
		if !strings.Contains(said, want) {
			t.Errorf("the advice lacks %q: %s", want, said)
		}
	}
}

// TestLate_PortInUse: the port of the server is in use for a moment, by an earlier process that
// still stops, or by a connection to elsewhere.
func TestLate_PortInUse(t *testing.T) {
	f := alone(t)
	earlier, err := net.Listen("tcp", f.Machine("lk1").Core)
	if err != nil {
		t.Fatal(err)
	}
	p := f.StartServer("lk1")
	f.WaitLog(p, "is lock_gulmd running already?")
	_ = earlier.Close()
	f.WaitLog(p, "role=master")
}

// TestLate_Clock: a machine without a battery starts in the past, until it has asked for the time.
func TestLate_Clock(t *testing.T) {
	ca := testbed.NewCA(t)
	const mine = "gulm://farm7/server/lk1"
	late := func(c *x509.Certificate) {
		c.NotBefore, c.NotAfter = time.Now().Add(time.Hour), time.Now().Add(2*time.Hour)
	}
	over := func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }
	f := testbed.TempFiles(t)
	for _, change := range []func(*x509.Certificate){late, over} {
		testbed.WriteCertificate(t, f, ca.Issue(mine, change), ca)
		if _, err := openCerts(settingsOf(f), farm7(t), "lk1"); !errors.As(err, &lateError{}) {
			t.Errorf("a certificate for another time: %v", err)
		}
		testbed.WriteCertificate(t, f, ca.Issue("gulm://farm7/server/lk2", change), ca)
		if _, err := openCerts(settingsOf(f), farm7(t), "lk1"); err == nil || errors.As(err, &lateError{}) {
			t.Errorf("another server's certificate for another time: %v", err)
		}
	}
}

// TestLate_Mount: the data folder is on a disk that is mounted later.
func TestLate_Mount(t *testing.T) {
	const fstab = `# <file system> <mount point> <type> <options>
UUID=1 / ext4 defaults 0 1
UUID=2 /var xfs defaults 0 0
/dev/sdb1	/var/lib/gulm	xfs	nofail 0 0
UUID=3 none swap sw 0 0
/dev/sdc1 /srv/my\040disk ext4 defaults
` + "/dev/sdd1 /home \n" // an entry needs a type
	const mounted = `22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
29 22 8:2 / /var rw,relatime shared:2 - xfs /dev/sda2 rw
`
	for dir, want := range map[string]string{
		"/var/lib/gulm":       "/var/lib/gulm",
		"/var/lib/gulm/lk1":   "/var/lib/gulm",
		"/var/lib/gulm2":      "",
		"/home/gulm":          "",
		"/srv/my disk/gulm":   "/srv/my disk",
		"/srv/other/my\\disk": "",
	} {
		if got := missingMount(dir, fstab, mounted); got != want {
			t.Errorf("%s waits for %q, want %q", dir, got, want)
		}
	}
	if got := missingMount("/var/lib/gulm", fstab, mounted+"30 29 8:17 / /var/lib/gulm rw - xfs /dev/sdb1 rw\n"); got != "" {
		t.Errorf("still waits for %q", got)
	}
}

// TestLate_HostName: the host has a provisional name until DHCP has given it its own.
func TestLate_HostName(t *testing.T) {
	for _, c := range []struct {
		host, fixed string
		want        bool
	}{
		{"localhost", "localhost\n", true},
		{"localhost.localdomain", "", true},
		{"(none)", "", true},
		{"fedora", "", true},
		{"db7", "db7\n", false},
		{"db7.example.com", "db7.example.com\n", false},
	} {
		if got := mayBeRenamed(c.host, c.fixed); got != c.want {
			t.Errorf("%q with %q in /etc/hostname may be renamed: %v", c.host, c.fixed, got)
		}
	}
}

// TestLate_Configuration: the server reads its configuration again until nothing is late, and can
// be stopped meanwhile.
func TestLate_Configuration(t *testing.T) {
	late := &configuration{late: lateError{errors.New("the host has no name yet")}}
	for name, c := range map[string]struct {
		signal syscall.Signal
		faults []string
		status int
		ready  bool
	}{
		"it comes":     {status: ExitOK, ready: true},
		"reload":       {signal: syscall.SIGHUP, status: ExitOK, ready: true},
		"stopped":      {signal: syscall.SIGTERM, status: ExitOK},
		"then a fault": {faults: []string{"no such server"}, status: ExitConfig},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				signals := make(chan os.Signal, 1)
				if c.signal != 0 {
					signals <- c.signal
				}
				var log bytes.Buffer
				d := &daemon{configuration: late, signals: signals, log: slog.New(slog.NewTextHandler(&log, nil))}
				comes := time.Now().Add(150 * time.Second)
				status, ready := d.awaitConfiguration(func() (*configuration, []string) {
					if time.Now().Before(comes) {
						return late, nil
					}
					return &configuration{}, c.faults
				})
				if status != c.status || ready != c.ready {
					t.Errorf("status %d, ready %v", status, ready)
				}
				if lines := strings.Count(log.String(), "the host has no name yet"); lines < 1 || lines > 3 {
					t.Errorf("%d lines about it:\n%s", lines, &log)
				}
			})
		})
	}
}
