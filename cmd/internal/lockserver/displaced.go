package lockserver

import (
	"context"
	"crypto/tls"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
)

// displacedPeriod is how often a server looks for its address, and how long it may take to say that it is missing. An address
// that is only late at a boot comes sooner.
const displacedPeriod = 10 * time.Second

// reportDisplacement tells the other lock servers this machine's addresses whenever it lacks the configured one, until ctx ends.
// Such a server cannot listen, so on a machine without a node daemon nothing else would show the status where it is.
func reportDisplacement(ctx context.Context, self ccs.Server, servers []ccs.Server, dialing *tls.Config) {
	for timing.Sleep(ctx, displacedPeriod) {
		if hasAddress(self.CoreAddr) {
			continue
		}
		request := &gulmv1.LocateRequest{OwnAddresses: transport.OwnAddresses()}
		var calls sync.WaitGroup
		for _, s := range servers {
			if s.Name != self.Name {
				calls.Go(func() { showAddresses(ctx, s, request, dialing) })
			}
		}
		calls.Wait()
	}
}

// showAddresses ignores errors: the next period repeats the call.
func showAddresses(ctx context.Context, to ccs.Server, request *gulmv1.LocateRequest, dialing *tls.Config) {
	conn, err := transport.NewClient(to.CoreAddr, grpc.WithTransportCredentials(credentials.NewTLS(dialing)), grpc.WithDisableServiceConfig())
	if err != nil {
		return
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, displacedPeriod)
	defer cancel()
	_, _ = gulmv1.NewCoreServiceClient(conn).Locate(ctx, request)
}
