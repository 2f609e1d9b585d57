package systemd

import (
	"net"
	"os"
)

// NotifyEnv names the socket on which systemd expects the state of a service.
const NotifyEnv = "NOTIFY_SOCKET"

// Notify sends a state such as READY=1 to systemd. It does nothing and returns nil if
// systemd does not expect it.
func Notify(state string) error {
	name := os.Getenv(NotifyEnv)
	if name == "" {
		return nil
	}

	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write([]byte(state))
	return err
}
