package status

import (
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/logqueue"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/config"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Config has the sources of a Model. All fields are required unless they say otherwise.
type Config struct {
	// Server is this server's name, Version that of its binary.
	Server, Version string
	// Level returns the newest level that the binary supports.
	Level func() uint32

	Machine Machine
	Master  Master
	Replica Replica
	Hub     Hub
	// Addresses has where the servers answer; may be nil.
	Addresses *config.AddressBook

	// Cluster returns the configuration that this server uses at present.
	Cluster func() *ccs.Config
	// Configured returns its version, and the settings in which the files of this machine differ.
	Configured func() (version uint64, differing []string)
	// Warnings returns its warnings; may be nil.
	Warnings func() []ccs.Fault
	// KeyID names the key of its secrets.
	KeyID func() string

	// Refusals describes the other servers that refuse this one or are refused by it.
	Refusals func() []string
	// RefusalReasons has the reasons in those sentences, by server. It may be nil.
	RefusalReasons func() map[string]string
	// Faults returns those of the daemon's own files; may be nil.
	Faults func() []string
	// LogQueues are the queues of the daemon's log, if any.
	LogQueues []*logqueue.Queue

	// Credentials and Revocations return those of this server. They are nil in development mode.
	Credentials func() *identity.Credentials
	Revocations func() *gulmv1.RevocationStatus
	// CertificateEnds returns when a caller's certificate expires, in unix milliseconds; 0 if it has shown none.
	CertificateEnds func(identity.ID) int64
}

// Machine has the state that this server has applied; see machine.Machine.
type Machine interface {
	View(func(*state.State))
	EventsAfter(index uint64) []state.Event
}

// Replica knows the log and the other servers; see replica.Replica.
type Replica interface {
	Status() replica.Status
	CutOff(server string) []string
	Latencies() map[string]replica.Latency
	Moving() []replica.Peer
	LogSize() (size, limit uint64)
}

// Hub knows which sessions have a stream; see outbox.Hub.
type Hub interface {
	Attached(session uint64) bool
}

// Master has the queries of master.Master that every server can answer. What only the master knows is in its term. A query takes that
// once and passes it down; it is nil on any other server.
type Master interface {
	Current() *master.Term
	leadership
	fencing
}

// leadership says whether this server grants locks, and why not.
type leadership interface {
	Serving() bool
	Disagreement() *diagnosis.Disagreement
	MissingServers() []string
	ServerChanges() []*gulmv1.Wait
	Counters() map[string]uint64
	TimeLeft(s *state.State, until int64) time.Duration
}

// fencing knows what delays a fence, or the login after it.
type fencing interface {
	Refine(fence.Plan) fence.Plan
	Judge(fence.Plan, *member.Node) fence.Plan
	QuorumWithout(node string, away []string) bool
	LoginBlockedFor(*state.State, *member.Node) (time.Duration, bool)
}

// Model describes one server and its cluster. It is safe for concurrent use.
type Model struct {
	cfg        Config
	started    time.Time
	history    waitHistory
	outages    outages
	slowness   slowness
	rejections rejections
	steadiness steadiness
	sightings  sightings
}

// New returns a Model. The server's uptime counts from this call.
func New(cfg Config) *Model { return &Model{cfg: cfg, started: time.Now()} }
