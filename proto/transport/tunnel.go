package transport

import (
	"io"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// frameSize is the most data in one frame of a tunnel.
const frameSize = 32 << 10

// SendFrames sends what it reads into a tunnel, until either ends.
func SendFrames(send func(*gulmv1.TunnelFrame) error, from io.Reader) {
	for {
		data := make([]byte, frameSize) // gRPC may keep a message
		n, err := from.Read(data)
		if n > 0 && send(&gulmv1.TunnelFrame{Data: data[:n]}) != nil || err != nil {
			return
		}
	}
}

// ReceiveFrames writes what comes out of a tunnel, until either ends. It then closes to.
func ReceiveFrames(to io.WriteCloser, receive func() (*gulmv1.TunnelFrame, error)) {
	defer to.Close()
	for {
		frame, err := receive()
		if err != nil {
			return
		}
		if _, err := to.Write(frame.GetData()); err != nil {
			return
		}
	}
}
