//go:build e2e

package gulmtest

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// withKernelCalls are the events that TestSimulation_resumes must meet.
var withKernelCalls = []string{
	"StartLock across a broken resume", "StartConvert across a broken resume", "Weaken across a broken resume", "StartUnlock across a broken resume",
	"StartLock canceled", "StartConvert canceled", "StartLock timed out", "StartConvert timed out", "value written by Weaken", "value compared",
}

// TestSimulation_resumes breaks one resume after the other under the calls of the kernel side. Each call gets its own result once.
func TestSimulation_resumes(t *testing.T) {
	t.Parallel()
	for seed := range Seeds(t, planned(1)) {
		synctest.Test(t, func(t *testing.T) { simulateResumes(t, &Seed{N: seed.N, Campaign: NewCampaign(t)}) })
	}
}

func simulateResumes(t *testing.T, seed *Seed) {
	const pace = 30 * time.Millisecond
	c := NewCluster(t, seed.N, ClusterOptions{Log: simulationLog(seed)})
	defer c.Close()
	w := &Workload{Cluster: c, Seed: seed, KernelPace: pace}
	c.StartAll()
	master, nodes := c.AwaitMaster(time.Minute), c.NodeNames()
	for _, server := range c.Config.Lock.Servers { // with slow commits, requests of the old stream are applied during the resume
		c.Net.SetDelay(master, server, time.Duration(1+seed.N%3*5)*time.Millisecond, time.Millisecond)
		for _, name := range nodes {
			c.Net.SetDelay(name, server, time.Millisecond, time.Millisecond)
		}
	}
	for _, name := range nodes {
		w.Boot(name)
	}

	// A seed does not determine which events occur, so the fault is repeated until all have in this schedule.
	const least, most = 30, 2000
	rnd, sometimes := seed.Rand("resumes"), &seed.Campaign.Sometimes
	missing := func(name string) bool { return sometimes.Count(name) == 0 }
	for i := 0; i < most && !t.Failed() && (i < least || slices.ContainsFunc(withKernelCalls, missing)); i++ {
		time.Sleep(100*time.Millisecond + drawTime(rnd, 100))
		// The nodes take turns, so that each gets a heartbeat through before its next reset.
		node, began, first := nodes[i%len(nodes)], time.Now(), upTo(rnd, 4*pace)
		if !c.BreakResume(node, first, upTo(rnd, pace)) {
			continue
		}
		for _, call := range w.kernel.openSince(began.Add(first)) {
			if call.by.holder.Node == node {
				w.hit(call.name + " across a broken resume")
			}
		}
	}
	if !t.Failed() {
		sometimes.Require(t, withKernelCalls...)
		last := time.Now()
		c.Await(time.Minute, "the results of all calls", func() bool { return len(w.kernel.openSince(last)) == 0 })
	}
	for _, call := range c.Power.Calls() {
		t.Errorf("%s was fenced because of connection resets", call.Plan.Node)
	}
	c.Disk.Check(t)
}
