package central

import (
	"encoding/binary"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// sizeofNfgenmsg is the size of the header that follows netlink's in each message of netfilter. It has the generation of the whole ruleset.
const sizeofNfgenmsg = 4

// readTable returns the kernel's description of one of the filter's tables, which changes with that table and with no other.
// The error is unix.ENOENT if the table or its chain is missing.
func readTable(family uint8) (string, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_NETFILTER)
	if err != nil {
		return "", os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)

	header := []byte{family, unix.NFNETLINK_V0, 0, 0}
	var all []byte
	for _, q := range []struct {
		kind, flags uint16
		attributes  []byte
	}{
		{unix.NFT_MSG_GETTABLE, unix.NLM_F_ACK, attribute(unix.NFTA_TABLE_NAME, filterTable)},
		{unix.NFT_MSG_GETCHAIN, unix.NLM_F_ACK, append(attribute(unix.NFTA_CHAIN_TABLE, filterTable), attribute(unix.NFTA_CHAIN_NAME, filterChain)...)},
		{unix.NFT_MSG_GETRULE, unix.NLM_F_DUMP, attribute(unix.NFTA_RULE_TABLE, filterTable)},
	} {
		request := slices.Concat(make([]byte, unix.SizeofNlMsghdr), header, q.attributes)
		binary.NativeEndian.PutUint32(request, uint32(len(request)))
		binary.NativeEndian.PutUint16(request[4:], unix.NFNL_SUBSYS_NFTABLES<<8|q.kind)
		binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST|q.flags)
		replies, err := ask(fd, request)
		if err != nil {
			return "", err
		}
		all = append(all, replies...)
	}
	return string(all), nil
}

// attribute encodes a string for netlink.
func attribute(kind uint16, text string) []byte {
	length := unix.SizeofNlAttr + len(text) + 1
	b := make([]byte, (length+unix.NLA_ALIGNTO-1)&^(unix.NLA_ALIGNTO-1))
	binary.NativeEndian.PutUint16(b, uint16(length))
	binary.NativeEndian.PutUint16(b[2:], kind)
	copy(b[unix.SizeofNlAttr:], text)
	return b
}

// ask returns the attributes of all replies to a request.
func ask(fd int, request []byte) (all []byte, err error) {
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return nil, os.NewSyscallError("sendto", err)
	}
	buffer := make([]byte, 8<<10) // the kernel fits the parts of a dump to it
	for {
		n, _, err := unix.Recvfrom(fd, buffer, unix.MSG_DONTWAIT) // the kernel has replied within the call before
		if err != nil {
			return nil, os.NewSyscallError("recvfrom", err)
		}
		messages, err := syscall.ParseNetlinkMessage(buffer[:n])
		if err != nil {
			return nil, err
		}
		for _, m := range messages {
			switch {
			case len(m.Data) < sizeofNfgenmsg:
				return nil, unix.EBADMSG
			case m.Header.Type != unix.NLMSG_ERROR && m.Header.Type != unix.NLMSG_DONE:
				all = append(all, m.Data[sizeofNfgenmsg:]...)
			case binary.NativeEndian.Uint32(m.Data) != 0:
				return nil, syscall.Errno(-binary.NativeEndian.Uint32(m.Data))
			default:
				return all, nil
			}
		}
	}
}
