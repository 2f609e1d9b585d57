package fcntl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// pipes is the real device on two pipes. Like the kernel's, they wake a reader only for new requests.
type pipes struct {
	kernelDevice
	answers kernelDevice
}

func (p pipes) Write(answers [][]byte) error { return p.answers.Write(answers) }

// servePipes runs a server until stop is called, and returns the kernel's ends of its pipes.
func servePipes(t testing.TB, spaces Spaces) (requests, answers *os.File, stop func()) {
	in, requests, err1 := os.Pipe()
	answers, out, err2 := os.Pipe()
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	s := New(Config{
		Dir: t.TempDir(), Spaces: spaces, Timeout: stuckAfter, Log: slog.New(slog.DiscardHandler),
		Open: func() (Device, error) { return pipes{kernelDevice{in}, kernelDevice{out}}, nil },
	})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := s.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	return requests, answers, func() {
		cancel()
		running.Wait()
		if err := errors.Join(requests.Close(), answers.Close(), out.Close()); err != nil {
			t.Error(err)
		}
	}
}

// No request stays in the device, however many arrive with one wake-up.
func TestKernelDevice_Bursts(t *testing.T) {
	requests, answers, stop := servePipes(t, noSpaces{})
	defer stop()
	if err := answers.SetReadDeadline(time.Now().Add(stuckAfter)); err != nil {
		t.Fatal(err)
	}
	for count := 1; count <= 2*batchLimit+1; count++ {
		var burst []byte
		for i := range count {
			burst = append(burst, encoded(record{op: opCancel + 1, file: uint64(i)})...) // refused without lock servers
		}
		if _, err := requests.Write(burst); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(answers, burst); err != nil {
			t.Fatalf("%d requests: %v", count, err)
		}
		for i := range count {
			if a := decodeRecord(burst[i*recordBytes:]); a.file != uint64(i) || a.result != noLock {
				t.Fatalf("answer %d of %d: %+v", i, count, a)
			}
		}
	}
}

// pairsVariable makes the test binary the caller of BenchmarkPairs, with so many pairs.
const pairsVariable = "PLOCK_PAIRS"

func TestMain(m *testing.M) {
	count, err := strconv.Atoi(os.Getenv(pairsVariable))
	if err != nil {
		proctest.TuneForSimulation()
		os.Exit(m.Run())
	}
	pair := [][]byte{
		encoded(record{op: opLock, exclusive: true, wait: true, pid: 1, file: 7, owner: 1}),
		encoded(record{op: opUnlock, pid: 1, file: 7, owner: 1}),
	}
	answer := make([]byte, recordBytes)
	for i := range 2 * count {
		_, err1 := os.Stdout.Write(pair[i%2])
		_, err2 := io.ReadFull(os.Stdin, answer)
		if result := decodeRecord(answer).result; err1 != nil || err2 != nil || result != granted {
			fmt.Fprintln(os.Stderr, result, err1, err2)
			os.Exit(1)
		}
	}
}

// BenchmarkPairs measures what the daemon spends on a lock and an unlock in a delegated file. The caller is another process.
func BenchmarkPairs(b *testing.B) {
	c := gulmtest.NewCluster(b, 1, gulmtest.ClusterOptions{HeartbeatRate: 15 * time.Second})
	defer c.Close()
	c.StartAll()
	c.AwaitMaster(time.Minute)
	boots := make(chan *gulmtest.Boot)
	c.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
		boots <- boot
		<-ctx.Done()
	})
	node, err := (<-boots).Dial(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	defer node.Close()
	if _, err := node.Join(b.Context(), "fs", client.JoinOptions{Cache: &client.Cache{}}); err != nil {
		b.Fatal(err)
	}
	requests, answers, stop := servePipes(b, spacesOf{node, newKernel(b, 1)})
	defer stop()

	b.Run("delegated", func(b *testing.B) {
		caller := exec.CommandContext(b.Context(), os.Args[0])
		caller.Env = append(os.Environ(), fmt.Sprint(pairsVariable, "=", b.N))
		caller.Stdin, caller.Stdout, caller.Stderr = answers, requests, os.Stderr
		var before, after unix.Rusage
		if err := errors.Join(unix.Getrusage(unix.RUSAGE_SELF, &before), caller.Run(), unix.Getrusage(unix.RUSAGE_SELF, &after)); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(after.Utime.Nano()+after.Stime.Nano()-before.Utime.Nano()-before.Stime.Nano())/float64(b.N), "cpu-ns/op")
		b.ReportMetric(float64(after.Nvcsw+after.Nivcsw-before.Nvcsw-before.Nivcsw)/float64(b.N), "switches/op")
	})
}
