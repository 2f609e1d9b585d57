package runcmd

import (
	"time"

	"golang.org/x/sys/unix"
)

// requests is the standard input of a coprocess.
type requests struct{ caller caller }

// Read returns errInputEnded, or errCallerExited once it has returned all that the caller has written: a child may have inherited
// the pipe. It repeats a call that fails, since that is no word of the caller.
func (r requests) Read(p []byte) (int, error) {
	for {
		exited, patience := r.caller.hasExited(), exitPeriod
		if exited {
			patience = 0
		}
		if pollInput(patience) != 0 {
			switch n, err := unix.Read(0, p); {
			case err != nil:
				time.Sleep(exitPeriod)
			case n == 0:
				return 0, errInputEnded
			default:
				return n, nil
			}
		}
		if exited {
			return 0, errCallerExited
		}
	}
}

// pollInput returns the events of standard input, 0 if there are none in time.
func pollInput(patience time.Duration) int16 {
	input := []unix.PollFd{{Events: unix.POLLIN | unix.POLLRDHUP}}
	_, _ = unix.Poll(input, int(patience.Milliseconds())) // a failure leaves no events
	return input[0].Revents
}

// isInputShutDown reports whether the input has ended by shutdown(2), which no exit does. Over TCP, a close looks the same.
func isInputShutDown() bool {
	domain, err := unix.GetsockoptInt(0, unix.SOL_SOCKET, unix.SO_DOMAIN)
	return err == nil && domain == unix.AF_UNIX && pollInput(0)&(unix.POLLRDHUP|unix.POLLHUP) == unix.POLLRDHUP
}
