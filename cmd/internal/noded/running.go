package noded

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// runningPeriod is well below the time for which the master listens to a machine that it has fenced.
const runningPeriod = 250 * time.Millisecond

// callDuring shows the lock servers that this boot still runs while the session is over and work delays the next login. Otherwise a
// fence that has missed the machine would count. The call is the login of a program, with an ID that is never accepted.
func (f *forwarder) callDuring(work func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var calling sync.WaitGroup
	defer calling.Wait()
	defer cancel()
	login := client.Internal().Machine(f.node).ProgramLogin(&gulmv1.LoginRequest{LoginId: make([]byte, 16), Program: &gulmv1.Program{}})
	for _, address := range f.node.Servers() {
		calling.Go(func() {
			for timing.Sleep(ctx, runningPeriod) {
				_ = f.calls.Call(ctx, address, func(ctx context.Context, conn *grpc.ClientConn) error {
					_, err := gulmv1.NewCoreServiceClient(conn).Login(ctx, login)
					return err
				})
			}
		})
	}
	work()
}
