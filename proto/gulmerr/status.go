package gulmerr

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lock_gulmd/proto/text"
)

// Domain marks the ErrorInfo of this package.
const Domain = "gulm"

// Keys of the metadata that errors carry.
const (
	// MetaMaster names the master, with ErrNotMaster.
	MetaMaster = "master"
	// MetaAddress is the master's address for nodes and tools, with ErrNotMaster.
	MetaAddress = "address"
	// MetaIncarnation is the incarnation of the node that blocks a login, with
	// ErrStaleIncarnation and ErrNotFenced.
	MetaIncarnation = "incarnation"
	// MetaClusterLease is the lease of a leases-only cluster, such as "30s", with the ErrNoFence of client.RunLocked.
	MetaClusterLease = "cluster_lease"
	// MetaCatchingUp names the lock servers that are catching up, with an ErrLastQuorum that ends when
	// they have.
	MetaCatchingUp = "catching_up"
	// MetaAdmittedDisk is the generation of the admitted disk that a server runs on, with the ErrWrongState of a
	// ReplaceServer that has nothing to replace.
	MetaAdmittedDisk = "admitted_disk"
	// MetaKilled is set in the ErrNotPending of EndJob if the holder with that token is gone because it got SIGKILL after an order.
	MetaKilled = "killed"
)

// Error is a sentinel with details: a message for people and data for programs. It
// wraps the sentinel, so errors.Is finds it.
type Error struct {
	// Sentinel is one of this package's errors.
	Sentinel error
	// Message replaces the sentinel's text for people; may be empty.
	Message string
	// Meta is for programs; keys are the Meta constants. May be nil.
	Meta map[string]string
}

// Error returns the message, or the sentinel's text if there is none.
func (e *Error) Error() string {
	if e.Message == "" {
		return e.Sentinel.Error()
	}
	return e.Message
}

// Unwrap returns the sentinel.
func (e *Error) Unwrap() error { return e.Sentinel }

// New returns an *Error of the sentinel with a formatted message, which should
// name its subject and the remedy.
func New(sentinel error, format string, args ...any) *Error {
	return &Error{Sentinel: sentinel, Message: fmt.Sprintf(format, args...)}
}

// NotMaster returns an ErrNotMaster that names the master and its address. Both are
// empty if this server knows no master.
func NotMaster(master, address string) *Error {
	e := &Error{Sentinel: ErrNotMaster, Meta: map[string]string{}}
	if master == "" {
		e.Message = "this server is not the master and knows none at the moment"
		return e
	}
	e.Message = "this server is not the master, " + master + " at " + address + " is"
	e.Meta[MetaMaster] = master
	e.Meta[MetaAddress] = address
	return e
}

// Meta returns the metadata value of the first *Error in err's chain, or "".
func Meta(err error, key string) string {
	var e *Error
	if errors.As(err, &e) {
		return e.Meta[key]
	}
	return ""
}

// Lookup returns the row of the sentinel that err wraps, and false when it wraps none.
// Of sentinels that wrap each other it is the most specific one, which comes later.
func Lookup(err error) (Entry, bool) {
	for _, row := range slices.Backward(table) {
		if errors.Is(err, row.Err) {
			return row, true
		}
	}
	return Entry{}, false
}

// FromReason returns the sentinel of a received reason; ErrInternal for one that this
// version does not know.
func FromReason(reason string) error {
	for _, row := range table {
		if row.Reason == reason {
			return row.Err
		}
	}
	return ErrInternal
}

// ToStatus returns err as a gRPC status error with an ErrorInfo of this package.
// Errors without a sentinel become INTERNAL and lose their text, which may hold
// secrets; the server logs it. nil stays nil.
func ToStatus(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, context.Canceled) {
		return status.Error(codes.Canceled, "cancelled")
	}
	contention := errors.Is(err, ErrTimedOut) && !errors.Is(err, ErrUnavailable)
	if errors.Is(err, context.DeadlineExceeded) && !contention {
		err = &Error{Sentinel: ErrUnavailable, Message: "timed out without an answer"}
	}

	row, known := Lookup(err)
	message := text.Valid(err.Error()) // or the status would lose the reason
	if !known {
		row, _ = Lookup(ErrInternal)
		message = ErrInternal.Error()
	}

	info := &errdetails.ErrorInfo{Reason: row.Reason, Domain: Domain}
	var e *Error
	if errors.As(err, &e) {
		info.Metadata = e.Meta
	}
	st, detailErr := status.New(row.Code, message).WithDetails(info)
	if detailErr != nil {
		return status.Error(row.Code, message)
	}
	return st.Err()
}

// FromStatus turns the error of a gRPC call into one that errors.Is understands. It
// wraps the sentinel of the reason, if the error has one; otherwise ErrUnavailable for
// a failed connection, the context's error for a call that was given up, and so on by
// the gRPC code. It also wraps err, so status.Code still works on it. nil stays nil.
func FromStatus(err error) error {
	if err == nil {
		return nil
	}
	st, ok := status.FromError(err)
	if !ok {
		return err
	}

	for _, d := range st.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetDomain() == Domain {
			return &remote{Error{FromReason(info.GetReason()), st.Message(), info.GetMetadata()}, err}
		}
	}
	return &remote{Error{errorOf(st.Code()), st.Message(), nil}, err}
}

// errorOf returns the error for the code of a status without a reason: one that was
// made by gRPC itself, or by a proxy.
func errorOf(code codes.Code) error {
	switch code {
	case codes.Canceled:
		return context.Canceled
	case codes.DeadlineExceeded:
		return context.DeadlineExceeded
	case codes.Unavailable:
		return ErrUnavailable
	case codes.ResourceExhausted:
		return ErrLimit
	case codes.Unimplemented:
		return ErrVersion
	}
	return ErrInternal
}

// remote is an Error that was received from a server, with its status.
type remote struct {
	err    Error
	status error
}

// Error returns the message of the server.
func (r *remote) Error() string { return r.err.Error() }

// Unwrap lets errors.Is and errors.As find the Error as well as the status.
func (r *remote) Unwrap() []error { return []error{&r.err, r.status} }

// GRPCStatus lets status.FromError find the status.
func (r *remote) GRPCStatus() *status.Status { return status.Convert(r.status) }

// ExitCode returns the exit code for a command that ends with err.
func ExitCode(err error) int {
	switch row, ok := Lookup(err); {
	case err == nil:
		return ExitOK
	case ok:
		return row.Exit
	case errors.Is(err, context.DeadlineExceeded):
		return ExitNoQuorum
	default:
		return ExitFailed
	}
}
