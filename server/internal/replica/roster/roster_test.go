package roster

import (
	"syscall"
	"testing"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/handshake"
)

func TestMayFound_OnlyWithEmptyAndMatchingServers(t *testing.T) {
	empty := handshake.Verdict{Code: handshake.VerdictUnfounded}
	if err := MayFound("lk2", Sight{Refusal: empty}, false); err != nil {
		t.Fatal(err)
	}
	for _, s := range []Sight{
		{Refusal: empty, Err: syscall.ECONNREFUSED},
		{Refusal: empty, Hello: handshake.Hello{Roster: handshake.Roster{Cluster: "01"}}},
		{Refusal: handshake.Verdict{Code: handshake.VerdictServer}},
	} {
		if MayFound("lk2", s, false) == nil {
			t.Errorf("bootstrap is allowed with %+v", s)
		}
	}
}

// A founder that has not stored the roster yet is not taken for a server that has lost its data.
func TestFounderIsNotToBeReplaced(t *testing.T) {
	cfg := Config{Server: "lk2", Servers: NewDirectory([]Peer{{"lk1", "lk1"}, {"lk2", "lk2"}})}
	r := &Registry{cfg: cfg, id: &disk.Identity{Generation: "02"}, Joined: make(chan struct{})}
	for disk, want := range map[string]handshake.VerdictCode{"02": handshake.VerdictUnfounded, "03": handshake.VerdictNewDisk} {
		roster := handshake.Roster{Cluster: "c", Disks: map[string]string{"lk1": "01", "lk2": disk}}
		if v := r.Examine(handshake.Hello{Server: "lk1", Roster: roster}); v.Code != want {
			t.Errorf("the roster has disk %s: %+v, want %v", disk, v, want)
		}
	}
}

// TestExamine_ServersThatWereAddedLater: a new server waits to be let in, with the configuration of its start. The
// master has been added since. The new server refused it, and could never be added.
func TestExamine_ServersThatWereAddedLater(t *testing.T) {
	cfg := Config{Cluster: "alpha", Server: "lk3", Servers: NewDirectory([]Peer{{Name: "lk1"}, {Name: "lk3"}})}
	r := &Registry{cfg: cfg, id: &disk.Identity{Generation: "03"}, Joined: make(chan struct{})}
	master := handshake.Hello{Server: "lk2", Roster: handshake.Roster{Cluster: "c", Version: 4, Disks: map[string]string{"lk1": "01", "lk2": "02"}}}
	if v := r.Examine(master); v.Code != handshake.VerdictNewServer {
		t.Errorf("the master is refused: %v %s", v.Code, v.Text)
	}
	master.Roster = handshake.Roster{}
	if v := r.Examine(master); v.Code != handshake.VerdictServer {
		t.Errorf("an unknown server without a cluster: %v %s", v.Code, v.Text)
	}
}

func TestServerList_ForgetsARemovedServer(t *testing.T) {
	d := NewDirectory([]Peer{{"a", "a:1"}, {"b", "b:1"}})
	d.Set([]Peer{{"a", "a:1"}})
	if !d.Has("a") || d.Has("b") {
		t.Errorf("has a: %v, b: %v", d.Has("a"), d.Has("b"))
	}
}

func TestAnswerWait(t *testing.T) {
	if got := answerWait("lk2", ": why"); got != (Wait{Text: "server lk2 to answer: why", Awaited: "lk2"}) {
		t.Errorf("got %+v", got)
	}
}
