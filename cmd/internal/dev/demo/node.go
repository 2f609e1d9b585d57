package demo

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"lock_gulmd/client"
)

// writePause is the time between the check of the lock and the write that follows it:
// the moment in which a stopped machine is dangerous.
const writePause = 10 * time.Millisecond

// locker is the lock that the nodes write under: lock_gulmd's, or the lease that
// it is compared with.
type locker interface {
	lock(ctx context.Context) (held, error)
	close() error
}

// held is a lock that was granted.
type held interface {
	// valid returns nil while the holder may rely on the lock.
	valid() error
	token() uint64
	unlock() error
}

// NodeMain is the program of one node. It obeys the commands on standard input:
// "work" (lock, write, unlock, again and again), "hold" (lock and keep writing),
// "freeze" (stop in the middle of the next write, as SIGSTOP stops a machine),
// "release", "quit". With --journals it mounts a file system: see mounted.
func NodeMain(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	n := &node{out: json.NewEncoder(stdout), commands: make(chan string)}
	flags := flag.NewFlagSet(AsNode, flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&n.name, "name", "", "name of this node")
	flags.IntVar(&n.incarnation, "incarnation", 1, "how often this node has been started")
	flags.StringVar(&n.disk, "disk", "", "the shared file")
	servers := flags.String("servers", "", "lock servers, separated by commas")
	lease := flags.String("lease", "", "address of the lease server, instead of lock servers")
	journals := flags.Int("journals", 0, "mount a file system with so many journals in the directory of the disk")
	if flags.Parse(args) != nil {
		return 2
	}

	run := func(ctx context.Context) error { return n.run(ctx, *servers, *lease) }
	if *journals > 0 {
		run = func(ctx context.Context) error { return n.runMounted(ctx, *servers, *journals) }
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go n.readCommands(stdin, cancel) // ends with the process: a read of standard input cannot be interrupted
	if err := run(ctx); err != nil {
		n.say(message{What: "failed", Text: err.Error()})
		fmt.Fprintln(stderr, err)
		return 1
	}
	n.say(message{What: "done"})
	return 0
}

// node is the state of one node's process.
type node struct {
	name        string
	incarnation int
	disk        string // path of the shared file, or of the file system's folder
	written     int    // records
	locks       locker
	commands    chan string

	mu  sync.Mutex
	out *json.Encoder
}

// say sends the demo a message with the time.
func (n *node) say(m message) {
	n.mu.Lock()
	defer n.mu.Unlock()
	m.At = time.Now().UnixMilli()
	_ = n.out.Encode(m) // fails only if the demo has ended
}

// run connects to the lock servers or to the lease server, obeys commands, and logs out.
func (n *node) run(ctx context.Context, servers, lease string) error {
	if lease != "" {
		n.locks = &leaseLocker{address: lease, node: n.name}
	} else {
		space, err := n.dial(ctx, servers)
		if err != nil {
			return err
		}
		n.locks = &gulmLocker{space}
	}

	n.say(message{What: "ready"})
	if err := n.obey(ctx); err != nil {
		return err
	}
	return n.locks.close()
}

// readCommands passes the commands on until standard input ends, which means that the
// demo has ended.
func (n *node) readCommands(stdin io.Reader, cancel context.CancelFunc) {
	defer cancel()
	for scanner := bufio.NewScanner(stdin); scanner.Scan(); {
		n.commands <- scanner.Text()
	}
}

// errQuit is returned by a command that was interrupted by "quit".
var errQuit = errors.New("told to quit")

// obey carries out commands until "quit".
func (n *node) obey(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case command := <-n.commands:
			var err error
			switch command {
			case "work":
				err = n.work(ctx)
			case "hold":
				err = n.hold(ctx)
			case "quit":
				return nil
			}

			if errors.Is(err, errQuit) {
				return nil
			}
			if err != nil {
				return err
			}
		}
	}
}

// work locks, writes three records and unlocks, until the next command.
func (n *node) work(ctx context.Context) error {
	for {
		h, err := n.locks.lock(ctx)
		if err != nil {
			return err
		}
		for range 3 {
			if err := n.write(h, false); err != nil {
				return err
			}
		}
		if err := h.unlock(); err != nil {
			return err
		}

		select {
		case command := <-n.commands:
			n.say(message{What: "resting"})
			if command == "quit" {
				return errQuit
			}
			return nil
		default:
		}
	}
}

// hold locks and keeps writing until told to release the lock.
func (n *node) hold(ctx context.Context) error {
	n.say(message{What: "waiting"})
	h, err := n.locks.lock(ctx)
	if err != nil {
		return err
	}
	n.say(message{What: "granted", Token: h.token()})
	return n.keepWriting(h, func(freeze bool) error { return n.write(h, freeze) })
}

// keepWriting calls write again and again while the lock is valid, until told to release
// it. After the command "freeze" the next write is to stop in its middle.
func (n *node) keepWriting(h held, write func(freeze bool) error) error {
	for {
		freeze := false
		select {
		case command := <-n.commands:
			if command == "release" {
				err := h.unlock()
				n.say(message{What: "released"})
				return err
			}
			freeze = command == "freeze"
		default:
		}

		err := h.valid()
		// While no lock server answers, the lock is in doubt: the node must not write, but it has not lost it.
		for ; errors.Is(err, client.ErrLost); err = h.valid() {
			time.Sleep(writePause)
		}
		if err != nil {
			n.say(message{What: "lost", Text: err.Error()})
			return nil
		}
		if err := write(freeze); err != nil {
			return err
		}
	}
}

// write appends one record. The holder has checked its lock just before; it cannot know
// what happens between the check and the write.
func (n *node) write(h held, freeze bool) error {
	if err := n.pauseWrite(freeze, message{Token: h.token()}); err != nil {
		return err
	}
	return appendLine(n.disk, n.nextRecord(h.token()).String())
}

// nextRecord returns the next record of this node.
func (n *node) nextRecord(token uint64) record {
	n.written++
	return record{Node: n.name, Incarnation: n.incarnation, Seq: n.written, Token: token}
}

// pauseWrite takes the time of a write, and stops the process in its middle if told to.
// It then sends last as the message "frozen".
func (n *node) pauseWrite(freeze bool, last message) error {
	time.Sleep(writePause / 2)
	if freeze {
		last.What = "frozen"
		if err := n.freeze(last); err != nil {
			return err
		}
		n.say(message{What: "thawed", Token: last.Token})
	}
	time.Sleep(writePause / 2)
	return nil
}

// freeze sends a last message and stops the process until it gets SIGCONT.
func (n *node) freeze(last message) error {
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	defer signal.Stop(continued)
	n.say(last)
	if err := syscall.Kill(os.Getpid(), syscall.SIGSTOP); err != nil {
		return err
	}
	<-continued // this thread runs on until another one has received the signal
	return nil
}

// dial logs in with the client library and joins the demo's lockspace.
func (n *node) dial(ctx context.Context, servers string) (*client.Lockspace, error) {
	cl, err := client.Dial(ctx, client.Config{
		Cluster: clusterName, Node: n.name, Servers: strings.Split(servers, ","),
		BootID: fmt.Sprintf("%s-%d", n.name, n.incarnation), Machine: n.name, Process: AsNode,
	})
	if err != nil {
		return nil, err
	}
	return cl.Join(ctx, lockspaceName, client.JoinOptions{})
}

// gulmLocker takes the locks of lock_gulmd.
type gulmLocker struct{ space *client.Lockspace }

func (g *gulmLocker) lock(ctx context.Context) (held, error) {
	l, err := g.space.Lock(ctx, "journal", client.EX)
	if err != nil {
		return nil, err
	}
	return gulmHeld{l}, nil
}

func (g *gulmLocker) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), stepLimit)
	defer cancel()
	return g.space.Node().Logout(ctx)
}

// gulmHeld is a lock of lock_gulmd.
type gulmHeld struct{ lock *client.Lock }

func (h gulmHeld) valid() error  { return h.lock.Valid() }
func (h gulmHeld) token() uint64 { return h.lock.Token() }
func (h gulmHeld) unlock() error { return h.lock.Unlock() }
