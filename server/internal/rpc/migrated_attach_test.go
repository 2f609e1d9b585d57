package rpc

import (
	"bytes"
	"testing"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/codec"
)

func TestAttach_MigratedClusterRejectsTheEarlierRelease(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s := r.snapshot()
		s.Members().RestoreMigrated(1)
		var image bytes.Buffer
		r.must(codec.WriteSnapshot(&image, s))
		r.must(r.cfg.Machine.Restore(&image))

		a := r.login(loginOf("n1", 1))
		_, err := r.sessionToAttach(r.as("node/n1"), r.snapshot(), a)
		r.must(err)
		if _, err = r.sessionToAttach(r.as("node/n2"), r.snapshot(), a); err == nil {
			r.t.Error("attached with the certificate of another node")
		}
		r.endEarlierRelease(r.as("node/n1"), a, gulmerr.ErrUnavailable) // the session stays
		a.Node = ""
		_, err = r.sessionToAttach(r.as("node/n1"), r.snapshot(), a)
		r.wantErr("without a node", err, gulmerr.ErrVersion)
		r.hold(a)
		_, err = r.sessionToAttach(r.as("node/n1"), r.snapshot(), a)
		r.wantErr("with a lock", err, nil)
	})
}
