package link

import (
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/memstore"
	"lock_gulmd/server/internal/replica/roster"
	"lock_gulmd/server/internal/replica/storage"
)

// lonelyLayer is the layer of lk1 without raft. The test plays lk2, and accepts whatever lk1 says.
type lonelyLayer struct {
	*Layer
	t    *testing.T
	disk *disk.Disk
	peer handshake.Hello
}

func newLonelyLayer(t *testing.T) *lonelyLayer {
	ofDisk := disk.Config{Cluster: "alpha", Server: "lk1", Memory: memstore.New(), Log: slog.New(slog.DiscardHandler)}
	d, err := disk.Open(ofDisk, nil)
	must(t, err)
	id, err := disk.BindIdentity(ofDisk, d)
	must(t, err)
	standing, err := disk.OpenStanding(ofDisk, d, id)
	must(t, err)
	servers := roster.NewDirectory([]roster.Peer{{Name: "lk1", RaftAddr: "lk1"}, {Name: "lk2", RaftAddr: "lk2"}, {Name: "lk3", RaftAddr: "lk3"}})
	cfg := Config{
		Config: roster.Config{Cluster: "alpha", Server: "lk1", Servers: servers},
		Log:    ofDisk.Log, HelloTimeout: 5 * time.Second, MaxHandshakes: 32, CheckMember: ofDisk.CheckMember,
	}

	generation := storage.Generation{2}
	id.Roster = handshake.Roster{Cluster: disk.RandomHex(16), Version: 5, Disks: map[string]string{"lk1": id.Generation, "lk2": hex.EncodeToString(generation[:]), "lk3": hex.EncodeToString(generation[:])}}
	must(t, id.Save(d.Files))
	r, err := roster.NewRegistry(cfg.Config, d, id, standing)
	must(t, err)
	l := &lonelyLayer{t: t, disk: d, Layer: NewLayer(cfg, r, handshake.NewLedger(d.Files), func(error) {}, func() {}), peer: r.Hello("lk1")}
	l.peer.Server, l.peer.Generation, l.peer.Roster.Disks = "lk2", generation, maps.Clone(id.Roster.Disks)
	l.ready = make(chan net.Conn, 1)
	t.Cleanup(func() { l.SeverConnections(guard.ErrStopped) })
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
		l.Slots.Enter(near)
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
		"a clone":              func(l *lonelyLayer) { l.peer = l.registry.Hello("lk1") },
		"lk3":                  func(l *lonelyLayer) { l.peer.Server = "lk3" },
		"another target":       func(l *lonelyLayer) { l.peer.Target = "lk3" },
		"an old release":       func(l *lonelyLayer) { l.cfg.CheckLevel = func(uint32) error { return errors.New("too old") } },
		"after a failure":      func(l *lonelyLayer) { l.SeverConnections(guard.ErrStopped) },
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
			id, err := l.disk.ReadIdentity("")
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
			l.VerifyPeers()
			l.applyRoster()
		},
		"revoked":            func(l *lonelyLayer) { l.cfg.VerifyPeer = rejectCertificate; l.VerifyPeers() },
		"replaced, says lk3": func(l *lonelyLayer) { replace(l); l.peer.Server = "lk3"; l.meet(false) },
		"replaced, says the log": func(l *lonelyLayer) {
			replace(l)
			l.cfg.Roster = func() handshake.Roster { return l.peer.Roster }
			must(l.t, l.RefreshRoster())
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

func TestLayer_KeepsAnUnansweredConnectionIfNoNewOneWorks(t *testing.T) {
	l := newLonelyLayer(t)
	l.cfg.Stream = unreachable{}
	port, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer port.Close()
	conn, err := net.DialTCP("tcp", nil, port.Addr().(*net.TCPAddr))
	must(t, err)
	defer conn.Close()
	l.replace(socket{conn: conn, server: "lk2"})
	l.wg.Wait()
	if _, err := conn.Write([]byte{0}); err != nil {
		t.Errorf("the last connection was closed: %v", err)
	}
}

type unreachable struct{ StreamLayer }

func (unreachable) Dial(string, time.Duration) (net.Conn, error) { return nil, syscall.ECONNREFUSED }

type unwritable struct{ memstore.Files }

func (unwritable) Save(string, []byte) error { return syscall.ENOSPC }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
