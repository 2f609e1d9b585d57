//go:build e2e

package e2e

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/servertest"
)

// Thresholds that their packages do not export.
const (
	digestsKept          = 16384
	versionsKept         = 20
	maxConfigurationSize = 900 << 10
)

// Each history gets more than it keeps. The state shortens its events when it has twice as many as it shows.
const (
	fencesMade   = servertest.MemberMaxPast + 2
	devicesUsed  = servertest.MemberMaxAttempts + 2
	recordsMade  = 2*servertest.StateMaxEvents + 100
	versionsMade = versionsKept + 3
)

// TestThresholds_Histories overfills every history in the replicated state. All servers keep the newest part, also after
// a restart from a snapshot.
func TestThresholds_Histories(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	// Each device of a method is an attempt. A failed one would block the next login for fence_settle_time.
	devices, method := `switch { agent = "fence_process" } `, ""
	agent := filepath.Join(t.TempDir(), "fence_site")
	if err := os.WriteFile(agent, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	for i := range devicesUsed {
		devices += fmt.Sprintf(`d%d { agent = %q verify = "no" } `, i+1, agent)
		method += fmt.Sprintf("d%d { } ", i+1)
	}
	c := startDefaultCluster(t, localcluster.Config{Devices: devices, Methods: func(machine string) string {
		if machine == "n3" {
			return "power { " + method + "}"
		}
		return "power { switch { } }"
	}})
	ls := c.join("n1", client.JoinOptions{})
	held := c.lockMany(ls, "held", 100)
	for range fencesMade {
		c.fenceOnce()
	}
	c.changeConfigurations()
	c.appendEntries(digestsKept, 0)
	awaitCalls(recordsMade)
	admin := c.admin()
	for i := range recordsMade {
		record := &gulmv1.ManualFence{By: fmt.Sprint("record ", i+1), Fenced: true}
		_, err := admin.RecordFence(c.ctx, &gulmv1.RecordFenceRequest{Node: "n3", Fence: record})
		c.must(err)
	}
	c.agree()
	c.checkHistories()

	c.snapshotAfter(c.status().GetCommitIndex(), func(entries int) {
		for range entries/2 + 1 { // unlike appendEntries, this adds no events
			l, err := ls.Lock(c.ctx, "filler", client.EX)
			c.must(err)
			c.must(l.UnlockWait(c.ctx))
		}
	})
	c.restart()
	c.checkHistories()
	c.checkHeld(held)
}

// fenceOnce expires a new incarnation of n3, and waits until it is fenced.
func (c *defaultCluster) fenceOnce() {
	c.t.Helper()
	node := c.join("n3", client.JoinOptions{}).Node()
	admin := c.admin()
	_, err := admin.ForceExpire(c.ctx, &gulmv1.ForceExpireRequest{Node: "n3", Reason: "test"})
	c.must(err)
	c.must(node.Close())
	c.wait("the fence of n3", func(ctx context.Context) error {
		reply, err := admin.Fences(ctx, &gulmv1.FencesRequest{Node: "n3"})
		if err == nil && reply.GetNodes()[0].GetState() != gulmv1.NodeState_NODE_STATE_FENCED {
			err = fmt.Errorf("it is %v", reply.GetNodes()[0].GetFence())
		}
		return err
	})
	c.must(c.Machine("n3").PowerCut())
}

// changeConfigurations makes versions up to versionsMade. The last is nearly as large as one may be, and a larger one is rejected.
func (c *defaultCluster) changeConfigurations() {
	c.t.Helper()
	admin := c.admin()
	first, err := admin.Configuration(c.ctx, &gulmv1.ConfigurationRequest{})
	c.must(err)
	configure := func(version uint64, size int) error {
		noise := make([]byte, size) // does not compress
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
		files := ccs.Source{
			Cluster: fmt.Appendf(nil, "%s# version %d\n# %s\n", first.GetFiles().GetCluster(), version, base64.StdEncoding.EncodeToString(noise)),
			Nodes:   []byte(first.GetFiles().GetNodes()), Fence: []byte(first.GetFiles().GetFence()),
		}
		_, err := admin.Configure(c.ctx, &gulmv1.ConfigureRequest{Base: version - 1, Files: &gulmv1.ConfigurationFiles{Packed: files.Pack()}})
		return gulmerr.FromStatus(err)
	}
	for version := uint64(2); version < versionsMade; version++ {
		c.must(configure(version, 0))
	}
	if err := configure(versionsMade, maxConfigurationSize); !errors.Is(err, gulmerr.ErrInvalid) {
		c.t.Fatalf("a configuration that is too large: %v", err)
	}
	c.must(configure(versionsMade, maxConfigurationSize*97/100))
}

// checkHistories checks what each server keeps.
func (c *defaultCluster) checkHistories() {
	c.t.Helper()
	for _, name := range c.Servers {
		conn, err := c.Machine(name).Dial()
		c.must(err)
		admin := gulmv1.NewAdminServiceClient(conn)
		c.checkEvents(admin)
		c.checkLedger(admin)
		c.must(conn.Close())
	}

	admin := c.admin()
	const oldest = versionsMade - versionsKept + 1
	reply, err := admin.Configuration(c.ctx, &gulmv1.ConfigurationRequest{Version: oldest})
	c.must(err)
	if history := reply.GetHistory(); len(history) != versionsKept || history[0].GetVersion() != versionsMade ||
		!strings.Contains(reply.GetFiles().GetCluster(), fmt.Sprintf("# version %d\n", oldest)) {
		c.t.Errorf("the oldest configuration: %v", reply)
	}
	_, err = admin.Configuration(c.ctx, &gulmv1.ConfigurationRequest{Version: oldest - 1})
	if !errors.Is(gulmerr.FromStatus(err), gulmerr.ErrWrongState) {
		c.t.Errorf("a configuration that is not kept: %v", err)
	}
}

// events returns those that a server keeps.
func (c *defaultCluster) events(admin gulmv1.AdminServiceClient) []*gulmv1.ClusterEvent {
	c.t.Helper()
	stream, err := admin.Events(c.ctx, &gulmv1.EventsRequest{})
	c.must(err)
	reply, err := stream.Recv()
	c.must(err)
	return reply.GetEvents()
}

func (c *defaultCluster) checkEvents(admin gulmv1.AdminServiceClient) {
	c.t.Helper()
	events, next := c.events(admin), recordsMade
	for _, e := range slices.Backward(events) {
		if e.GetKind() != servertest.StateNodeFencedByHand.String() {
			continue // such as the election after a restart
		}
		if !strings.HasSuffix(e.GetText(), fmt.Sprint("record ", next)) {
			c.t.Fatalf("want record %d: %v", next, e)
		}
		next--
	}
	if len(events) != servertest.StateMaxEvents || events[0].GetKind() != servertest.StateNodeFencedByHand.String() {
		c.t.Errorf("%d events, from %v", len(events), events[0])
	}
}

func (c *defaultCluster) checkLedger(admin gulmv1.AdminServiceClient) {
	c.t.Helper()
	reply, err := admin.Fences(c.ctx, &gulmv1.FencesRequest{Node: "n3"})
	c.must(err)
	ledger := reply.GetNodes()[0]
	latest, past, manual := ledger.GetFence(), ledger.GetPast(), ledger.GetManual()
	if len(latest.GetAttempts()) != servertest.MemberMaxAttempts || len(past) != servertest.MemberMaxPast || len(manual) != servertest.MemberMaxManual {
		c.t.Fatalf("%d attempts, %d earlier fences, %d manual ones", len(latest.GetAttempts()), len(past), len(manual))
	}
	for i, f := range past {
		if f.GetIncarnation() != latest.GetIncarnation()-uint64(len(past)-i) || len(f.GetAttempts()) != servertest.MemberMaxPastAttempts {
			c.t.Errorf("earlier fence %d, before that of incarnation %d: %v", i, latest.GetIncarnation(), f)
		}
	}
	for i, f := range manual {
		if want := fmt.Sprint("record ", recordsMade-len(manual)+1+i); f.GetBy() != want {
			c.t.Errorf("manual fence %d is %q, want %q", i, f.GetBy(), want)
		}
	}
	if attempts := latest.GetAttempts(); attempts[len(attempts)-1].GetDevice() != fmt.Sprint("d", devicesUsed) {
		c.t.Errorf("the newest attempts are not the ones kept: %v", latest)
	}
}
