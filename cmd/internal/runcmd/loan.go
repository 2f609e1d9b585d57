package runcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/text"
)

// answerPatience bounds a write to a connection whose answers are not read.
const answerPatience = 5 * time.Second

var errTooLate = errors.New("the kill of the calling process has begun, so it keeps the lock until it has exited with its children")

// loan is one lock of a listener, from its request to its release. It is a borrower.
type loan struct {
	*listener
	conn *net.UnixConn
	// running ends with the listener.
	running context.Context
	// wanted ends when the caller is done with the lock, or with the listener.
	wanted context.Context
	end    context.CancelCauseFunc

	mu sync.Mutex
	// id is "" until the caller has been told of the grant.
	id string
}

// serve takes the lock that flags describe, and answers with the result when the caller is done with it.
func (n *loan) serve(flags string, requests *bufio.Scanner) {
	n.open.RLock()
	defer n.open.RUnlock()
	j, err := parseRequest(flags, n.env)
	if err == nil {
		n.wanted, n.end = context.WithCancelCause(n.running)
		defer n.end(nil)
		go n.read(requests) // until the connection is closed
		err = j.explain(j.lend(n.wanted, n.process, n, &n.sessions))
	}
	_ = sendLine(n.conn, resultLine(err)) // the caller need not wait for it
}

// parseRequest reads the flags of a request, which are separated by single spaces and percent-encoded.
func parseRequest(encoded string, env *tool.Env) (*job, error) {
	var args []string
	for word := range strings.SplitSeq(encoded, " ") {
		arg, err := url.PathUnescape(word)
		if err != nil {
			return nil, usage("the flags are not percent-encoded: %v", err)
		}
		args = append(args, arg)
	}
	j, flags := &job{coprocess: true}, pflag.NewFlagSet(requestLock, pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	j.addFlags(flags)
	if err := flags.Parse(args); err != nil {
		return nil, usage("%v", err)
	}
	j.readFlags(flags, env)
	return j, j.check(flags.Args())
}

// read waits for the caller's word. The end of the connection is none once the caller may be at work: an exit, an exec and a garbage
// collector close it too.
func (n *loan) read(requests *bufio.Scanner) {
	why := errCancelled
	said := false
	for !said && requests.Scan() {
		switch requests.Text() {
		case requestRelease:
			why, said = errReleased, true
		case requestCancel:
			said = true
		default:
			_ = sendLine(n.conn, "error unknown request: want "+requestRelease+" or "+requestCancel) // the lock is unchanged in any case
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if said || n.id == "" {
		n.held.Delete(n.id) // first, so that no check succeeds after the release
		n.end(why)
	}
}

// begin implements borrower.
func (n *loan) begin(ctx context.Context) error {
	if err := n.caller.becomeJob(ctx); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.wanted.Err() != nil {
		return context.Cause(n.wanted)
	}
	id := strconv.FormatUint(n.lastID.Add(1), 10)
	n.held.Store(id, client.LockFrom(ctx))
	if err := sendLine(n.conn, grantLine(ctx)+" "+id); err != nil {
		n.held.Delete(id)
		return fmt.Errorf("cannot answer the calling process: %w", err)
	}
	n.id = id
	return nil
}

// isRelease implements borrower.
func (n *loan) isRelease(_ context.Context, why error) bool {
	return errors.Is(why, errReleased) || errors.Is(why, errCancelled)
}

// abandon implements borrower. The process must go on for the caller's other locks, so only this goroutine stops.
func (n *loan) abandon() {
	n.abandoned.Store(true)
	if n.running.Err() == nil {
		_ = sendLine(n.conn, resultLine(errTooLate)) // the caller need not wait for it
	}
	_ = n.conn.Close()
	n.open.RUnlock()
	select {}
}

// resultLine is the last answer on the connection of a lock. It has the exit status and the message of a coprocess for one lock.
func resultLine(err error) string {
	if err == nil {
		return "released"
	}
	status, reason := ExitFailed, err.Error()
	if own, ok := errors.AsType[*tool.StatusError](err); ok {
		status = own.Status
	}
	if advised, ok := errors.AsType[*tool.Advised](err); ok && advised.Advice != "" {
		reason += "; " + advised.Advice
	}
	return fmt.Sprintf("failed %d %s", status, text.EscapeLine(reason))
}

func sendLine(conn *net.UnixConn, line string) error {
	_ = conn.SetWriteDeadline(time.Now().Add(answerPatience)) // the write fails too then
	_, err := io.WriteString(conn, line+"\n")
	return err
}
