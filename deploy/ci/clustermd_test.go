package ci

import (
	"fmt"
	"strings"
	"testing"
)

// TestClusterMDStart_ChoosesLegs gives the script superblocks as mdadm prints them. The stories legs and diverged of kernel.sh have real ones.
func TestClusterMDStart_ChoosesLegs(t *testing.T) {
	const script = "deploy/package/systemd/cluster-md-start"
	type disk struct {
		name        string
		leg, events int
		state       string
	}
	for _, test := range []struct {
		name  string
		disks []disk
		want  string
	}{
		{"whole", []disk{{"a", 0, 20, "AA"}, {"b", 1, 20, "AA"}}, "AA AA a b"},
		{"crash during an update", []disk{{"a", 0, 21, "AA"}, {"b", 1, 20, "AA"}}, "AA AA a b"},
		{"crash during a re-add", []disk{{"a", 0, 20, "A."}, {"b", 1, 21, "AA"}}, "AA AA a b"},
		{"stale leg", []disk{{"a", 0, 20, "A."}, {"b", 1, 10, "AA"}}, "A. A. a"},
		{"stale leg with as many events", []disk{{"a", 0, 20, "AA"}, {"b", 1, 20, ".A"}}, ".A .A b"},
		{"stale leg alone", []disk{{"b", 1, 10, "AA"}}, "AA .A b"},
		{"failed leg is absent", []disk{{"a", 0, 20, "A."}}, "A. A. a"},
		{"replaced leg", []disk{{"a", 0, 20, "AA"}, {"b", 1, 10, "AA"}, {"c", 1, 20, "AA"}}, "AA AA a c"},
		{"two failures in turn", []disk{{"a", 0, 30, "A.."}, {"b", 1, 20, "AA."}, {"c", 2, 10, "AAA"}}, "A.. A.. a"},
		{"only the leg that both sides wrote", []disk{{"a", 0, 20, "A.A"}, {"b", 1, 20, ".AA"}, {"c", 2, 30, "..A"}}, "..A ..A c"},
		{"third leg added after a failure", []disk{{"a", 0, 20, "A.A"}, {"b", 1, 10, "AA"}, {"c", 2, 20, "A.A"}}, "A.A A.A a c"},

		{"split", []disk{{"a", 0, 20, "A."}, {"b", 1, 24, ".A"}}, "diverged b a"},
		{"split, equal events", []disk{{"a", 0, 20, "A."}, {"b", 1, 20, ".A"}}, "diverged a b"},
		{"split, one event apart", []disk{{"a", 0, 21, "A."}, {"b", 1, 20, ".A"}}, "diverged a b"},
		{"split, one side rebuilt", []disk{{"a", 0, 30, "AA"}, {"b", 1, 20, ".A"}, {"c", 1, 30, "AA"}}, "diverged a,c b"},
		{"split with a common leg", []disk{{"a", 0, 20, "A.A"}, {"b", 1, 22, ".AA"}, {"c", 2, 22, ".AA"}}, "diverged b,c a"},
		{"split with an absent leg", []disk{{"a", 0, 20, "A.."}, {"b", 1, 22, ".AA"}}, "diverged b a"},
		{"split RAID10", []disk{{"a", 0, 20, "A.A."}, {"b", 1, 22, ".A.A"}, {"c", 2, 20, "A.A."}, {"d", 3, 22, ".A.A"}}, "diverged b,d a,c"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var superblocks strings.Builder
			for _, d := range test.disks {
				fmt.Fprintf(&superblocks, "%s:\n Array UUID : 1:2:3:4\n Events : %d\n Device Role : Active device %d\n Array State : %s\n",
					d.name, d.events, d.leg, d.state)
			}
			r := newRepository(t)
			r.borrow(script)
			r.write("superblocks", superblocks.String())
			out, err := r.run("bash", "-c", `mdadm() { cat superblocks; }; eval "$(sed -n '/^examine() {/,/^}/p' `+script+`)"; examine 1234`)
			if got := strings.Join(strings.Fields(out), " "); err != nil || got != test.want {
				t.Errorf("got %q, %v; want %q", got, err, test.want)
			}
		})
	}
}
