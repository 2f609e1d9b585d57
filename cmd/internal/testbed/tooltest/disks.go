package tooltest

import (
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// ReplaceServer implements AdminService.
func (s *Server) ReplaceServer(_ context.Context, req *gulmv1.ReplaceServerRequest) (*gulmv1.ReplaceServerReply, error) {
	disk := &gulmv1.ReplaceServerReply{Generation: "0f1e2d3c4b5a69788796a5b4c3d2e1f0", CreatedMs: 1_790_000_000_000, Host: "rack4"}
	return disk, s.answerAsMaster("ReplaceServer", req)
}

// FoundCluster implements AdminService. Unless the request names it, there was an earlier
// cluster "farm7".
func (s *Server) FoundCluster(_ context.Context, req *gulmv1.FoundClusterRequest) (*gulmv1.FoundClusterReply, error) {
	if _, err := s.answer("FoundCluster"); err != nil {
		return nil, err
	}
	s.record("FoundCluster", req)
	if req.GetFormer() != "farm7" {
		return &gulmv1.FoundClusterReply{Former: "farm7", FormerServers: []string{"lk1", "lk2"}}, nil
	}
	return &gulmv1.FoundClusterReply{}, nil
}

// SaveState implements AdminService.
func (s *Server) SaveState(_ *gulmv1.SaveStateRequest, stream grpc.ServerStreamingServer[gulmv1.SaveStateReply]) error {
	if _, err := s.answer("SaveState"); err != nil {
		return err
	}
	return errors.Join(
		stream.Send(&gulmv1.SaveStateReply{ClusterId: "0f1e2d3c4b5a69788796a5b4c3d2e1f0", Index: 4711, Data: []byte("state ")}),
		stream.Send(&gulmv1.SaveStateReply{Data: []byte("of " + s.Name)}),
	)
}

// RecoverCluster implements AdminService. The disk of lk2 is empty and lk3 does not answer.
func (s *Server) RecoverCluster(stream grpc.ClientStreamingServer[gulmv1.RecoverClusterRequest, gulmv1.RecoverClusterReply]) error {
	if _, err := s.answer("RecoverCluster"); err != nil {
		return err
	}
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	reply := &gulmv1.RecoverClusterReply{Fenced: []string{"fs01", "lk3"}}
	for i, name := range []string{"lk2", "lk3"} {
		if !slices.Contains(req.GetOff(), name) {
			reply.Unconfirmed = append(reply.Unconfirmed, name)
			reply.Reasons = append(reply.Reasons, "server "+name+[]string{" has belonged to the cluster, and its data directory is empty", " does not answer"}[i])
		}
	}
	for err == nil {
		var part *gulmv1.RecoverClusterRequest
		if part, err = stream.Recv(); err == nil {
			req.Data = append(req.Data, part.GetData()...)
		}
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	s.record("RecoverCluster", req)
	return stream.SendAndClose(reply)
}
