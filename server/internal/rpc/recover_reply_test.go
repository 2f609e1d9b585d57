package rpc

import (
	"bytes"
	"testing"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
)

// The operator's tool sets the other servers up from the reply.
func TestRecoverCluster_ReturnsTheRestoredConfigurationWithItsKey(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		source := r.cfg.Cluster().Source()
		source.Key = bytes.Repeat([]byte{7}, ccs.KeySize)
		config, err := ccs.Parse(source)
		r.must(err)
		e := &Edge{log: r.log, cfg: Config{Cluster: r.cfg.Cluster, Recover: func(asked Recovery) ([]string, error) {
			asked.Restored("id", []state.Configuration{{Version: 3, Files: source.Pack()}}, config)
			return nil, nil
		}}}
		call := &recoveryCall{ctx: r.as("server/lk1"), req: &gulmv1.RecoverClusterRequest{}}
		r.must(e.RecoverCluster(call))
		got := call.reply
		if got.GetClusterId() != "id" || got.GetConfiguration().GetFiles().GetCluster() != string(source.Cluster) || !bytes.Equal(got.GetKey(), source.Key) {
			t.Errorf("%v", got)
		}
	})
}
