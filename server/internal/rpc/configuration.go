package rpc

import (
	"context"
	"slices"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state"
)

// Proposal is a configuration that an operator wants.
type Proposal struct {
	// Base is the version from which it was made.
	Base              uint64
	Files             ccs.Source
	Comment, Operator string
	// Forget are nodes that Files do not have, whose records are removed.
	Forget []string
	// DryRun only asks for the changes.
	DryRun bool
	// Warn takes the warnings that the previous version did not have. It is never nil.
	Warn func([]ccs.Fault)
}

// Configuration returns a version of the configuration, and which there are.
func (e *Edge) Configuration(ctx context.Context, req *gulmv1.ConfigurationRequest) (*gulmv1.ConfigurationReply, error) {
	// A master that was replaced without knowing it might return an old version. Others are asked if there is no master.
	if t := e.cfg.Master.Current(); t != nil {
		if err := t.Verify(ctx); err != nil {
			return nil, err
		}
	}
	var versions []state.Configuration
	e.cfg.Machine.View(func(s *state.State) { versions = slices.Clone(s.Configurations()) })
	if len(versions) == 0 && e.cfg.Replica.Status().Cluster == "" {
		return nil, gulmerr.New(gulmerr.ErrUnavailable, "lock server %s belongs to no cluster yet: before the bootstrap, edit the files in the operator's directory, "+
			"run gulm_tool cert bundle, and join each machine again", e.cfg.Server)
	}
	if len(versions) == 0 {
		return nil, gulmerr.New(gulmerr.ErrUnavailable, "the cluster has no configuration yet, its master is about to write it: try again")
	}

	wanted := versions[len(versions)-1]
	if req.GetVersion() != 0 {
		i := slices.IndexFunc(versions, func(v state.Configuration) bool { return v.Version == req.GetVersion() })
		if i < 0 {
			return nil, gulmerr.New(gulmerr.ErrWrongState, "version %d of the configuration is not kept: there are %d to %d",
				req.GetVersion(), versions[0].Version, wanted.Version)
		}
		wanted = versions[i]
	}
	return configurationToWire(&wanted, versions)
}

func (e *Edge) keyID() string {
	if e.cfg.KeyID == nil {
		return ""
	}
	return e.cfg.KeyID()
}

func configurationToWire(wanted *state.Configuration, versions []state.Configuration) (*gulmv1.ConfigurationReply, error) {
	source, err := ccs.Unpack(wanted.Files)
	if err != nil {
		return nil, err
	}
	reply := &gulmv1.ConfigurationReply{
		Version: versionToWire(wanted),
		Files:   &gulmv1.ConfigurationFiles{Cluster: string(source.Cluster), Nodes: string(source.Nodes), Fence: string(source.Fence)},
	}
	for _, v := range slices.Backward(versions) {
		reply.History = append(reply.History, versionToWire(&v))
	}
	return reply, nil
}

func versionToWire(v *state.Configuration) *gulmv1.ConfigurationVersion {
	return &gulmv1.ConfigurationVersion{Version: v.Version, AtMs: v.At, Operator: v.Operator, Comment: v.Comment}
}

// Configure makes another configuration the present one, or only says what it would change.
func (e *Edge) Configure(ctx context.Context, req *gulmv1.ConfigureRequest) (*gulmv1.ConfigureReply, error) {
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		return nil, err
	}
	files, err := sourceFromWire(req.GetFiles())
	if err != nil {
		return nil, err
	}
	var warnings []string
	version, changes, err := e.cfg.Configure(ctx, Proposal{
		Base: req.GetBase(), Comment: req.GetComment(), Operator: who, DryRun: req.GetDryRun(), Forget: req.GetForget(),
		Files: files, Warn: func(fresh []ccs.Fault) { warnings = status.WarningsToWire(fresh, len(fresh)) },
	})
	if err != nil {
		return nil, err
	}

	reply := &gulmv1.ConfigureReply{Version: version, Warnings: warnings}
	for _, c := range changes {
		reply.Changes = append(reply.Changes, &gulmv1.ConfigurationChange{
			Key: c.Key, Before: c.Before, After: c.After, Effect: c.Effect, Refusal: c.Refusal,
		})
	}
	return reply, nil
}

func sourceFromWire(files *gulmv1.ConfigurationFiles) (ccs.Source, error) {
	if len(files.GetPacked()) == 0 {
		return ccs.Source{Cluster: []byte(files.GetCluster()), Nodes: []byte(files.GetNodes()), Fence: []byte(files.GetFence())}, nil
	}
	source, err := ccs.Unpack(files.GetPacked())
	if err != nil {
		return source, gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}
	return source, nil
}

// ShareKey takes a key for secrets from another server, or gives it one.
func (e *Edge) ShareKey(ctx context.Context, req *gulmv1.ShareKeyRequest) (*gulmv1.ShareKeyReply, error) {
	if err := e.checkServer(ctx, req.GetServer()); err != nil {
		return nil, err
	}
	key, err := e.cfg.ShareKey(req.GetId(), req.GetKey())
	return &gulmv1.ShareKeyReply{Key: key}, err
}
