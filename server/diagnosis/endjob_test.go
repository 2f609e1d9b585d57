package diagnosis

import (
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestStoppedHolder_RemedyNamesTheLockVerbatim(t *testing.T) {
	f := finding{kind: KindHolderStopped, node: "n1"}
	f.addEndJob(&gulmv1.Wait{Lockspace: "fs"}) // no job
	f.addEndJob(&gulmv1.Wait{Lockspace: "a b", Job: "-{node}", Token: 7})
	const want = "gulm_tool end-job --lockspace 'a b' --token 7 -- '-{node}'"
	if steps := f.problem(f.rule()).Steps; len(steps) != 2 || steps[1].Command != want {
		t.Errorf("%+v, want %s as the second step", steps, want)
	}
}
