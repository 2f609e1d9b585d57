//go:build e2e

package main

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/devtest"
	"lock_gulmd/cmd/proctest"
)

const page = "../../docs/store.md"

// program is the example, built as a user builds it.
var program string

func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "4"); err != nil { // the tests mostly wait for fences
		panic(err)
	}
	dir, err := os.MkdirTemp("", "bank-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	program = filepath.Join(dir, "bank")
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", program, ".").CombinedOutput(); err != nil {
		panic(fmt.Sprintf("%v: %s", err, out))
	}
	m.Run()
}

func must(t *testing.T, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

// setUp returns a cluster and an empty shared file.
func setUp(t *testing.T, opt devtest.Options) (*devtest.Cluster, string) {
	t.Parallel()
	proctest.SharePriority(t)
	file := filepath.Join(t.TempDir(), "accounts")
	must(t, os.WriteFile(file, make([]byte, accountBlock(accounts)*blockSize), 0o600))
	return devtest.Start(t, opt), file
}

// bank is a process of the example.
type bank struct {
	*proctest.Command
	t       *testing.T
	input   io.WriteCloser
	answers *bufio.Scanner
}

func start(t *testing.T, on *devtest.Node, file string) *bank {
	t.Helper()
	cmd := on.Command(program, file)
	input, err := cmd.StdinPipe()
	must(t, err)
	answers, output, err := os.Pipe()
	must(t, err)
	cmd.Stdout = output
	b := &bank{proctest.Start(t, cmd), t, input, bufio.NewScanner(answers)}
	go func() {
		<-b.Exited
		_ = output.Close()
	}()
	t.Cleanup(func() { _ = answers.Close() })
	return b
}

// ask returns the answer to a command, or "" if the process exits first.
func (b *bank) ask(command string) string {
	fmt.Fprintln(b.input, command)
	limit := time.AfterFunc(proctest.Deadline, func() {
		b.t.Errorf("no answer after %v", proctest.Deadline)
		b.End(syscall.SIGKILL)
	})
	defer limit.Stop()
	b.answers.Scan()
	return b.answers.Text()
}

func (b *bank) expect(command, want string) {
	b.t.Helper()
	if got := b.ask(command); got != want {
		b.t.Fatalf("%s: got %q, want %q", command, got, want)
	}
}

func (b *bank) unmount() {
	b.t.Helper()
	must(b.t, b.input.Close())
	b.Exits(0)
}

type move struct{ from, to, amount int64 }

func (m move) applyTo(balances [accounts]int64) [accounts]int64 {
	balances[m.from] -= m.amount
	balances[m.to] += m.amount
	return balances
}

// ledger is what the customers know.
type ledger struct {
	mu        sync.Mutex
	confirmed [accounts]int64
	// unanswered were under way when their nodes failed.
	unanswered []move
}

// possible returns all balances that the store may have.
func (l *ledger) possible() (texts []string) {
	all := [][accounts]int64{l.confirmed}
	for _, m := range l.unanswered {
		for _, balances := range all {
			all = append(all, m.applyTo(balances))
		}
	}
	for _, balances := range all {
		texts = append(texts, fmt.Sprint(balances))
	}
	return texts
}

// customer sends transfers to one process, until that exits or it is told to stop.
type customer struct {
	*bank
	confirmed atomic.Int64
	stop      atomic.Bool
	working   sync.WaitGroup
}

// work uses the accounts 0 to 3, as all customers do, and two of its own, which are often only in its journal.
// The amounts are so large that two mistakes do not cancel out.
func (c *customer) work(l *ledger, node int, random *rand.Rand) {
	ids := []int64{0, 1, 2, 3, int64(4 + 2*node), int64(5 + 2*node)}
	for !c.stop.Load() {
		order := random.Perm(len(ids))
		m := move{ids[order[0]], ids[order[1]], 1 + random.Int64N(1<<31)}
		switch answer := c.ask(fmt.Sprint("transfer ", m.from, m.to, m.amount)); answer {
		case "ok":
			l.mu.Lock()
			l.confirmed = m.applyTo(l.confirmed)
			l.mu.Unlock()
			c.confirmed.Add(1)
		case "":
			l.mu.Lock()
			l.unanswered = append(l.unanswered, m)
			l.mu.Unlock()
			return
		default:
			c.t.Errorf("transfer %v: %s", m, answer)
			return
		}
	}
}

func TestTransfers_SurviveKillFreezeAndFailover(t *testing.T) {
	cluster, file := setUp(t, devtest.Options{Servers: 3, Nodes: 3})
	seed := proctest.FirstSeed(t, 1)
	var l ledger
	var customers [3]*customer
	node := func(i int) *devtest.Node { return cluster.Node(fmt.Sprint("n", i+1)) }
	open := func(i int) {
		c := &customer{bank: start(t, node(i), file)}
		seed++
		random := rand.New(rand.NewPCG(seed, 0))
		c.working.Go(func() { c.work(&l, i, random) })
		t.Cleanup(func() {
			c.End(syscall.SIGKILL)
			c.working.Wait()
		})
		customers[i] = c
	}
	fillJournals := func() {
		t.Helper()
		var before [len(customers)]int64
		for i, c := range customers {
			before[i] = c.confirmed.Load()
		}
		for i, c := range customers {
			proctest.Eventually(t, func() string {
				if n := c.confirmed.Load() - before[i]; n <= records {
					return fmt.Sprintf("n%d has confirmed only %d transfers", i+1, n)
				}
				return ""
			})
		}
	}
	reopen := func(i int) {
		t.Helper()
		node(i).Restart()
		customers[i].Exits(-1)
		customers[i].working.Wait()
		open(i)
	}

	for i := range customers {
		open(i)
	}
	fillJournals()
	node(0).Fail()
	reopen(0)
	fillJournals()
	cluster.Failover()
	fillJournals()
	node(1).Freeze()
	reopen(1)
	fillJournals()

	for _, c := range customers {
		c.stop.Store(true)
		c.working.Wait()
		c.unmount()
	}
	last := start(t, node(2), file)
	if got := last.ask("show"); !slices.Contains(l.possible(), got) {
		t.Errorf("the balances are\n%s, but the confirmed transfers give\n%v, and the unanswered ones are %v", got, l.confirmed, l.unanswered)
	}
	if last.unmount(); last.Log.String() != "" {
		t.Errorf("after clean unmounts, the last process has something to report:\n%s", last.Log)
	}
}

func TestWriteBack_FailureLosesNothing(t *testing.T) {
	cluster, file := setUp(t, devtest.Options{Nodes: 2})
	failing, other := start(t, cluster.Node("n1"), file), start(t, cluster.Node("n2"), file)
	other.expect("show", "[0 0 0 0 0 0 0 0 0 0]")
	journalsOnly := uint64(accountBlock(0) * blockSize)
	must(t, unix.Prlimit(failing.Process.Pid, unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: journalsOnly, Max: journalsOnly}, nil))

	failing.expect("transfer 0 1 5", "ok")
	other.expect("show", "[-5 5 0 0 0 0 0 0 0 0]")
	if failing.Exits(1); !strings.Contains(failing.Log.String(), syscall.EFBIG.Error()) {
		t.Error("the process does not say why it has exited")
	}
	other.unmount()
}

func TestReplay_TornBlocks(t *testing.T) {
	cluster, file := setUp(t, devtest.Options{})
	d, err := openDisk(file)
	must(t, err)
	defer d.file.Close()
	must(t, errors.Join(
		d.write(0, record{{0, account{1, -5}}, {1, account{1, 5}}}),
		d.write(1, record{{2, account{1, -7}}, {3, account{1, 7}}}),
		d.write(records, record{{1, account{2, 3}}, {4, account{1, 2}}}),
		d.write(accountBlock(0), account{1, -5}),
		d.write(accountBlock(1), account{2, 3}),
	))
	content, err := os.ReadFile(file)
	must(t, err)
	for _, block := range []int{1, accountBlock(0)} {
		content[block*blockSize+16]++
	}
	must(t, os.WriteFile(file, content, 0o600))

	b := start(t, cluster.Node("n1"), file)
	b.expect("show", "[-5 3 0 0 2 0 0 0 0 0]")
	b.unmount()
}

func TestWriteBack_WaitsForAReason(t *testing.T) {
	cluster, file := setUp(t, devtest.Options{Nodes: 2})
	d, err := openDisk(file)
	must(t, err)
	defer d.file.Close()
	onDisk := func(when string, want int64) {
		t.Helper()
		var a account
		if must(t, d.read(accountBlock(1), &a)); a.Balance != want {
			t.Errorf("%s, the disk has the balance %d, not %d", when, a.Balance, want)
		}
	}
	writer, reader := start(t, cluster.Node("n1"), file), start(t, cluster.Node("n2"), file)
	for range records {
		writer.expect("transfer 0 1 1", "ok")
	}
	onDisk("while the journal has room", 0)
	writer.expect("transfer 2 3 1", "ok")
	onDisk("after the reuse of a record", records)

	reader.expect("show", fmt.Sprint([accounts]int{-records, records, -1, 1}))
	writer.expect("transfer 0 1 1", "ok")
	reader.expect("show", fmt.Sprint([accounts]int{-records - 1, records + 1, -1, 1}))

	writer.expect("transfer 0 1 1", "ok")
	writer.Signal(syscall.SIGTERM)
	writer.Exits(0)
	onDisk("after SIGTERM", records+2)
	reader.unmount()
}

func TestCommands_BadOnesChangeNothing(t *testing.T) {
	cluster, file := setUp(t, devtest.Options{})
	b := start(t, cluster.Node("n1"), file)
	b.expect("transfer 0 9 5", "ok")
	for _, command := range []string{"transfer 9 9 5", "transfer 0 10 5", "transfer 0 1 -5", "transfer 0 1", "transfer 0 1 5x", "shows"} {
		if got := b.ask(command); !strings.HasPrefix(got, "error: ") {
			t.Errorf("%s: got %q", command, got)
		}
	}
	b.expect("show", "[-5 0 0 0 0 0 0 0 0 5]")
	b.unmount()
}

func readText(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	return string(text)
}

func TestPage_ShowsRealOutput(t *testing.T) {
	cluster, _ := setUp(t, devtest.Options{Nodes: 2})
	commands := regexp.MustCompile("(?m)^\\$ (.*)\n((?:[^$`].*\n)*)").FindAllStringSubmatch(readText(t, page), -1)
	if len(commands) == 0 {
		t.Fatal("the page shows no command")
	}
	dir := t.TempDir()
	for _, m := range commands {
		cmd := cluster.Node("n1").Command("sh", "-c", "exec 2>&1; "+m[1])
		cmd.Dir, cmd.Env = dir, append(cmd.Env, "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"))
		status := 0
		if strings.Contains(m[1], "crash") {
			status = 1
		}
		shell := proctest.Start(t, cmd)
		if shell.Exits(status); shell.Log.String() != m[2] {
			t.Fatalf("%s prints %q, not %q", m[1], shell.Log, m[2])
		}
	}
}

func TestPage_QuotesTheSource(t *testing.T) {
	source := strings.ReplaceAll(readText(t, "store.go"), "\t", "")
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(readText(t, page), -1)
	if len(blocks) == 0 {
		t.Fatal("the page shows no code")
	}
	for _, m := range blocks {
		for part := range strings.SplitSeq(strings.ReplaceAll(m[1], "\t", ""), "\n...\n") {
			if !strings.Contains(source, part) {
				t.Errorf("store.go does not have:\n%s", part)
			}
		}
	}
}
