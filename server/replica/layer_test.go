//go:build e2e

package replica

import (
	"encoding/hex"
	"errors"
	"io"
	"maps"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/replica/internal/disk"
	"lock_gulmd/server/replica/internal/handshake"
	"lock_gulmd/server/replica/internal/storage"
)

// lonelyLayer is the layer of lk1 without raft. The test plays lk2, and accepts whatever lk1 says.
type lonelyLayer struct {
	*layer
	t    *testing.T
	peer handshake.Hello
}

func newLonelyLayer(t *testing.T) *lonelyLayer {
	u := newUsedDisk(t)
	generation := storage.Generation{2}
	u.id.Roster = Roster{Cluster: disk.RandomHex(16), Version: 5, Disks: map[string]string{"lk1": u.id.Generation, "lk2": hex.EncodeToString(generation[:]), "lk3": hex.EncodeToString(generation[:])}}
	must(t, u.id.Save(u.Files))
	r, err := newRegistry(u.cfg, u.Disk, u.id, u.standing)
	must(t, err)
	l := &lonelyLayer{t: t, layer: newLayer(u.cfg, r, handshake.NewLedger(u.Files), func(error) {}, func() {}), peer: r.hello("lk1")}
	l.peer.Server, l.peer.Generation, l.peer.Roster.Disks = "lk2", generation, maps.Clone(u.id.Roster.Disks)
	l.ready = make(chan net.Conn, 1)
	t.Cleanup(func() { l.severConnections(ErrStopped) })
	return l
}

// meet returns the connection that raft gets, or nil.
func (l *lonelyLayer) meet(dials bool) net.Conn {
	near, far := net.Pipe()
	says := append(handshake.EncodeMessage(handshake.KindHello, l.peer.Encode()), handshake.EncodeMessage(handshake.KindVerdict, handshake.Verdict{}.Encode())...)
	go func() { _, _ = far.Write(says) }()
	go func() { _, _ = io.Copy(io.Discard, far) }()
	if dials {
		conn, _ := l.greet(near, "", "lk2", time.Minute)
		return conn
	}
	if conn, err := l.track(near, connectedDisk{accepted: true}); err == nil {
		must(l.t, l.slots.Enter(near))
		l.handleConnection(conn)
	}
	if len(l.ready) == 0 {
		return nil
	}
	return <-l.ready
}

func rejectCertificate(net.Conn, string) error { return errors.New("wrong certificate") }

func TestLayer_ChecksThePeerOnEitherSide(t *testing.T) {
	for what, change := range map[string]func(l *lonelyLayer){
		"":                     func(l *lonelyLayer) { l.cfg.VerifyPeer = func(net.Conn, string) error { return nil } },
		"a wrong certificate":  func(l *lonelyLayer) { l.cfg.VerifyPeer = rejectCertificate },
		"another cluster name": func(l *lonelyLayer) { l.peer.Cluster = "beta" },
		"another cluster ID":   func(l *lonelyLayer) { l.peer.Roster.Cluster, l.peer.Roster.Version = disk.RandomHex(16), 9 },
		"a clone":              func(l *lonelyLayer) { l.peer = l.registry.hello("lk1") },
		"lk3":                  func(l *lonelyLayer) { l.peer.Server = "lk3" },
		"another target":       func(l *lonelyLayer) { l.peer.Target = "lk3" },
		"an old release":       func(l *lonelyLayer) { l.cfg.CheckLevel = func(uint32) error { return errors.New("too old") } },
		"after a failure":      func(l *lonelyLayer) { l.severConnections(ErrStopped) },
		"no record of it":      func(l *lonelyLayer) { l.ledger = handshake.NewLedger(unwritable{}) },
		"a replaced disk": func(l *lonelyLayer) {
			l.peer.Generation[0]++
			l.peer.Roster.Version, l.peer.Roster.Disks["lk2"] = 4, hex.EncodeToString(l.peer.Generation[:])
		},
	} {
		for _, dials := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				l := newLonelyLayer(t)
				change(l)
				if got := l.meet(dials) != nil; got != (what == "" || what == "lk3" && !dials) {
					t.Errorf("%q, dialed: %v; raft gets the connection: %v", what, dials, got)
				}
			})
		}
	}
}

func TestLayer_TakesARosterOnlyFromAnAuthenticatedPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, verify := range map[uint64]func(net.Conn, string) error{5: rejectCertificate, 6: nil} {
			l := newLonelyLayer(t)
			l.cfg.VerifyPeer, l.peer.Roster.Version = verify, 6
			l.meet(false)
			id, err := l.registry.disk.ReadIdentity("")
			if must(t, err); id.Roster.Version != want {
				t.Errorf("the disk has roster %d, want %d", id.Roster.Version, want)
			}
		}
	})
}

func TestLayer_DisconnectsAPeerThatLosesItsRights(t *testing.T) {
	replace := func(l *lonelyLayer) { l.peer.Roster.Version, l.peer.Roster.Disks["lk2"] = 6, disk.RandomHex(16) }
	for what, change := range map[string]func(l *lonelyLayer){
		"": func(l *lonelyLayer) {
			l.cfg.VerifyPeer = func(net.Conn, string) error { return nil }
			l.verifyPeers()
			l.applyRoster()
		},
		"revoked":            func(l *lonelyLayer) { l.cfg.VerifyPeer = rejectCertificate; l.verifyPeers() },
		"replaced, says lk3": func(l *lonelyLayer) { replace(l); l.peer.Server = "lk3"; l.meet(false) },
		"replaced, says the log": func(l *lonelyLayer) {
			replace(l)
			l.cfg.Roster = func() Roster { return l.peer.Roster }
			must(l.t, l.refreshRoster())
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newLonelyLayer(t)
			conn := l.meet(false)
			change(l)
			if _, err := conn.Write([]byte{0}); (err == nil) != (what == "") {
				t.Errorf("%q: a write gives %v", what, err)
			}
		})
	}
}

// Only founders know the first list of servers. Another server would write a different entry 1.
func TestAddedServer_WritesNoFirstEntry(t *testing.T) {
	for version, want := range []uint64{1, 0} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, func(cfg *Config) { cfg.Servers = peersAt("lk1", "lk2", "lk3") })
			defer c.close()
			r := c.members["lk1"].r
			_, err := r.registry.learn(Roster{Cluster: disk.RandomHex(16), Version: uint64(version), Disks: map[string]string{"lk1": r.id.Generation}})
			must(t, err)
			c.stop("lk1")
			if last := c.start("lk1").Status().LastIndex; last != want {
				t.Errorf("roster %d: the log ends at %d", version, last)
			}
		})
	}
}

func TestMayFound_OnlyWithEmptyAndMatchingServers(t *testing.T) {
	empty := handshake.Verdict{Code: handshake.VerdictUnfounded}
	must(t, mayFound("lk2", sight{refusal: empty}, false))
	for _, s := range []sight{
		{refusal: empty, err: syscall.ECONNREFUSED},
		{refusal: empty, hello: handshake.Hello{Roster: handshake.Roster{Cluster: "01"}}},
		{refusal: handshake.Verdict{Code: handshake.VerdictServer}},
	} {
		if mayFound("lk2", s, false) == nil {
			t.Errorf("bootstrap is allowed with %+v", s)
		}
	}
}

func TestStart_IsShownToTheOtherStandby(t *testing.T) {
	withLeader(t, 3, func(cfg *Config) { cfg.HeartbeatTimeout = 2 * time.Second }, func(t *testing.T, c *cluster, m *member) {
		restarted, other := c.others(m)[0], c.others(m)[1]
		c.stop(restarted.name)
		c.start(restarted.name)
		if synctest.Wait(); other.r.registry.sight(restarted.name).hello.Starts != 2 {
			t.Error("the other standby could not tell this disk from an older copy")
		}
	})
}
