package settings

import (
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc/grpclog"

	"lock_gulmd/proto/logqueue"
)

// StartLog returns the handler of a daemon's log, for settings that have passed CheckLog. It also redirects to the queue
// what libraries would write to standard error, so it must be called before gRPC is used.
func StartLog(q *logqueue.Queue, level, format string) slog.Handler {
	// The runtime would end the process when the reader has gone. Child processes would inherit signal.Ignore.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)

	handler := q.Handler(func(w io.Writer) slog.Handler { return LogHandler(w, level, format) })
	slog.SetDefault(slog.New(handler)) // also for package log
	grpclog.SetLoggerV2(newGRPCLog(q))
	return handler
}

// grpcLog is gRPC's default logger, writing to a queue.
type grpcLog struct {
	grpclog.LoggerV2
	queue *logqueue.Queue
}

func newGRPCLog(q *logqueue.Queue) grpcLog {
	infos, warnings, errs := io.Discard, io.Discard, io.Discard // each also gets the more severe lines
	switch strings.ToLower(os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL")) {
	case "info":
		infos = q
	case "warning":
		warnings = q
	case "error", "":
		errs = q
	}
	verbosity, _ := strconv.Atoi(os.Getenv("GRPC_GO_LOG_VERBOSITY_LEVEL"))
	return grpcLog{grpclog.NewLoggerV2WithVerbosity(infos, warnings, errs, verbosity), q}
}

// Fatalln gets the fatal errors of all of gRPC's components.
func (l grpcLog) Fatalln(args ...any) {
	l.Errorln(args...)
	l.queue.Flush(time.Second)
	os.Exit(1)
}
