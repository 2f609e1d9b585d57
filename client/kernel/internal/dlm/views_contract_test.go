//go:build e2e

package dlm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/server/gulmtest"
)

// viewJoiner is the part of Servers that a machine of the simulated world shares with a real session.
type viewJoiner interface {
	JoinViews(ctx context.Context, name string, how client.JoinOptions) (Views, error)
}

func TestViewsContract_double(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		checkViewsContract(t, w.machines[1], w.machines[2])
	})
}

func TestViewsContract_lockServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Servers: 1})
		defer c.Close()
		c.StartAll()
		c.AwaitMaster(time.Minute)
		checkViewsContract(t, dialSession(t, c, "n1"), dialSession(t, c, "n2"))
	})
}

func dialSession(t *testing.T, c *gulmtest.Cluster, name string) Session {
	t.Helper()
	boots := make(chan *gulmtest.Boot)
	c.Node(name).Boot(func(ctx context.Context, boot *gulmtest.Boot) {
		boots <- boot
		<-ctx.Done()
	})
	node, err := (<-boots).Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return NewSession(node)
}

// viewRecorder is a member that confirms every phase at once.
type viewRecorder struct {
	Views
	t *testing.T

	mu sync.Mutex
	// phases have arrived since the last call of takePhases.
	phases []string
}

func newViewRecorder(t *testing.T, node viewJoiner) *viewRecorder {
	t.Helper()
	views, err := node.JoinViews(t.Context(), "data", client.JoinOptions{Policy: client.PolicyFence})
	if err != nil {
		t.Fatal(err)
	}
	return &viewRecorder{Views: views, t: t}
}

func (r *viewRecorder) enter(ctx context.Context) error    { return r.EnterViews(ctx, r.onView) }
func (r *viewRecorder) unmount(ctx context.Context) error  { return r.LeaveViews(ctx, false) }
func (r *viewRecorder) withdraw(ctx context.Context) error { return r.LeaveViews(ctx, true) }

func (r *viewRecorder) onView(v machine.View) {
	phase := [...]string{"", "stop", "list", "start", "ready", "left"}[v.Phase]
	if v.Phase == machine.ViewListing {
		phase += fmt.Sprintf(" %d, gone %d", len(v.Members), len(v.Gone))
	}
	r.mu.Lock()
	r.phases = append(r.phases, phase)
	r.mu.Unlock()
	if v.Phase == machine.ViewReady || v.Phase == machine.ViewLeft {
		return
	}
	if err := r.ConfirmView(r.t.Context(), v, machine.NoJournal); err != nil {
		r.t.Errorf("confirm %s: %v", phase, err)
	}
}

func (r *viewRecorder) takePhases() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	phases := r.phases
	r.phases = nil
	return phases
}

// checkViewsContract checks the result of each call, and the phases that it causes on the first node.
func checkViewsContract(t *testing.T, first, second viewJoiner) {
	t.Helper()
	a, b := newViewRecorder(t, first), newViewRecorder(t, second)
	change := func(list string) []string { return []string{"stop", list, "start", "ready"} }
	for _, step := range []struct {
		name   string
		call   func(context.Context) error
		err    error
		phases []string
	}{
		{"the first node enters", a.enter, nil, []string{"list 1, gone 0", "start", "ready"}},
		{"the second renews before it enters", b.RenewViews, client.ErrNoLockspace, nil},
		{"it enters", b.enter, nil, change("list 2, gone 0")},
		{"it renews", b.RenewViews, nil, change("list 2, gone 0")},
		{"it leaves the lockspace as a member", b.Leave, client.ErrInUse, nil},
		{"it unmounts", b.unmount, nil, change("list 1, gone 0")},
		{"it unmounts again", b.unmount, nil, nil},
		{"it renews after the unmount", b.RenewViews, client.ErrNoLockspace, nil},
		{"it enters again", b.enter, nil, change("list 2, gone 0")},
		{"it withdraws", b.withdraw, nil, change("list 1, gone 1")},
		{"it leaves the lockspace", b.Leave, nil, nil},
		{"the first node unmounts", a.unmount, nil, []string{"left"}},
	} {
		err := step.call(t.Context())
		time.Sleep(time.Second)
		if phases := a.takePhases(); !errors.Is(err, step.err) || !slices.Equal(phases, step.phases) {
			t.Errorf("%s: error %v and phases %q, want %v and %q", step.name, err, phases, step.err, step.phases)
		}
	}
}
