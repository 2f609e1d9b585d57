package master

import (
	"fmt"
	"slices"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestSurplusHosts_AreTheOldestThatOnlyMatchAPattern(t *testing.T) {
	cluster, err := ccs.Parse(ccs.Source{
		Cluster: []byte(`cluster { name = "farm" lock_gulm { servers = ["ci-listed"] cluster_lease = 30 } }`),
		Nodes:   []byte(`nodes { unfenced = ["ci-*"] ci-listed { ip_interfaces { eth0 = "192.0.2.1" } } }`), Fence: []byte("fence_devices {}"),
	})
	if err != nil {
		t.Fatal(err)
	}
	s := state.New()
	apply := func(c state.Command) state.Result { return s.Apply(s.Index()+1, 0, c) }
	login := func(host string) uint64 {
		return apply(state.Login{LoginRequest: member.LoginRequest{Node: host, BootID: "a", LoginID: member.LoginID{1}}}).Login.Number
	}
	login("ci-busy")
	hosts := []string{"ci-listed", "removed"}
	for i := range keptHosts + forgetAtOnce + 1 {
		hosts = append(hosts, fmt.Sprint("ci-", i))
	}
	for _, host := range hosts {
		apply(state.Logout{Session: login(host)})
	}
	if got := surplusHosts(cluster, s); !slices.Equal(got, hosts[2:2+forgetAtOnce]) {
		t.Errorf("%d hosts: %.80s", len(got), fmt.Sprint(got))
	}
}
