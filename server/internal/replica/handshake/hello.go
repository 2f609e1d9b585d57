package handshake

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strings"

	"lock_gulmd/server/internal/replica/storage"
)

// Every connection between servers begins with an exchange, before raft sees it:
//
//	dialer   -> hello
//	acceptor -> hello, verdict
//	dialer   -> verdict
//
// A message is magic, version, kind, the length of its body (2 bytes), body, and
// a CRC32C of all that. It is read with a time limit and at most helloMax bytes.
const (
	HelloMagic   = "GLMR"
	helloVersion = 2
	helloHeadLen = len(HelloMagic) + 1 + 1 + 2
	helloMax     = 8192

	KindHello   = 1
	KindVerdict = 2
)

// The body of a hello ends in fields: number, length (2 bytes), value. A reader skips
// the numbers that it does not know, so that later versions can add some.
const (
	fieldRoster = iota + 1 // cluster ID, version
	fieldDisk              // generation, server; one for each disk in the roster
	fieldOrigin            // when the disk was first used, on which host
	fieldFormer            // name of the cluster that the server belonged to
	fieldLevel             // level, release

	fieldUnused  = 9  // nothing uses locks on the machine of a server with an empty disk; no value
	fieldDir     = 10 // the data directory
	fieldAddress = 11 // where the server listens
)

// Limits of names and of the configuration digest, in bytes.
const (
	MaxName   = 255
	MaxDigest = 1024
)

// Roster lists the disks that take part in a cluster. The first one is drawn at the
// founding, before there is a log; each later one comes from a command in the log.
type Roster struct {
	// Cluster is drawn at the founding: 16 random bytes, in hexadecimal. Servers with
	// different ones never talk to each other, also if their clusters have one name.
	Cluster string `json:"cluster"`
	// Version is 0 for the roster of the founding, and grows with each command.
	Version uint64 `json:"version"`
	// Disks has the generation of each server's disk, 16 random bytes in hexadecimal.
	Disks map[string]string `json:"disks"`
}

// Hello identifies a server and its disk.
type Hello struct {
	Cluster    string
	Server     string
	Target     string // name of the server that the sender wants to reach
	Generation storage.Generation
	Starts     uint64
	StartIDs   []storage.StartID // newest first, at least one
	Digest     string

	Roster  Roster // as far as this server knows it; zero if its disk is empty
	Created int64  // when the disk was first used, unix milliseconds
	Host    string // name of the host on which that was
	Former  string // cluster that the server belonged to, if its disk is empty nevertheless
	Unused  bool   // nothing uses locks on the server's machine; only known if its disk is empty

	Level   uint32 // as in Config
	Release string
	Dir     string // the data directory, for display; at most maxName bytes are sent
	Address string // where other servers reach it
}

// VerdictCode says why a connection is refused.
type VerdictCode uint8

// The codes of a verdict. All but VerdictOK name what does not match. They are sent as numbers.
const (
	VerdictOK VerdictCode = iota
	verdictProtocol
	VerdictCluster
	VerdictServer
	VerdictConfig
	VerdictNewDisk
	VerdictOldDisk
	VerdictUnfounded // neither server belongs to a cluster yet
	VerdictBusy
	VerdictNewServer // the server is to be added, and waits for the master to let it in
	VerdictLevel
	verdictEnd // one beyond the last
)

// verdictFields has the values of Mismatch.Field.
var verdictFields = [verdictEnd]string{"", "protocol", "cluster", "server", "config", "disk", "disk", "", "", "", "level"}

// Field returns the value of Mismatch.Field for a refusal; "" for one that only a later
// version knows.
func (c VerdictCode) Field() string {
	if c >= verdictEnd {
		return ""
	}
	return verdictFields[c]
}

// IsOrdinary reports whether a refusal is part of a founding, or of the start of a new server.
func (c VerdictCode) IsOrdinary() bool { return c == VerdictUnfounded || c == VerdictNewServer }

// Verdict answers a hello.
type Verdict struct {
	Code VerdictCode
	Text string
}

var (
	errBadHello = errors.New("not a server of this protocol")
	// ErrNotYet: the two servers wait for the founding of their cluster, or one to be let in.
	ErrNotYet = errors.New("the server has not joined yet")
)

// maxVerdictText bounds the reason, in bytes.
const maxVerdictText = 512

func appendString(b []byte, s string) []byte {
	b = binary.BigEndian.AppendUint16(b, uint16(len(s)))
	return append(b, s...)
}

// Encode returns the body of a message of KindHello.
func (h Hello) Encode() []byte {
	var b []byte
	b = appendString(b, h.Cluster)
	b = appendString(b, h.Server)
	b = appendString(b, h.Target)
	b = append(b, h.Generation[:]...)
	b = binary.BigEndian.AppendUint64(b, h.Starts)
	b = append(b, byte(len(h.StartIDs)))
	for _, l := range h.StartIDs {
		b = append(b, l[:]...)
	}
	return h.appendFields(appendString(b, h.Digest))
}

func (h Hello) appendFields(b []byte) []byte {
	field := func(number byte, value []byte) {
		b = append(b, number)
		b = appendString(b, string(value))
	}

	if h.Roster.Cluster != "" {
		field(fieldRoster, binary.BigEndian.AppendUint64(decodeID(h.Roster.Cluster), h.Roster.Version))
	}
	for _, server := range slices.Sorted(maps.Keys(h.Roster.Disks)) {
		field(fieldDisk, append(decodeID(h.Roster.Disks[server]), server...))
	}
	if h.Created != 0 || h.Host != "" {
		field(fieldOrigin, append(binary.BigEndian.AppendUint64(nil, uint64(h.Created)), h.Host...))
	}
	if h.Former != "" {
		field(fieldFormer, []byte(h.Former))
	}
	if h.Unused {
		field(fieldUnused, nil)
	}
	if h.Level != 0 {
		field(fieldLevel, append(binary.BigEndian.AppendUint32(nil, h.Level), h.Release...))
	}
	if h.Dir != "" {
		field(fieldDir, []byte(h.Dir[:min(len(h.Dir), MaxName)]))
	}
	if h.Address != "" {
		field(fieldAddress, []byte(h.Address))
	}
	return b
}

// decodeID returns the 16 bytes of a cluster ID or a disk's generation.
func decodeID(text string) []byte {
	var id storage.Generation
	b, _ := hex.DecodeString(text)
	copy(id[:], b)
	return id[:]
}

// cursor decodes a message; after the first fault it returns zeros.
type cursor struct {
	b   []byte
	bad bool
}

func (c *cursor) take(n int) []byte {
	if c.bad || n > len(c.b) {
		c.bad = true
		return make([]byte, n)
	}
	out := c.b[:n]
	c.b = c.b[n:]
	return out
}

func (c *cursor) text(limit int) string {
	n := int(binary.BigEndian.Uint16(c.take(2)))
	if n > limit {
		c.bad = true
		return ""
	}
	return string(c.take(n))
}

func decodeHello(body []byte) (Hello, error) {
	c := &cursor{b: body}
	h := Hello{Cluster: c.text(MaxName), Server: c.text(MaxName), Target: c.text(MaxName)}
	copy(h.Generation[:], c.take(len(h.Generation)))
	h.Starts = binary.BigEndian.Uint64(c.take(8))

	n := int(c.take(1)[0])
	if n < 1 || n > storage.MaxStartIDs || uint64(n) > h.Starts {
		c.bad = true
		n = 0
	}
	h.StartIDs = make([]storage.StartID, n)
	for i := range h.StartIDs {
		copy(h.StartIDs[i][:], c.take(len(storage.StartID{})))
	}

	h.Digest = c.text(MaxDigest)
	for !c.bad && len(c.b) > 0 {
		number := c.take(1)[0]
		h.setField(number, &cursor{b: []byte(c.text(len(c.b)))})
	}
	if c.bad || h.Cluster == "" || h.Server == "" {
		return Hello{}, fmt.Errorf("%w: malformed hello", errBadHello)
	}
	return h, nil
}

// setField takes a field's value. What is too short leaves zeros, which no roster
// contains.
func (h *Hello) setField(number byte, value *cursor) {
	switch number {
	case fieldRoster:
		h.Roster.Cluster = hex.EncodeToString(value.take(len(storage.Generation{})))
		h.Roster.Version = binary.BigEndian.Uint64(value.take(8))
	case fieldDisk:
		disk := hex.EncodeToString(value.take(len(storage.Generation{})))
		if h.Roster.Disks == nil {
			h.Roster.Disks = map[string]string{}
		}
		h.Roster.Disks[string(value.b)] = disk
	case fieldOrigin:
		h.Created = int64(binary.BigEndian.Uint64(value.take(8)))
		h.Host = string(value.b)
	case fieldDir:
		h.Dir = strings.ToValidUTF8(string(value.b), "?")
	case fieldAddress:
		h.Address = string(value.b)
	case fieldFormer:
		h.Former = string(value.b)
	case fieldUnused:
		h.Unused = true
	case fieldLevel:
		h.Level = binary.BigEndian.Uint32(value.take(4))
		h.Release = string(value.b)
	}
}

// Encode returns the body of a message of KindVerdict.
func (v Verdict) Encode() []byte {
	return appendString([]byte{byte(v.Code)}, v.Text[:min(len(v.Text), maxVerdictText)])
}

func decodeVerdict(body []byte) (Verdict, error) {
	c := &cursor{b: body}
	v := Verdict{Code: VerdictCode(c.take(1)[0]), Text: c.text(maxVerdictText)}
	if c.bad {
		return Verdict{}, fmt.Errorf("%w: malformed verdict", errBadHello)
	}
	return v, nil
}

// EncodeMessage puts body into a message.
func EncodeMessage(kind byte, body []byte) []byte {
	b := make([]byte, 0, helloHeadLen+len(body)+4)
	b = append(b, HelloMagic...)
	b = append(b, helloVersion, kind)
	b = binary.BigEndian.AppendUint16(b, uint16(len(body)))
	b = append(b, body...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, storage.Castagnoli))
}

// readMessage reads one message of the wanted kind and returns its body. It
// reads not a byte more, and no more than helloMax.
func readMessage(r io.Reader, kind byte) ([]byte, error) {
	head := make([]byte, helloHeadLen, helloHeadLen+64)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, err
	}

	if string(head[:len(HelloMagic)]) != HelloMagic {
		return nil, errBadHello
	}
	if v := head[len(HelloMagic)]; v != helloVersion {
		return nil, fmt.Errorf("%w: the peer uses protocol version %d, this server %d", errBadHello, v, helloVersion)
	}
	if head[len(HelloMagic)+1] != kind {
		return nil, fmt.Errorf("%w: message of kind %d where %d was due", errBadHello, head[len(HelloMagic)+1], kind)
	}

	n := int(binary.BigEndian.Uint16(head[helloHeadLen-2:]))
	if n+helloHeadLen+4 > helloMax {
		return nil, fmt.Errorf("%w: message of %d bytes", errBadHello, n)
	}
	msg := append(head, make([]byte, n+4)...)
	if _, err := io.ReadFull(r, msg[helloHeadLen:]); err != nil {
		return nil, err
	}

	end := helloHeadLen + n
	if crc32.Checksum(msg[:end], storage.Castagnoli) != binary.BigEndian.Uint32(msg[end:]) {
		return nil, fmt.Errorf("%w: checksum differs", errBadHello)
	}
	return msg[helloHeadLen:end], nil
}

// ReadHello reads one message, which must be a hello.
func ReadHello(r io.Reader) (Hello, error) {
	b, err := readMessage(r, KindHello)
	if err != nil {
		return Hello{}, err
	}
	return decodeHello(b)
}

// ReadVerdict reads one message, which must be a verdict.
func ReadVerdict(r io.Reader) (Verdict, error) {
	b, err := readMessage(r, KindVerdict)
	if err != nil {
		return Verdict{}, err
	}
	return decodeVerdict(b)
}
