package soak

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// This file delays packets by routing them through this process. Not every kernel has netem.

const (
	tunDevice = "/dev/net/tun"
	// delayInterface is known to the routing rules of sandbox.sh.
	delayInterface = "delay"
	// delayTable is the routing table that leads there.
	delayTable = "100"
	// delayQueue is how many packets may be under way.
	delayQueue = 10_000
)

// withDelay runs do while a round trip between one of the machines and any other takes so long. No packet is lost. It returns
// errMissed if none was delayed.
func withDelay(roundTrip time.Duration, machines []*machine, do func() error) error {
	tun, err := openTun(delayInterface)
	if err != nil {
		return err
	}
	delayed := make(chan int)
	go func() { delayed <- delayPackets(tun, roundTrip/2) }()

	setUp := fmt.Sprintf("link set dev %[1]s up txqueuelen %[2]d\nroute add default dev %[1]s table %[3]s\n", delayInterface, delayQueue, delayTable)
	err = runIP(setUp + delayRules("add", machines))
	if err == nil {
		err = errors.Join(do(), runIP(delayRules("delete", machines)))
		time.Sleep(roundTrip) // for the packets that are under way
	}
	err = errors.Join(err, tun.Close())
	if count := <-delayed; count == 0 && err == nil {
		return fmt.Errorf("%w: no packet was delayed", errMissed)
	}
	return err
}

// delayRules returns the commands of ip that add or delete the detour for the machines' packets.
func delayRules(verb string, machines []*machine) string {
	var commands strings.Builder
	for _, m := range machines {
		for _, side := range []string{"from", "to"} {
			fmt.Fprintln(&commands, "rule", verb, "pref 20", side, m.IP, "table", delayTable)
		}
	}
	return commands.String()
}

func runIP(commands string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(commands)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %q: %w: %s", commands, err, bytes.TrimSpace(out))
	}
	return nil
}

// openTun creates a network interface, which exists until the file is closed.
func openTun(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open(tunDevice, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, os.NewSyscallError("open "+tunDevice, err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(os.NewSyscallError("TUNSETIFF", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// delayPackets writes each IPv4 packet back after the delay, in order, until a read fails. It returns their number.
func delayPackets(device io.ReadWriter, delay time.Duration) (count int) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, delayQueue)
	go func() {
		defer close(queue)
		buffer := make([]byte, 1<<16)
		for {
			n, err := device.Read(buffer)
			if err != nil {
				return
			}
			if version := buffer[0] >> 4; version == 4 { // the kernel sends IPv6 packets of its own
				queue <- packet{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
			}
		}
	}()
	for p := range queue {
		time.Sleep(time.Until(p.due))
		if _, err := device.Write(p.data); err == nil {
			count++
		}
	}
	return count
}
