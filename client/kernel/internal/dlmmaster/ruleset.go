package dlmmaster

import (
	"encoding/binary"
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// sizeofNfgenmsg is the size of the header that follows netlink's in each message of netfilter.
const sizeofNfgenmsg = 4

// rulesetGeneration returns a number that changes with each change to any table of nftables.
func rulesetGeneration() (uint32, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_NETFILTER)
	if err != nil {
		return 0, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)

	request := make([]byte, unix.SizeofNlMsghdr+sizeofNfgenmsg)
	binary.NativeEndian.PutUint32(request, uint32(len(request)))
	binary.NativeEndian.PutUint16(request[4:], unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETGEN)
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST)
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return 0, os.NewSyscallError("sendto", err)
	}
	reply := make([]byte, 256)
	n, _, err := unix.Recvfrom(fd, reply, unix.MSG_DONTWAIT) // the kernel has replied within sendto
	if err != nil {
		return 0, os.NewSyscallError("recvfrom", err)
	}
	return parseGeneration(reply[:n])
}

// parseGeneration reads the reply to NFT_MSG_GETGEN.
func parseGeneration(reply []byte) (uint32, error) {
	body := reply[min(unix.SizeofNlMsghdr, len(reply)):]
	switch {
	case len(body) < sizeofNfgenmsg+unix.SizeofNlAttr+4:
	case binary.NativeEndian.Uint16(reply[4:]) == unix.NLMSG_ERROR:
		return 0, syscall.Errno(-binary.NativeEndian.Uint32(body))
	case binary.NativeEndian.Uint16(body[sizeofNfgenmsg+2:]) == unix.NFTA_GEN_ID:
		return binary.BigEndian.Uint32(body[sizeofNfgenmsg+unix.SizeofNlAttr:]), nil
	}
	return 0, errors.New("the reply has no generation")
}
