//go:build e2e

package central

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
)

// nextValue returns the value block of the next grant as wantValue has it.
func (u *deviceUser) nextValue() string {
	u.t.Helper()
	select {
	case r := <-u.results:
		if r.status != granted {
			u.t.Errorf("user %d: result %d", u.number, r.status)
		}
		if r.invalid {
			return "?"
		}
		return string(bytes.TrimRight(r.value, "\x00"))
	case <-time.After(deviceLimit):
		u.t.Fatalf("user %d: no result for lock %x", u.number, u.id)
		return ""
	}
}

// TestDevice_Values: real kernels have the results of the model in valueCases. It needs dlm_master = "servers".
func TestDevice_Values(t *testing.T) {
	for _, o := range []struct {
		name          string
		before, after []uint8
		isLost        bool
	}{
		{"restart", []uint8{deviceHold, deviceKill}, []uint8{deviceRelease}, false},
		{"lost in a restart", []uint8{deviceFreeze}, []uint8{deviceKill}, true},
		{"lost in two restarts", []uint8{deviceFreeze}, []uint8{deviceKill, deviceKill}, true},
		{"lost in a reset", []uint8{deviceFreeze}, []uint8{deviceReset}, true},
	} {
		t.Run(o.name, func(t *testing.T) {
			nodes := openDevices(t, "", len(valueCases))
			each := func(f func(c *valueCase, x, y *deviceUser)) {
				for i := range valueCases {
					name := fmt.Sprint(o.name, i)
					nodes[0].name, nodes[1].name = name, name
					f(&valueCases[i], nodes[0].users[1+i], nodes[1].users[1+i])
				}
			}
			control := func(steps []uint8) {
				time.Sleep(200 * time.Millisecond) // the kernel sends in the background
				for _, what := range steps {
					nodes[0].control(what)
				}
			}
			each(func(c *valueCase, x, y *deviceUser) {
				x.lock(client.NL, 0)
				x.nextValue()
				y.lock(client.EX, 0)
				y.nextValue()
				y.convert(client.NL, flagValue, []byte("old"))
				y.nextValue()
				x.convert(c.grant.mode, c.grant.flags, nil)
				x.nextValue()
			})
			control(o.before)
			each(func(c *valueCase, x, _ *deviceUser) {
				for i, s := range c.away {
					if i > 0 {
						x.nextValue()
					}
					if s.text != "" {
						x.value = []byte(s.text)
					}
					x.convert(s.mode, s.flags, x.value)
				}
			})
			control(o.after)
			nodes[0].await()
			each(func(c *valueCase, x, y *deviceUser) {
				if len(c.away) > 0 {
					x.nextValue()
				}
				x.convert(client.NL, 0, nil)
				x.nextValue()
				want := c.exact
				if o.isLost {
					want = c.told
				}
				y.convert(client.PR, flagValue, nil)
				if got := y.nextValue(); got != want {
					t.Errorf("%s: value %q, want %q", c.name, got, want)
				}
			})
		})
	}
}
