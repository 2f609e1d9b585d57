package host

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Errors of FindSocket.
var (
	ErrNoSocket     = errors.New("its socket is not in the table of this network namespace")
	ErrSocketClosed = errors.New("its socket is closed")
)

// SocketTries is how often a table is read before ErrNoSocket counts. The table is no snapshot: a line can be missing while
// other sockets come and go.
const SocketTries = 5

// Socket is a line of /proc/net/tcp or tcp6.
type Socket struct {
	// UID is that of the user who has created it, as the reader's user namespace sees it.
	UID uint32
	// Established is false once either side has shut it down.
	Established bool
}

// FindSocket returns the open socket with these addresses. The table tcp6 has IPv4 addresses in their mapped form.
func FindSocket(table io.Reader, local, remote netip.AddrPort) (Socket, error) {
	const (
		localField, remoteField, stateField, userField, inodeField = 1, 2, 3, 7, 9
		established                                                = "01"
	)
	from, to := TableAddress(local), TableAddress(remote)
	lines := bufio.NewScanner(table)
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		if len(f) <= inodeField || f[localField] != from || f[remoteField] != to {
			continue
		}
		// The table shows root for a socket that was closed, but no inode.
		if f[inodeField] == "0" {
			return Socket{}, ErrSocketClosed
		}
		uid, err := strconv.ParseUint(f[userField], 10, 32)
		return Socket{UID: uint32(uid), Established: f[stateField] == established}, err
	}
	return Socket{}, errors.Join(ErrNoSocket, lines.Err())
}

// TableAddress returns an address as those tables have it.
func TableAddress(a netip.AddrPort) string {
	var text []byte
	for word := range slices.Chunk(a.Addr().AsSlice(), 4) {
		text = fmt.Appendf(text, "%08X", binary.NativeEndian.Uint32(word))
	}
	return fmt.Sprintf("%s:%04X", text, a.Port())
}
