package tooltest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// sealKey is the key for secrets of scripted clusters.
var sealKey = bytes.Repeat([]byte{7}, ccs.KeySize)

// firstConfiguration makes the files in the cluster's folder version 1 of its configuration.
func (c *Cluster) firstConfiguration(t testing.TB) {
	t.Helper()
	files := &gulmv1.ConfigurationFiles{}
	for name, text := range map[string]*string{ccs.ClusterFile: &files.Cluster, ccs.NodesFile: &files.Nodes, ccs.FenceFile: &files.Fence} {
		data, err := os.ReadFile(filepath.Join(c.Dir, name))
		if err != nil {
			t.Fatal(err)
		}
		*text = string(data)
	}
	c.Servers[0].configurations = []*gulmv1.ConfigurationReply{{
		Version: &gulmv1.ConfigurationVersion{Version: 1, AtMs: 1_790_000_000_000}, Files: files,
	}}
}

// Configuration implements AdminService.
func (s *Server) Configuration(_ context.Context, req *gulmv1.ConfigurationRequest) (*gulmv1.ConfigurationReply, error) {
	if err := s.answerAsAny("Configuration", req); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	reply := &gulmv1.ConfigurationReply{}
	for _, c := range s.configurations {
		if v := c.GetVersion().GetVersion(); v == req.GetVersion() || req.GetVersion() == 0 {
			reply.Version, reply.Files = c.GetVersion(), c.GetFiles()
		}
		reply.History = append([]*gulmv1.ConfigurationVersion{c.GetVersion()}, reply.GetHistory()...)
	}
	if reply.GetVersion() == nil {
		return nil, gulmerr.ToStatus(gulmerr.New(gulmerr.ErrWrongState, "version %d of the configuration is not kept", req.GetVersion()))
	}
	return reply, nil
}

// Configure implements AdminService. It knows nothing of locks, so each change takes effect unless ccs
// refuses it.
func (s *Server) Configure(_ context.Context, req *gulmv1.ConfigureRequest) (*gulmv1.ConfigureReply, error) {
	short := proto.Clone(req).(*gulmv1.ConfigureRequest)
	short.Files = nil
	if err := s.answerAsMaster("Configure", short); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	wanted, err := ccs.Unpack(req.GetFiles().GetPacked())
	if err != nil {
		return nil, err
	}
	wanted.Key = sealKey
	reply, err := s.configure(req, wanted)
	return reply, gulmerr.ToStatus(err)
}

func (s *Server) configure(req *gulmv1.ConfigureRequest, wanted ccs.Source) (*gulmv1.ConfigureReply, error) {
	now := s.configurations[len(s.configurations)-1]
	version := now.GetVersion().GetVersion()
	before, err := ccs.Parse(source(now.GetFiles()))
	if err != nil {
		return nil, err
	}
	after, err := ccs.Parse(wanted)
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}

	reply := &gulmv1.ConfigureReply{Version: version}
	if after.SameTexts(before) && len(req.GetForget()) == 0 {
		return reply, nil
	}
	if req.GetBase() != version {
		return nil, gulmerr.New(gulmerr.ErrWrongState, "made for version %d, the cluster has version %d", req.GetBase(), version)
	}
	if err := after.Admit(context.Background(), before, nil); err != nil {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}
	for _, x := range ccs.Changes(before, after) {
		reply.Changes = append(reply.Changes, &gulmv1.ConfigurationChange{Key: x.Key, Before: x.Before, After: x.After, Effect: x.Effect, Refusal: x.Refusal})
	}
	for _, node := range req.GetForget() {
		reply.Changes = append(reply.Changes, &gulmv1.ConfigurationChange{Key: "nodes/" + node, Before: "logged out", Effect: "at once"})
	}
	refused := slices.ContainsFunc(reply.GetChanges(), func(x *gulmv1.ConfigurationChange) bool { return x.GetRefusal() != "" })
	if req.GetDryRun() {
		return reply, nil
	}
	if refused {
		return nil, gulmerr.New(gulmerr.ErrWrongState, "a change cannot be made")
	}

	sealed, err := ccs.Seal(wanted, sealKey)
	if err != nil {
		return nil, err
	}
	reply.Version++
	s.configurations = append(s.configurations, &gulmv1.ConfigurationReply{
		Version: &gulmv1.ConfigurationVersion{Version: reply.GetVersion(), AtMs: now.GetVersion().GetAtMs() + 60_000, Operator: "anna@admin1", Comment: req.GetComment()},
		Files:   &gulmv1.ConfigurationFiles{Cluster: string(sealed.Cluster), Nodes: string(sealed.Nodes), Fence: string(sealed.Fence)},
	})
	return reply, nil
}

func source(f *gulmv1.ConfigurationFiles) ccs.Source {
	return ccs.Source{Cluster: []byte(f.GetCluster()), Nodes: []byte(f.GetNodes()), Fence: []byte(f.GetFence()), Key: sealKey}
}

// PresentFiles returns the files that are in force, as one text.
func (s *Server) PresentFiles() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.configurations[len(s.configurations)-1].GetFiles()
	return fmt.Sprint(f.GetCluster(), f.GetNodes(), f.GetFence())
}
