package dlm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// This file has the protocol of libdlmcontrol, which dlm_tool uses: one request and its reply for each connection, as C structures of
// a 64-bit machine.
//
// The tool trusts its server. It overruns its stack if an error takes the place of the list of nodes in a status.

const (
	queryMagic, queryVersion = 0xd13cd13c, 0x10001
	// The commands that are answered.
	askSpace, askSpaces, askNodes, askStatus = 3, 5, 6, 13
	// The options of askNodes.
	listAll, listMembers, listNext = 1, 2, 3

	spaceJoins, spaceLeaves, spaceStopped        = 1, 2, 4
	waitsForQuorum, waitsForFence                = 2, 3
	nodeIsMember, nodeHasStarted, nodeNeedsFence = 1, 2, 8
	nodeDown                                     = 3
	statusOfDaemon, statusOfNode                 = 1, 2
	// maxStatusNodes is the size of arrays that the library fills without a check.
	maxStatusNodes = 64
)

// queryHeader is a request, or the start of a reply.
type queryHeader struct {
	Magic, Version, Command, Option, Length uint32
	// Data is the room for records in a request, 0 for any number. In a reply it is their number, or a negative errno.
	Data int32
	_    [8]byte
	Name [64]byte
}

type changeRecord struct{ Members, Joined, Removed, Failed, Wait, _, View, FirstView uint32 }

type spaceRecord struct {
	Completed, Next changeRecord
	Flags, ID       uint32
	Name            [68]byte
}

type nodeRecord struct {
	Number, Flags, Joined, _, Failure, _ uint32
	FailedAt, _                          int64
}

// answer returns the reply to a request. uptime is the time of the monotonic clock.
func (r queryState) answer(req queryHeader, uptime time.Duration) []byte {
	switch req.Command {
	case askStatus:
		return r.status(uptime)
	case askSpaces:
		records := make([]spaceRecord, len(r.spaces))
		for i, s := range r.spaces {
			records[i], _ = r.describe(s)
		}
		return req.list(len(records), records)
	case askSpace, askNodes:
		name, _, _ := bytes.Cut(req.Name[:], []byte{0})
		i := slices.IndexFunc(r.spaces, func(s spaceState) bool { return s.name == string(name) })
		if i < 0 {
			return req.reject(unix.ENOENT)
		}
		record, lists := r.describe(r.spaces[i])
		if req.Command == askSpace {
			return req.reply(0, record)
		}
		return req.list(len(lists[req.Option]), lists[req.Option])
	}
	return req.reject(unix.EOPNOTSUPP)
}

func (req queryHeader) reply(data int, body any) []byte {
	req.Version, req.Data, req.Length = queryVersion, int32(data), uint32(binary.Size(req)+binary.Size(body))
	return appendC(appendC(nil, req), body)
}

func (req queryHeader) list(count int, records any) []byte {
	if req.Data > 0 && count > int(req.Data) {
		return req.reject(unix.EOVERFLOW) // after E2BIG, dlm_tool would use that errno as the count
	}
	return req.reply(count, records)
}

// reject adds a text to the error, since dlm_tool before 4.3 ignores the error of a dump, and would print an empty one.
func (req queryHeader) reject(why unix.Errno) []byte {
	if req.Command == askStatus { // its reply has no header, and the library would take the errno for a length
		return nil
	}
	return req.reply(-int(why), fmt.Appendf(nil, "gulm_noded: %v; use gulm_tool\n", why))
}

// status lists this node and the members of its lockspaces. Without a master their states are unknown, so it lists none.
func (r queryState) status(uptime time.Duration) (reply []byte) {
	add := func(kind, number uint32, text string) {
		reply = appendC(reply, [7]uint32{0: kind, 2: number, 5: uint32(len(text) + 1)})
		reply = append(reply, text+"\x00"...)
	}
	// Without the last key, ocf:pacemaker:controld would take a wait for a fence for its own failure.
	add(statusOfDaemon, uint32(r.own), fmt.Sprintf("quorate=%d monotime=%d stateful_merge_wait=0", valueIf(r.quorate, 1), uptime/time.Second))
	if !r.quorate {
		return reply
	}
	byNumber := map[uint32]nodeRecord{uint32(r.own): {Number: uint32(r.own), Flags: nodeIsMember}}
	for _, s := range r.spaces {
		_, lists := r.describe(s)
		for _, n := range lists[listAll] {
			byNumber[n.Number] = n
		}
	}
	failedFirst := slices.SortedFunc(maps.Values(byNumber), func(a, b nodeRecord) int {
		return cmp.Or(cmp.Compare(b.Failure, a.Failure), cmp.Compare(a.Number, b.Number))
	})
	for _, n := range failedFirst[:min(len(failedFirst), maxStatusNodes)] {
		text := fmt.Sprintf("member=%d need_fencing=%d", n.Flags&nodeIsMember, valueIf(n.Flags&nodeNeedsFence != 0, 1))
		if n.Flags&nodeNeedsFence != 0 {
			text += fmt.Sprintf(" left_reason=nodedown fail_walltime=%d", n.FailedAt)
		}
		add(statusOfNode, n.Number, text)
	}
	return reply
}

func appendC(to []byte, value any) []byte {
	to, _ = binary.Append(to, binary.NativeEndian, value) // it fails only for a type without a fixed size
	return to
}
