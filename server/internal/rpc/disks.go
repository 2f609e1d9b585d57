package rpc

import (
	"context"
	"errors"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// ReplaceServer lets in the empty disk that a server shows, or only returns it.
func (e *Edge) ReplaceServer(ctx context.Context, req *gulmv1.ReplaceServerRequest) (*gulmv1.ReplaceServerReply, error) {
	server := req.GetServer()
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	if !e.cfg.Cluster().IsServer(server) {
		return nil, gulmerr.New(gulmerr.ErrUnknownNode, "%q is not a lock server of cluster %q%s", clip(server), e.cfg.Cluster().Name, e.cfg.Cluster().DidYouMean(server))
	}

	disk, err := e.cfg.Replica.ShowDisk(server)
	switch {
	case errors.Is(err, replica.ErrAdmitted):
		return nil, admittedAlready(server, e.cfg.Replica.Roster().Disks[server])
	case err != nil:
		return nil, gulmerr.New(gulmerr.ErrWrongState, "%v", err)
	case e.isAdmitted(state.Disk{Server: server, Generation: disk.Generation}):
		return nil, admittedAlready(server, disk.Generation)
	}
	reply := &gulmv1.ReplaceServerReply{Generation: disk.Generation, CreatedMs: disk.Created.UnixMilli(), Host: disk.Host}
	if req.GetGeneration() == "" {
		return reply, nil
	}

	if req.GetGeneration() != disk.Generation {
		return nil, gulmerr.New(gulmerr.ErrWrongState, "server %s now has a different disk, which was first used on %s", server, disk.Host)
	}
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		return nil, err
	}
	return reply, t.ReplaceDisk(ctx, server, disk.Generation, who)
}

// isAdmitted reports whether a disk is admitted, although the master may not have taken all steps for it yet.
func (e *Edge) isAdmitted(disk state.Disk) (is bool) {
	e.cfg.Machine.View(func(s *state.State) {
		pending := slices.ContainsFunc(s.Disks().Replacements, func(r state.Replacement) bool { return r.Disk == disk })
		is = pending || slices.Contains(s.Disks().Admitted, disk)
	})
	return is
}

func admittedAlready(server, generation string) error {
	err := gulmerr.New(gulmerr.ErrWrongState, "server %s %v", server, replica.ErrAdmitted)
	err.Meta = map[string]string{gulmerr.MetaAdmittedDisk: generation}
	return err
}

// FoundCluster founds the cluster at an operator's request.
func (e *Edge) FoundCluster(ctx context.Context, req *gulmv1.FoundClusterRequest) (*gulmv1.FoundClusterReply, error) {
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		return nil, err
	}

	err = e.cfg.Replica.Found(replica.Founding{Without: req.GetWithout(), Former: req.GetFormer()})
	var former *replica.FormerClusterError
	switch {
	case errors.As(err, &former):
		return &gulmv1.FoundClusterReply{Former: former.Cluster, FormerServers: former.Servers}, nil
	case err != nil:
		return nil, gulmerr.New(gulmerr.ErrWrongState, "%v", err)
	}
	e.log.Warn("cluster bootstrapped by an operator", "server", e.cfg.Server, "operator", who, "servers", len(e.cfg.Replica.Roster().Disks))
	return &gulmv1.FoundClusterReply{}, nil
}
