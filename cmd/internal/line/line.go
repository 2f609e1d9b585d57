// Package line is the protocol in which scripts and "gulm_tool run" ask the node daemon for a lock: its words, the flags of a request,
// and a client. deploy/docs/scripts.md documents it, and it is stable. The package links neither gRPC nor the library, since a program
// that starts jobs must start quickly itself.
package line

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"

	"lock_gulmd/proto/text"
)

// The requests.
const (
	Lock    = "lock"
	Check   = "check"
	Release = "release"
	Cancel  = "cancel"
	// Await is for the parent of a command that has exited, and has its wait status. It is answered when the lock is free for other nodes, or with Kept.
	Await = "await"
)

// The answers.
const (
	Locked   = "locked"
	Waiting  = "waiting"
	Valid    = "valid"
	Invalid  = "invalid"
	Released = "released"
	Kept     = "kept"
	Failed   = "failed"
	Error    = "error"
)

// Exit statuses, as timeout and env have them.
const (
	// StatusNotObtained: the lock servers have said that the lock is not free, at the end of --wait. -E replaces it.
	StatusNotObtained = 124
	// StatusFailed: the lock was not granted for another reason, or was not valid at its release.
	StatusFailed = 125
)

// Remedies for callers of the node daemon. The general ones of gulm_tool are about lock servers and their certificates.
const (
	DaemonAdvice = "systemctl status gulm_noded shows whether the node daemon runs, and gulm_tool status whether the lock servers grant locks"
	DrainAdvice  = "run it on another node, or end the drain with gulm_tool node resume NODE"
	SocketAdvice = "check in gulm_noded.toml which users may use this socket and lockspace"
)

// NoResult is the reason of a release whose sender does not know whether the work has succeeded.
const NoResult = "unknown"

// NeedsParent is the reason of a failure; see Options.Alone.
const NeedsParent = "a job with a lease needs a parent"

// MaxLength bounds a request, in bytes. The longest valid one has a third of that.
const MaxLength = 8192

// ErrTooLong is the error of Reader.Next for a line that it has not read whole.
var ErrTooLong = fmt.Errorf("the line has more than %d bytes", MaxLength)

// Reader reads lines of limited length.
type Reader struct {
	in *bufio.Reader
	// isCut: the rest of a line that was too long comes first.
	isCut bool
}

// NewReader returns a Reader.
func NewReader(in io.Reader) *Reader {
	return &Reader{in: bufio.NewReaderSize(in, MaxLength+len("\r\n"))}
}

// Next returns a line without its end. After ErrTooLong it continues with the following one. A line without an end does not count, since
// its sender may have died in the middle.
func (r *Reader) Next() (string, error) {
	for {
		line, err := r.in.ReadSlice('\n')
		wasCut := r.isCut
		switch r.isCut = errors.Is(err, bufio.ErrBufferFull); {
		case err != nil && !r.isCut:
			return string(line), err
		case wasCut:
		case r.isCut:
			return "", ErrTooLong
		default:
			return strings.TrimSuffix(string(line[:len(line)-1]), "\r"), nil
		}
	}
}

// Join returns the line of a request.
func Join(words ...string) string {
	encoded := make([]string, len(words))
	for i, word := range words {
		encoded[i] = url.PathEscape(word)
	}
	return strings.Join(encoded, " ")
}

// Split returns the words of a request, of which there is at least one.
func Split(line string) (words []string, _ error) {
	for encoded := range strings.SplitSeq(line, " ") {
		word, err := url.PathUnescape(encoded)
		if err != nil {
			return nil, fmt.Errorf("the words are not percent-encoded: %w", err)
		}
		words = append(words, word)
	}
	return words, nil
}

// Answer returns the line of an answer that has a text.
func Answer(word, about string) string { return word + " " + text.EscapeLine(about) }

// Failure is an error with an exit status.
type Failure struct {
	Status int
	Reason string
	// Advice is "" for none.
	Advice string
	// IsUsage: the command line is wrong. IsSilent: only the status is to tell of it.
	IsUsage, IsSilent bool
}

func (f *Failure) Error() string { return f.Reason }

// Usage returns the Failure for a wrong command line or request.
func Usage(format string, args ...any) error {
	return &Failure{Status: StatusFailed, Reason: fmt.Sprintf(format, args...), IsUsage: true}
}

// AsFailure returns an error as a Failure, by default with StatusFailed.
func AsFailure(err error) *Failure {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f
	}
	return &Failure{Status: StatusFailed, Reason: err.Error()}
}

const beforeAdvice = "; what to do: "

// Result returns the last answer about a lock.
func Result(err error) string {
	if err == nil {
		return Released
	}
	f := AsFailure(err)
	return Answer(Failed, strconv.Itoa(f.Status)+" "+f.WithAdvice())
}

// WithAdvice returns the reason and the advice in one text.
func (f *Failure) WithAdvice() string {
	if f.Advice == "" {
		return f.Reason
	}
	return f.Reason + beforeAdvice + f.Advice
}

// parseResult is the reverse of Result. Any other answer is a failure too.
func parseResult(answer string) error {
	if answer == Released {
		return nil
	}
	word, about, _ := strings.Cut(answer, " ")
	number, reason, _ := strings.Cut(about, " ")
	status, err := strconv.Atoi(number)
	if word != Failed || err != nil {
		return &Failure{Status: StatusFailed, Reason: "the node daemon has answered: " + answer}
	}
	reason, advice, _ := strings.CutLast(reason, beforeAdvice)
	return &Failure{Status: status, Reason: reason, Advice: advice}
}
