package rpc

import (
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
)

func TestLogin_NodeDaemonNeedsTheMachinesPosition(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		req := loginOf("n1", 1)
		req.Process = state.DaemonProcess
		_, err := r.Login(r.as("node/n1"), req)
		r.wantErr("without a position", err, gulmerr.ErrVersion)

		req.Machine = &gulmv1.MachineSeen{BootId: req.GetBootId()}
		program := programOf(r.login(req))
		program.Process = state.DaemonProcess // any application can choose that name
		r.login(program)
		r.login(loginOf("n2", 2))
	})
}

func TestAttach_NodeDaemonNeedsTheMachinesPosition(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		first := &gulmv1.SessionRequest{Attach: r.login(loginOf("n1", 1)), Programs: &gulmv1.Programs{}}
		attach := func() error {
			return r.Session(&script[gulmv1.SessionReply]{ctx: r.as("node/n1"), in: []*gulmv1.SessionRequest{first}})
		}
		r.wantErr("without a position", attach(), gulmerr.ErrVersion)
		first.Machine = &gulmv1.MachineSeen{BootId: "boot"}
		r.wantErr("with one", attach(), nil)
	})
}
