package election

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// Servers tell each other more than raft's messages have room for: how far a disk
// can be trusted. Such a note travels behind the address in the header of a
// message, with its length at the end. It is taken off before raft sees the message.
// Later versions may add fields at the end of a note: a reader skips those that it does
// not know, and takes those that are missing for zero.

// electionKind says what an election rests on.
type electionKind uint8

const (
	// electNormal: trusted servers are a majority.
	electNormal electionKind = iota
	// electComplete: so many servers agree that the candidate has every committed entry, although one disk may have forgotten it.
	electComplete
	// electDoubt: a majority agrees, doubtful servers among them, and has confirmed no master
	// for a whole expiry. Committed entries may be lost.
	electDoubt
	// electNow: the candidate stands as soon as a majority has promised its votes. Of RequestPreVote only.
	electNow
)

// requestNote goes with a request.
type requestNote struct {
	Kind    electionKind    // of RequestVote and RequestPreVote
	Trusted storage.StartID // the leader declares the server of this start trusted
	// Probe, with a heartbeat: the receiver makes a synced write before it answers.
	Probe bool
	// RoundTrip and Sync, of AppendEntries, are the latencies that the follower must expect of the voters in the next election.
	RoundTrip, Sync time.Duration
}

// answerNote goes with an answer.
type answerNote struct {
	Start   uint64          // number of the sender's start
	StartID storage.StartID // its ID
	// Trusted: the sender's disk has forgotten nothing that matters.
	Trusted bool
	// Counts: the acknowledgement in this answer may be counted for a majority.
	Counts bool
	Term   uint64           // the sender's current term
	End    storage.Position // the end of its log
	// Silent is the time since the sender last confirmed a master with an
	// acknowledgement that counted, or since its start.
	Silent time.Duration
	// Applied and Digest are the last command that the sender's machine has applied, and
	// the machine's digest there. Only in answers to the leader.
	Applied, Digest uint64
	// Node: a node daemon is logged in on the sender's machine, or has ended without a logout. Only
	// in answers to the leader.
	Node bool
	// Unproven: the sender's disk may have forgotten who has a vote.
	Unproven bool
	// Space is the free space of the sender's data directory.
	Space storage.Space
	// Reach is what the sender knows about the ports of the others. Only in answers to the leader.
	Reach ReachReport
	// Seen is the newest position that a process on the sender's machine has seen. Only in answers to the leader, and unless Node.
	Seen storage.Position
	// Sync is how long a synced write takes on the sender, 0 if unknown. Only in answers to the leader and to pre-votes.
	Sync time.Duration
	// Stalled: the sender has given up a term in which only doubtful servers stored entries; see stall.
	Stalled bool
	// Newcomer is as in Standing.
	Newcomer bool
	// Boot is that of the sender's machine. Only in answers to the leader.
	Boot Boot
	// Closer: the sender reaches a majority much sooner than it reaches the leader. Only in answers to the leader.
	Closer bool
}

var errNoNote = errors.New("message without a note: it is from no server of this protocol")

func (n requestNote) encode() []byte { return encodeNote(&n) }

func (n answerNote) encode() []byte { return encodeNote(&n) }

// encodeNote takes a pointer: for a value, encoding/binary looks up the name of every field, which costs more than the encoding.
func encodeNote(n any) []byte {
	b := appendFixed(nil, n)
	return binary.BigEndian.AppendUint16(b, uint16(len(b)))
}

// appendFixed appends a struct whose fields all have a fixed size.
func appendFixed(b []byte, v any) []byte {
	b, err := binary.Append(b, binary.BigEndian, v)
	if err != nil {
		panic(err) // another kind of field
	}
	return b
}

// withNote returns h with a note behind its address. h's memory is not changed: raft
// shares it between goroutines.
func withNote(h raft.RPCHeader, note []byte) raft.RPCHeader {
	addr := make([]byte, 0, len(h.Addr)+len(note))
	h.Addr = append(append(addr, h.Addr...), note...)
	return h
}

// takeNote takes the note off h's address and reads it into n, a pointer to a struct whose
// fields all have a fixed size.
func takeNote(h *raft.RPCHeader, n any) error {
	end := len(h.Addr) - 2
	if end < 0 {
		return errNoNote
	}
	at := end - int(binary.BigEndian.Uint16(h.Addr[end:]))
	if at < 0 {
		return errNoNote
	}

	known := make([]byte, binary.Size(n))
	copy(known, h.Addr[at:end])
	h.Addr = h.Addr[:at:at]
	_, err := binary.Decode(known, binary.BigEndian, n)
	return err
}

func takeRequestNote(h *raft.RPCHeader) (n requestNote, err error) {
	err = takeNote(h, &n)
	return n, err
}

func takeAnswerNote(h *raft.RPCHeader) (n answerNote, err error) {
	err = takeNote(h, &n)
	return n, err
}
