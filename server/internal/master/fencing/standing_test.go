package fencing

import (
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state/member"
)

// Another server can complete a method with a device and a watchdog, unless the watchdog is void.
func TestStanding_OfAMethodWithAWatchdog(t *testing.T) {
	for watchdog, want := range map[int64]reach{1000: reachYes, 0: reachNo} {
		onRig(t, 1, func(r *rig) {
			r.Login("n1", func(req *member.LoginRequest) { req.Watchdog = names.DecodeWatchdog(watchdog) })
			config, err := ccs.Parse(ccs.Source{
				Cluster: []byte(`cluster { name = "rig" lock_gulm { servers = ["n1"] } }`),
				Nodes:   []byte(`nodes { n1 { ip_interfaces { eth0 = "127.0.0.1" } fence { both { pdu { port = 1 } dog { } } } } }`),
				Fence:   []byte(`fence_devices { pdu { agent = "fence_sim" } dog { agent = "fence_watchdog" } }`),
			})
			r.Must(err)
			r.Config = config
			r.Want("reach", r.askServer(r.Ctx, r.Fencing.Server, rigtest.N1, maxTestLimit).reach, want)
		})
	}
}
