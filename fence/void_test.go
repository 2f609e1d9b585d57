//go:build e2e

package fence

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
)

// A void step stops its whole method before the first off: the node may run on by its other power supply.
func TestVoidMethod_SwitchesNothing(t *testing.T) {
	t.Parallel()
	shared := step("x", "fence_x", "plug", "8")
	shared.SharedWith = "n2"
	wrapper := step("w", "fence_wrapper")
	wrapper.Declared = KindReset
	controller := step("c", "fence_bmc")
	controller.AddressSharedWith = "n3"
	for want, void := range map[string]Step{
		"x/8 is also that of node n2": shared,
		"fence_dummy only pretends":   step("d", "fence_dummy"),
		"fence_wrapper only pretends": wrapper,
		"c is also that of node n3":   controller,
		"true only pretends":          step("t", "/bin/true", "verify", "no"),
		"fence_link only pretends":    step("l", "fence_link", "verify", "no"),
	} {
		b := newBench(t)
		b.agent("fence_x", outlet)
		b.agent("fence_dummy", outlet)
		b.agent("fence_wrapper", `echo '<resource-agent name="fence_dummy"><actions><action name="reboot"/></actions></resource-agent>'`)
		b.agent("fence_bmc", `echo '<resource-agent name="fence_ipmilan"><actions><action name="off"/></actions></resource-agent>'`)
		if err := os.Symlink("/bin/true", b.dir+"/fence_link"); err != nil {
			t.Fatal(err)
		}
		b.write("on", "")
		own := step("x", "fence_x", "plug", "7")
		if err := b.fence(t.Context(), method("both", own, void)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
		b.wantNoFile("asked")
		if err := b.fence(t.Context(), method("both", own, void), method("next", own)); err != nil {
			t.Errorf("%s: the next method: %v", want, err)
		}
	}
}

func TestConfirm_ErrorFailsTheMethodBeforeItsPowerOn(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.agent("fence_x", outlet)
	b.write("on", "")
	own := step("x", "fence_x", "plug", "7").withAction(actionReboot)
	refuted := method("refuted", own)
	refuted.Refuted = true
	var confirmed, actions []string
	err := b.runner.Fence(t.Context(), Plan{Node: "n1", Methods: []Method{refuted, method("wrong", own), method("right", own)}}, Hooks{
		Confirm: func(_ context.Context, m Method) error {
			if confirmed = append(confirmed, m.Name); m.Name == "wrong" {
				return errors.New("still heard")
			}
			return nil
		},
		End: func(a Attempt) { actions = append(actions, a.Method+" "+a.Action+" "+string(a.Outcome)) },
	})
	want := []string{
		"refuted off not believed", "wrong off ok", "wrong status ok", "wrong off not believed", "right off ok", "right status ok", "right on ok",
	}
	if err != nil || !slices.Equal(confirmed, []string{"wrong", "right"}) || !slices.Equal(actions, want) {
		t.Errorf("error %v, confirmed %q, attempts %q", err, confirmed, actions)
	}
}
