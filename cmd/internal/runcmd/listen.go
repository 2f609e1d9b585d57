package runcmd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
)

// answerPatience bounds a write to a connection whose answers are not read.
const answerPatience = 5 * time.Second

// listener is a coprocess that relays many locks, each on a connection of its own.
//
// It serves the helpers of 0.6.0. It prints "listening @NAME", the abstract address of a Unix stream socket. Each connection sends "lock"
// without --id, and later "release" or "cancel" without an argument; "check ID" needs another one. Its exit releases no lock.
type listener struct {
	*Job
	caller caller
	// relaying is read-locked by each request for a lock until it has its answer, and held counts the locks that the caller has.
	relaying sync.RWMutex
	held     atomic.Int64
}

// listen is Run for --listen. It returns when the caller has exited or the input has ended, and leaves goroutines that block in a read.
func (j *Job) listen(ctx context.Context, args []string) error {
	if !j.coprocess || j.HasAny() || len(args) > 0 {
		return line.Usage("--listen needs --coprocess, and takes neither a command nor other flags: each request has its own")
	}
	l := &listener{Job: j, caller: caller(os.Getppid())}
	if err := l.caller.checkDirect(); err != nil {
		return err
	}
	signal.Ignore(append(callersSignals(), syscall.SIGPIPE)...)
	if path, err := filepath.Abs(j.daemon.Socket); err == nil { // it must not block the unmount of a file system that its caller has left
		j.daemon.Socket, _ = path, os.Chdir("/") // it works anywhere
	}

	// An abstract address leaves no file behind when the process is killed.
	address := "@gulm-coprocess-" + rand.Text()
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: address})
	if err == nil {
		_, err = fmt.Fprintln(j.Stdout, "listening", address)
	}
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() {
		_, _ = io.Copy(io.Discard, requests{l.caller}) // it ends with either
		end(errInputEnded)
	}()
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	for ctx.Err() == nil {
		if conn, err := socket.AcceptUnix(); err == nil {
			go l.answer(ctx, conn)
		} else {
			timing.Sleep(ctx, exitPeriod) // descriptors may become free
		}
	}
	if l.relaying.Lock(); l.held.Load() == 0 {
		return nil
	}
	return &line.Failure{
		Status: ExitFailed, IsSilent: !l.caller.isLiving(),
		Reason: "the coprocess ends while its caller has locks, which stay until the caller and its children have exited",
	}
}

// answer serves one connection.
func (l *listener) answer(ctx context.Context, conn *net.UnixConn) {
	defer conn.Close()
	// An abstract address has no permissions.
	peer, err := host.PeerOf(conn)
	if err != nil || peer.UID != os.Geteuid() && peer.UID != 0 {
		return
	}
	for lines := line.NewReader(conn); err == nil; {
		var text string
		if text, err = lines.Next(); errors.Is(err, line.ErrTooLong) {
			err = sendLine(conn, line.Result(err))
			continue
		}
		switch request, rest, _ := strings.Cut(text, " "); {
		case err != nil:
		case request == line.Check:
			err = sendLine(conn, l.daemon.Check(rest))
		case request != line.Lock:
			err = sendLine(conn, line.Answer(line.Error, "unknown request: want lock FLAGS or check ID"))
		case peer.PID != int(l.caller):
			err = sendLine(conn, line.Result(errors.New("only the parent of a coprocess can take locks through it: start another coprocess")))
		default:
			l.lend(ctx, conn, lines, rest)
			return
		}
	}
}

// lend takes the lock that flags describe, and answers with the result when the caller is done with it.
func (l *listener) lend(ctx context.Context, conn *net.UnixConn, lines *line.Reader, flags string) {
	wanted, withdraw := context.WithCancelCause(ctx)
	defer withdraw(nil)
	said := make(chan string, 1)
	go func() { // until the connection is closed
		said <- awaitWord(conn, lines)
		withdraw(errCancelled)
	}()
	g, err := l.take(wanted, conn, flags)
	if err == nil {
		// The end of the connection is no word: an exit, an exec and a garbage collector close it too.
		word := <-said
		if word == "" {
			return
		}
		l.relaying.RLock()
		defer l.relaying.RUnlock()
		if err = l.daemon.End(word, g.ID, map[string]string{line.Release: line.NoResult}[word]); err == nil {
			l.held.Add(-1)
		}
		if err == nil && word == line.Cancel {
			err = errCancelled
		}
	}
	_ = sendLine(conn, line.Result(err)) // the caller need not wait for it
}

// take returns when the caller has been told of the grant.
func (l *listener) take(wanted context.Context, conn *net.UnixConn, flags string) (*line.Grant, error) {
	l.relaying.RLock()
	defer l.relaying.RUnlock()
	words, err := line.Split(flags)
	if err != nil {
		return nil, err
	}
	o, err := line.Parse(words)
	if err != nil {
		return nil, err
	}
	g, err := l.takeFor(wanted, l.caller, o, func(g *line.Grant) error { return sendLine(conn, fmt.Sprint(grantLine(g), " ", g.ID)) })
	if err == nil {
		l.held.Add(1)
	}
	return g, err
}

// awaitWord returns release or cancel when the caller has sent that, and "" at the end of the connection.
func awaitWord(conn *net.UnixConn, lines *line.Reader) string {
	for {
		switch word, err := lines.Next(); {
		case err != nil && !errors.Is(err, line.ErrTooLong):
			return ""
		case word == line.Release, word == line.Cancel:
			return word
		}
		_ = sendLine(conn, line.Answer(line.Error, "unknown request: want release or cancel")) // the lock is unchanged in any case
	}
}

func sendLine(conn *net.UnixConn, answer string) error {
	_ = conn.SetWriteDeadline(time.Now().Add(answerPatience)) // the write fails too then
	_, err := io.WriteString(conn, answer+"\n")
	return err
}
