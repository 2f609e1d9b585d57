package rpc

import (
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state"
)

// Recovery is what an operator says about a new cluster that begins with one server.
type Recovery struct {
	// Off are servers that are off for good, or at least the disks that they had.
	Off      []string
	Operator string
	// Saved is a saved state, nil for the data of this server.
	Saved io.Reader
	// These describe the caller's copy of the configuration; see gulmv1.RecoverClusterRequest.
	Files            ccs.Source
	Version          uint64
	UseFiles, Chosen bool
	Keys             [][]byte
	Absent           []string
	// Restored takes the ID and the versions with which the new cluster begins, and the last of them as read; may be nil.
	Restored func(id string, versions []state.Configuration, last *ccs.Config)
}

// savedPart is the size of one message with a part of a saved state.
const savedPart = 1 << 18

// termForNodes is term, but returns ErrNoQuorum while this is the master of a recovered cluster without a majority of the
// lock servers: another one may serve the nodes.
func (e *Edge) termForNodes() (*master.Term, error) {
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	incomplete := false
	e.cfg.Machine.View(func(s *state.State) { incomplete = t.Doubt.IsIncomplete(s) })
	if incomplete {
		return nil, gulmerr.New(gulmerr.ErrNoQuorum, "the cluster was recovered from one server and waits for a majority of the lock servers")
	}
	return t, nil
}

// SaveState streams everything that this server knows about nodes, locks and the configuration, or only a key.
func (e *Edge) SaveState(req *gulmv1.SaveStateRequest, stream grpc.ServerStreamingServer[gulmv1.SaveStateReply]) error {
	if req.GetKeyId() != "" {
		key, err := e.cfg.ShareKey(req.GetKeyId(), nil)
		if err != nil {
			return err
		}
		e.log.Warn("key for fence passwords given to an operator", "audit", true, "server", e.cfg.Server, "caller", caller(stream.Context()).String())
		return stream.Send(&gulmv1.SaveStateReply{Key: key})
	}
	s, err := e.cfg.KnownState()
	if err != nil {
		return gulmerr.New(gulmerr.ErrWrongState, "%v", err)
	}
	if s.Disks().Cluster == "" {
		return gulmerr.New(gulmerr.ErrWrongState, "server %s has no data of a cluster", e.cfg.Server)
	}
	if err := stream.Send(&gulmv1.SaveStateReply{ClusterId: s.Disks().Cluster, Index: s.Index()}); err != nil {
		return err
	}
	return machine.Save(partWriter(func(part []byte) error { return stream.Send(&gulmv1.SaveStateReply{Data: part}) }), s)
}

// partWriter sends what is written in parts.
type partWriter func(part []byte) error

// Write implements io.Writer.
func (send partWriter) Write(p []byte) (int, error) {
	for part := range slices.Chunk(p, savedPart) {
		if err := send(part); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// RecoverCluster begins a new cluster at an operator's request.
func (e *Edge) RecoverCluster(stream grpc.ClientStreamingServer[gulmv1.RecoverClusterRequest, gulmv1.RecoverClusterReply]) error {
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	r := Recovery{Off: req.GetOff(), Version: req.GetVersion(), UseFiles: req.GetUseFiles(), Chosen: req.GetChosen(), Keys: req.GetKeys(), Absent: req.GetAbsent()}
	if r.Files, err = sourceFromWire(req.GetFiles()); err != nil {
		return err
	}
	if r.Operator, err = operator(stream.Context(), req.GetOperator()); err != nil {
		return err
	}
	cluster := e.cfg.Cluster()
	for _, name := range r.Off {
		if !cluster.IsServer(name) && !slices.Contains(req.GetServers(), name) {
			return gulmerr.New(gulmerr.ErrUnknownNode, "%q is not a lock server of cluster %q%s", clip(name), cluster.Name, cluster.DidYouMean(name))
		}
	}
	if req.GetSaved() {
		r.Saved = &partReader{stream: stream}
	}

	reply := &gulmv1.RecoverClusterReply{}
	r.Restored = func(id string, versions []state.Configuration, c *ccs.Config) {
		reply.ClusterId = id
		reply.Configuration, _ = configurationToWire(&versions[len(versions)-1], versions) // it was just read
		reply.Key, reply.Warnings = c.Source().Key, status.WarningsToWire(c.Warnings(), len(c.Warnings()))
	}
	reply.Fenced, err = e.cfg.Recover(r)
	var unconfirmed *replica.UnconfirmedError
	switch {
	case errors.As(err, &unconfirmed):
		return stream.SendAndClose(&gulmv1.RecoverClusterReply{Unconfirmed: unconfirmed.Servers, Reasons: unconfirmed.Reasons})
	case err != nil:
		return gulmerr.New(gulmerr.ErrWrongState, "%v", err)
	}
	e.log.Warn("cluster recovered by an operator", "server", e.cfg.Server, "operator", r.Operator)
	return stream.SendAndClose(reply)
}

// partReader reads the parts of a saved state.
type partReader struct {
	stream grpc.ClientStreamingServer[gulmv1.RecoverClusterRequest, gulmv1.RecoverClusterReply]
	rest   []byte
}

// Read implements io.Reader.
func (r *partReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		req, err := r.stream.Recv()
		if err != nil {
			return 0, err
		}
		r.rest = req.GetData()
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
