package tool

import (
	"errors"
	"io"
	"testing"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
)

func TestMayAsk_AnotherMachineNeedsACertificate(t *testing.T) {
	local, remote := Server{"lk1", "127.0.0.1:40040"}, Server{"lk2", "192.0.2.1:40040"}
	plain, secure := &Cluster{}, &Cluster{credential: &identity.Credentials{}}
	if err := errors.Join(plain.mayAsk(local), secure.mayAsk(remote)); err != nil {
		t.Error(err)
	}
	if err := plain.mayAsk(remote); !errors.Is(err, errNoCertificate) {
		t.Errorf("unencrypted: %v", err)
	}
}

func TestCheckAdmin_WithoutACertificate(t *testing.T) {
	development, relayed := &Cluster{}, &Cluster{socket: "node.sock"}
	if err := development.CheckAdmin("AcknowledgeFence"); err != nil {
		t.Errorf("development mode: %v", err)
	}
	if err := relayed.CheckAdmin("AcknowledgeFence"); !errors.Is(err, gulmerr.ErrPermission) {
		t.Errorf("through the node daemon: %v", err)
	}
}

func TestMayRetry_NotIfAChangeMayHaveBeenApplied(t *testing.T) {
	for err, want := range map[error]bool{
		gulmerr.ErrNotMaster: true, &Unreachable{Why: io.EOF}: true,
		gulmerr.ErrUnavailable: false, &Unreachable{Why: io.EOF, Doubtful: true}: false,
	} {
		if change, query := mayRetry(err, false), mayRetry(err, true); change != want || !query {
			t.Errorf("%#v: a change is repeated: %v, a query: %v", err, change, query)
		}
	}
}
