package rigtest

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// Machine is the state machine of a replica, with faults.
type Machine struct {
	*machine.Machine
	Hub  *outbox.Hub
	Disk *replica.Memory
	// Skew is added to the digest that the server reports.
	Skew atomic.Uint64
	// Daemon is whether the server says that a node daemon runs beside it, and Failed whether it has stopped itself.
	Daemon, Failed atomic.Bool
	// SeenTerm and SeenIndex are the log position of its machine.
	SeenTerm, SeenIndex atomic.Uint64

	// replica is nil while the server is stopped.
	replica *replica.Replica
	// applying is called before each command is applied.
	applying atomic.Pointer[func(state.Command)]
}

// Apply applies a command after the hook of OnCommit has seen it.
func (s *Machine) Apply(index, term uint64, command []byte) any {
	if hook := s.applying.Load(); hook != nil {
		_, c, _ := codec.Decode(command)
		(*hook)(c)
	}
	return s.Machine.Apply(index, term, command)
}

type rigStream struct {
	*bufconn.Listener
	listeners *sync.Map
}

func (s rigStream) Dial(address string, _ time.Duration) (net.Conn, error) {
	l, ok := s.listeners.Load(address)
	if !ok {
		return nil, net.ErrClosed
	}
	conn, err := l.(*bufconn.Listener).Dial()
	return slowConn{conn}, err
}

type slowConn struct{ net.Conn }

func (c slowConn) Read(p []byte) (int, error) {
	defer time.Sleep(Latency)
	return c.Conn.Read(p)
}

func (r *Rig) open(name string, s *Machine) *replica.Replica {
	s.Hub = outbox.NewHub(0)
	s.Machine = machine.New(s.Hub.Deliver)
	listener := bufconn.Listen(1 << 16)
	cfg := replica.Config{
		Cluster: "rig", Server: name, BootID: "boot", Memory: s.Disk, Stream: rigStream{listener, &r.listeners}, Level: codec.Newest,
		Node: s.Daemon.Load, Fatal: func(error) { s.Failed.Store(true) },
		Seen: func() (uint64, uint64) { return s.SeenTerm.Load(), s.SeenIndex.Load() },
		Digest: func() (uint64, uint64) {
			index, digest := s.Digest()
			return index, digest + s.Skew.Load()
		},
	}
	for _, peer := range r.Config.Servers() {
		cfg.Servers = append(cfg.Servers, replica.Peer{Name: peer.Name, RaftAddr: peer.RaftAddr})
		if peer.Name == name {
			r.listeners.Store(peer.RaftAddr, listener)
		}
	}
	opened, err := replica.Open(cfg, s)
	r.Must(err)
	return opened
}

// Start starts a server on the disk that it had.
func (r *Rig) Start(name string) {
	s := &Machine{Disk: r.Machines[name].Disk}
	s.replica = r.open(name, s)
	r.Machines[name] = s
}

// Stop stops servers.
func (r *Rig) Stop(names ...string) {
	for _, name := range names {
		if s := r.Machines[name]; s.replica != nil {
			_ = s.replica.Close(context.Background()) // some tests make it fail
			s.replica = nil
		}
	}
}

// replicas is the cluster as the term of a rig sees it. The tests of server/internal/master compare it with the real term.
type replicas struct {
	tenure.Leader // nil: tests of a part run no workers
	r             *Rig
	machine       *machine.Machine
}

func (c replicas) View(read func(*state.State))     { c.machine.View(read) }
func (c replicas) Cluster() *ccs.Config             { return c.r.Config }
func (c replicas) Servers() replica.Status          { return c.r.Replica.Status() }
func (c replicas) Verify(ctx context.Context) error { return c.r.Replica.VerifyLeader(ctx) }

func (c replicas) Transfer(ctx context.Context, avoid ...string) error {
	return c.r.Replica.TransferLeadership(ctx, avoid...)
}

func (c replicas) Offer(ctx context.Context, server string) error {
	return c.r.Replica.OfferLeadership(ctx, server)
}

func (c replicas) Do(ctx context.Context, command state.Command) (state.Result, error) {
	if err := ctx.Err(); err != nil {
		return state.Result{}, err
	}
	f, err := c.r.Propose(command)
	if err != nil {
		return state.Result{}, err
	}
	value, _, err := f.Wait(c.r.Term.Ctx)
	result, _ := value.(state.Result)
	return result, err
}

// Propose writes a command to the master's log, and does not wait for its commit.
func (r *Rig) Propose(c state.Command) (*replica.Future, error) {
	entry, err := codec.EncodeFor(r.Machines[r.Term.Server].ClusterLevel(), time.Now().UnixMilli(), c)
	if err != nil {
		return nil, err
	}
	return r.Replica.Propose(entry)
}

// takeOver is the default takeover on replicas. It founds the cluster if the log is new.
func (r *Rig) takeOver() {
	r.Must(r.Replica.Barrier(r.Term.Ctx))
	r.beginTerm()
	if r.State().Disks().Cluster == "" {
		r.found()
	}
	r.Must(r.Term.Verify(r.Term.Ctx))
}

func (r *Rig) found() {
	r.Await("an answer of every server", func() bool { return len(r.Term.ServerContacts()) == len(r.Machines) })
	roster := r.Replica.Roster()
	c := state.FoundCluster{Term: r.Term.Number, Cluster: roster.Cluster}
	for server, generation := range roster.Disks {
		c.Disks = append(c.Disks, state.Disk{Server: server, Generation: generation})
	}
	r.Apply(c)
}
