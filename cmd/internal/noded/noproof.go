package noded

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/diagnosis"
)

// proofLimit bounds how long --check waits for the running daemon.
const proofLimit = 2 * time.Second

// noProofWarning returns the warning of --check for a virtual machine, "" if it needs none. Only the lock servers
// have its fence methods, so they are asked through the running daemon.
func (s *Settings) noProofWarning() string {
	if host.IsPhysical() {
		return ""
	}
	switch isNamed, known := s.isWithoutProof(); {
	case !known && s.Watchdog != "":
		return "node " + s.Name + " may be left without proof of a fence, since " + fence.MayBePaused + ": unless you have done so, " + fence.NoProofRemedy
	case isNamed:
		return fence.NoProofWarning(s.Name)
	}
	return ""
}

// isWithoutProof reports whether the status of the cluster names this node as one without proof, and whether a master has answered.
func (s *Settings) isWithoutProof() (isNamed, known bool) {
	conn, err := grpc.NewClient("unix://"+filepath.Join(s.RunDir, nodeSocket), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return false, false
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), proofLimit)
	defer cancel()
	located, _ := gulmv1.NewCoreServiceClient(conn).Locate(ctx, &gulmv1.LocateRequest{}) // without a master the next call fails
	reply, err := gulmv1.NewAdminServiceClient(conn).Status(transport.RelayTo(ctx, located.GetMaster().GetAddress()), &gulmv1.StatusRequest{})
	isNamed = slices.ContainsFunc(reply.GetWaits(), func(w *gulmv1.Wait) bool {
		return w.GetKind() == string(diagnosis.KindFenceNoProof) && w.GetNode() == s.Name
	})
	return isNamed, err == nil && reply.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER
}
