//go:build e2e

// Package console tests the console as its readers see it: in a browser, against real processes and against
// clusters in simulated time. The page is in server/internal/console.
package console

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// hostile is the name of a lock that must stay text.
const hostile = `<img src=x onerror="window.broken=1">`

// stage is a simulated cluster whose nodes do what a test tells them.
type stage struct {
	*gulmtest.Cluster
	t     *testing.T
	nodes map[string]*actor
}

// actor is a node with a mounted file system.
type actor struct {
	*client.Node
	space *client.Lockspace
	ctx   context.Context
}

// performance is a simulated cluster that a browser can look at. Its time moves only while it answers or runs a step.
type performance struct {
	t     *testing.T
	steps chan func(*stage)
	done  chan struct{}
	ended chan struct{}
}

// play runs a story in simulated time, in a cluster of so many nodes. The cluster stays until the test ends.
func play(t *testing.T, nodes int, story func(*stage)) *performance {
	t.Helper()
	p := &performance{t: t, steps: make(chan func(*stage)), done: make(chan struct{}), ended: make(chan struct{})}
	go func() {
		defer close(p.ended)
		synctest.Test(t, func(t *testing.T) {
			s := &stage{t: t, nodes: map[string]*actor{}}
			s.Cluster = gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Nodes: nodes, FenceServers: true, Settings: "fence_retry_pause = 20 max_sessions = 20000"})
			defer s.Close()
			s.StartAll()
			s.AwaitMaster(time.Minute)
			for step := range p.steps {
				step(s)
				p.done <- struct{}{}
			}
		})
	}()
	t.Cleanup(func() {
		close(p.steps)
		<-p.ended
	})
	if p.do(story); t.Failed() {
		t.FailNow()
	}
	return p
}

// do runs a step in simulated time.
func (p *performance) do(step func(*stage)) {
	select {
	case p.steps <- step:
		select {
		case <-p.done:
		case <-p.ended:
		}
	case <-p.ended:
	}
}

// get returns what a lock server answers.
func (p *performance) get(server, path string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	p.do(func(s *stage) {
		s.Server(server).Pages().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
	})
	return answer
}

// answer returns what the page gets from a lock server for a query string.
func (p *performance) answer(server, query string) (a servertest.ConsoleAnswer) {
	p.t.Helper()
	if err := json.Unmarshal(p.get(server, "/console/state?"+query).Body.Bytes(), &a); err != nil {
		p.t.Fatal(err)
	}
	return a
}

// show opens the console of lk3 in a browser.
func (p *performance) show(b *browser) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := p.get("lk3", r.URL.RequestURI())
		maps.Copy(w.Header(), answer.Header())
		w.WriteHeader(answer.Code)
		_, _ = answer.Body.WriteTo(w) // the browser has moved on
	}))
	p.t.Cleanup(func() {
		b.open("about:blank")
		server.Close()
	})
	b.visit(server.URL)
}

// boot starts a node that mounts the file system and takes part until it is killed.
func (s *stage) boot(name string, recover func(context.Context, client.Recovery) error) *actor {
	s.t.Helper()
	ready := make(chan *actor)
	s.Node(name).Boot(func(ctx context.Context, boot *gulmtest.Boot) {
		n, err := boot.Dial(ctx, func(c *client.Config) { c.Process = "gfs mount /data" })
		if err != nil {
			s.t.Error(err)
			close(ready)
			return
		}
		space, err := n.Join(ctx, "farm7:data", client.JoinOptions{})
		if err != nil {
			s.t.Error(err)
			close(ready)
			return
		}
		ready <- &actor{n, space, ctx}
		<-ctx.Done()
	})
	a := <-ready
	if a == nil {
		s.t.FailNow()
	}
	if recover == nil {
		recover = func(context.Context, client.Recovery) error { return nil }
	}
	m, err := a.space.Mount(a.ctx, client.MountOptions{Journals: 10, OnRecover: recover})
	if err != nil {
		s.t.Fatal(err)
	}
	if m.First() {
		if err := m.OthersMayMount(a.ctx); err != nil {
			s.t.Fatal(err)
		}
	}
	s.nodes[name] = a
	return a
}

// bootAll starts nodes n1 to nK.
func (s *stage) bootAll(k int, recover func(context.Context, client.Recovery) error) {
	for i := range k {
		s.boot(fmt.Sprintf("n%d", i+1), recover)
	}
}

// ownedBy returns the options of a request with an owner, 0 for none.
func ownedBy(owner uint64) []client.Option {
	if owner == 0 {
		return nil
	}
	return []client.Option{client.WithOwner(owner)}
}

func (s *stage) hold(node, lock string, mode client.Mode, owner uint64) {
	s.t.Helper()
	a := s.nodes[node]
	if _, err := a.space.Lock(a.ctx, lock, mode, ownedBy(owner)...); err != nil {
		s.t.Fatal(err)
	}
}

// want begins to wait for a lock.
func (s *stage) want(node, lock string, mode client.Mode, owner uint64) {
	a := s.nodes[node]
	go func() { _, _ = a.space.Lock(a.ctx, lock, mode, ownedBy(owner)...) }()
	time.Sleep(time.Second)
}

// trouble: n3 cannot be fenced, the journal of n2 is being replayed, lk1 is down, and requests wait for each other.
// n8 had failed before, and is back.
func trouble(s *stage) { troubleWith(s, hostile) }

// troubleWith is trouble with another name for one of the locks.
func troubleWith(s *stage, name string) {
	s.bootAll(8, func(ctx context.Context, r client.Recovery) error {
		if r.Node == "n2" {
			<-ctx.Done()
		}
		return ctx.Err()
	})
	for i := range 8 {
		for k := range 20 {
			s.hold(fmt.Sprintf("n%d", i+1), fmt.Sprintf("dir %d/%d", i, k), client.EX, 0)
		}
	}
	s.Node("n8").Kill()
	time.Sleep(45 * time.Second)
	s.boot("n8", nil)
	time.Sleep(20 * time.Minute)

	lost := "lk1"
	s.Power.Set(lost, fencetest.Behaviour{Delay: time.Second})
	s.KillServer(lost)
	time.Sleep(15 * time.Minute)

	s.hold("n3", "inode 4711", client.EX, 1)
	s.hold("n3", name, client.EX, 1)
	s.hold("n2", "inode 200042", client.PR, 1)
	s.hold("n7", "quota user 1204", client.EX, 1)
	s.hold("n1", "inode 9001", client.EX, 1)
	s.hold("n5", "inode 120044", client.EX, 1)
	s.Power.Set("n3", fencetest.Behaviour{Delay: 3 * time.Second, Fail: -1})
	s.Node("n3").Kill()
	time.Sleep(time.Second)
	s.Node("n2").Kill()
	s.want("n1", "inode 4711", client.EX, 1)
	s.want("n5", "inode 9001", client.EX, 1)
	s.want("n7", "inode 9001", client.PR, 2)
	s.want("n6", "inode 120044", client.EX, 1)
	s.want("n4", name, client.PR, 1)
	s.want("n8", name, client.PR, 1)
	s.want("n6", "inode 200042", client.EX, 2)
	s.want("n4", "inode 200042", client.EX, 2)
	s.want("n4", "quota user 1204", client.EX, 3)
	s.want("n1", "quota user 1204", client.EX, 2)
	time.Sleep(8 * time.Minute)
}

// calm: all is well, and a node that had failed is back.
func calm(s *stage) {
	s.bootAll(10, nil)
	s.Node("n8").Kill()
	time.Sleep(45 * time.Second)
	s.boot("n8", nil)
	for i := range 8 {
		s.hold(fmt.Sprintf("n%d", i+1), fmt.Sprintf("inode %d", i), client.EX, 0)
	}
	time.Sleep(30 * time.Minute)
}

// noMaster: two of three lock servers are down while a node is being fenced.
func noMaster(s *stage) {
	trouble(s)
	s.KillServer("lk2")
	time.Sleep(time.Minute)
}

// many: 500 requests of all nodes wait, most of them for locks of a node that cannot be fenced.
func many(s *stage) {
	trouble(s)
	for i := range 490 {
		node := fmt.Sprintf("n%d", []int{5, 6, 7, 4, 8, 1}[min(i%11, i%7, 5)])
		lock := []string{"inode 4711", "inode 4711", "inode 4711", hostile, "quota user 1204"}[i%5]
		a := s.nodes[node]
		go func() { _, _ = a.space.Lock(a.ctx, lock, client.EX, client.WithOwner(uint64(100+i))) }()
	}
	time.Sleep(30 * time.Second)
}

// replay: a node has failed and is fenced, and another one replays its journal.
func replay(s *stage) {
	s.bootAll(4, func(ctx context.Context, _ client.Recovery) error {
		<-ctx.Done()
		return ctx.Err()
	})
	s.hold("n2", "inode 200042", client.EX, 1)
	s.Node("n2").Kill()
	s.want("n4", "inode 200042", client.EX, 1)
	time.Sleep(2 * time.Minute)
}

// serverDown: one of three lock servers was stopped.
func serverDown(s *stage) {
	s.bootAll(4, nil)
	time.Sleep(time.Minute)
	if err := s.ShutdownServer(s.t.Context(), "lk1", false); err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(time.Minute)
}
