package line

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lock_gulmd/proto/host"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

const (
	// checkPatience covers a restart of the daemon. It is less than the helpers of scripts wait for a coprocess.
	checkPatience = 4 * time.Second
	// probePatience is how long a daemon has to show that it works, once the wait for a lock is over.
	probePatience = time.Second
	// notePatience is how long a release waits for an answer before it is noted in the run directory.
	notePatience = 250 * time.Millisecond
	// firstPause and longestPause are between two attempts to reach the daemon.
	firstPause, longestPause = 5 * time.Millisecond, 200 * time.Millisecond
)

// Client asks the node daemon. It repeats each request until that is answered, so a restart of the daemon fails none.
type Client struct {
	Socket string
	// Dial connects to a socket.
	Dial func(ctx context.Context, socket string) (net.Conn, error)
}

// NewClient returns the client for the socket that the environment names.
func NewClient() *Client {
	return &Client{Socket: cmp.Or(os.Getenv(names.SocketVariable), names.DefaultSocket), Dial: func(ctx context.Context, socket string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
}

// Path returns that of a file beside the socket.
func (c *Client) Path(elements ...string) string {
	return filepath.Join(filepath.Dir(c.Socket), filepath.Join(elements...))
}

// Grant is a lock that the caller has.
type Grant struct {
	Token uint64
	Slot  int
	// ID names it in later requests. It is also the name of its files in the run directory.
	ID string
	// Conn is that of the request. Closing it releases nothing. With --exec it tells the daemon that the command has started.
	Conn net.Conn
}

// Take returns when the lock is granted. If ctx ends first it withdraws the request. role is --exec=NAME, --parent=NAME, or none for a
// lock of the caller itself. onWait gets the holder's description if the flags have --verbose. The error is a *Failure.
func (c *Client) Take(ctx context.Context, o *Options, onWait func(why string), role ...string) (*Grant, error) {
	id := cmp.Or(o.ID, rand.Text())
	request := Join(slices.Concat([]string{Lock}, o.words(), role, []string{"--id=" + id})...)
	asking, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	if o.Has("wait") {
		go c.stopIfSilent(asking, max(o.Wait, timing.JobAnswer), stop)
	}
	answer, conn, err := c.ask(asking, request, onWait)
	if err == nil {
		g := &Grant{Conn: conn}
		if _, err = fmt.Sscanf(answer, Locked+" %d %d %s", &g.Token, &g.Slot, &g.ID); err == nil {
			return g, nil
		}
		_ = conn.Close()
		f := AsFailure(cmp.Or(parseResult(answer), err))
		if f.Status == StatusNotObtained {
			f.Status, f.IsSilent = o.ConflictStatus, o.Quiet
		}
		return nil, f
	}
	if ctx.Err() != nil { // the grant may have been on its way
		_, _ = c.Ask(timing.JobAnswer, Cancel, id)
	} else if asking.Err() != nil { // a daemon that is silent gets no more time
		_, _ = c.Ask(notePatience, Cancel, id)
	}
	f := AsFailure(err)
	if ctx.Err() == nil && asking.Err() != nil && host.IsDrained(c.Socket) { // the daemon would have said the same
		f = &Failure{Status: o.ConflictStatus, Reason: "this node is drained", Advice: DrainAdvice, IsSilent: o.Quiet}
	}
	f.Reason = fmt.Sprintf("lock %q in lockspace %q: %s", o.Lock, o.Lockspace, f.Reason)
	return nil, f
}

// stopIfSilent ends a limited wait if the daemon is away or hangs. One that works ends it itself, and knows the reason.
func (c *Client) stopIfSilent(ctx context.Context, wait time.Duration, stop context.CancelCauseFunc) {
	for pause := wait - probePatience; timing.Sleep(ctx, pause); pause = probePatience {
		if _, err := c.Ask(probePatience, Check, "-"); err != nil {
			stop(fmt.Errorf("no lock service within %v", wait))
		}
	}
}

// Check returns the answer to a check, which is Invalid if the daemon gives none in time.
func (c *Client) Check(id string) string {
	answer, err := c.Ask(checkPatience, Check, id)
	if err != nil {
		return Answer(Invalid, err.Error())
	}
	return answer
}

// End releases or cancels a lock. reason says why the work has failed, and is "" if it has not. The error is a *Failure.
func (c *Client) End(word, id, reason string) error {
	// Without the note, a lease would end a program that has stopped its work, and any lock would stay until the program exits.
	noted := make(chan struct{})
	late := time.AfterFunc(notePatience, func() {
		defer close(noted)
		c.note(id, map[string]string{Release: names.LogoutNote, Cancel: names.NoHoldNote}[word])
	})
	answer, err := c.Ask(timing.JobAnswer, word, id, text.Clip(reason, MaxLength/8))
	if !late.Stop() {
		<-noted
	}
	if err != nil {
		return err
	}
	return parseResult(answer)
}

// note tells the daemon and its guard of a release without a request. Without the file, they know no such lock.
func (c *Client) note(id, note string) {
	if f, err := os.OpenFile(c.Path(names.FamilyDir, id), os.O_WRONLY, 0); err == nil {
		_, _ = f.WriteString(note) // the request is repeated in any case
		_ = f.Close()
	}
}

// Ask returns the answer to a request that does not wait for a lock. The error is a *Failure.
func (c *Client) Ask(patience time.Duration, words ...string) (string, error) {
	ctx, cancel := context.WithTimeoutCause(context.Background(), patience, fmt.Errorf("no answer from the node daemon within %v", patience))
	defer cancel()
	answer, conn, err := c.ask(ctx, Join(words...), nil)
	if err == nil {
		_ = conn.Close()
	}
	return answer, err
}

// ask sends a request on one connection after the other, until it is answered. So no answer can be that to an earlier request.
func (c *Client) ask(ctx context.Context, request string, onWait func(string)) (string, net.Conn, error) {
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		conn, err := c.Dial(ctx, c.Socket)
		away := ""
		if err == nil {
			var answer string
			if answer, err = exchange(ctx, conn, request, onWait); err == nil {
				return answer, conn, nil
			}
			_ = conn.Close()
		} else {
			err, away = c.explainDial(err), ": the node daemon is not running or cannot log in yet, for example without quorum"
		}
		if f, isFinal := errors.AsType[*Failure](err); isFinal {
			return "", nil, f
		}
		if !timing.Sleep(ctx, pause) {
			return "", nil, &Failure{Status: StatusFailed, Reason: context.Cause(ctx).Error() + away, Advice: DaemonAdvice}
		}
	}
}

// explainDial returns a *Failure if no attempt can succeed: this user may not use the socket, or no daemon has begun to log in since the
// machine booted.
func (c *Client) explainDial(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return &Failure{Status: StatusFailed, Reason: fmt.Sprintf("this user may not use %s: add it to the group of the socket", c.Socket), Advice: SocketAdvice}
	}
	if host.IsDrained(c.Socket) {
		return err
	}
	for _, trace := range []string{"proof", "login", "ended"} {
		if _, missing := os.Stat(c.Path(trace)); !errors.Is(missing, fs.ErrNotExist) {
			return err
		}
	}
	reason := fmt.Sprintf("no node daemon listens at %s, and none was started there (systemctl start gulm_noded)", c.Socket)
	return &Failure{Status: StatusFailed, Reason: reason, Advice: DaemonAdvice}
}

func exchange(ctx context.Context, conn net.Conn, request string, onWait func(string)) (answer string, err error) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, _ = io.WriteString(conn, request+"\n") // a daemon that has closed the connection may have answered before
	answers := bufio.NewReader(conn)
	if first, err := answers.Peek(1); err == nil && first[0] == 0 { // the first frame of HTTP/2
		return "", &Failure{
			Status: StatusFailed, Reason: "the running node daemon is older than 0.7.0",
			Advice: "upgrade gulm_noded and restart it (systemctl restart gulm_noded); running jobs keep their locks",
		}
	}
	for {
		if answer, err = answers.ReadString('\n'); err != nil {
			return "", err
		}
		answer = strings.TrimSuffix(answer, "\n")
		why, waits := strings.CutPrefix(answer, Waiting+" ")
		if !waits {
			return answer, nil
		}
		onWait(why)
	}
}
