//go:build e2e

package agenttest

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/bougou/go-ipmi/pkg/bmc"
	"github.com/bougou/go-ipmi/pkg/hal"
	"github.com/bougou/go-ipmi/pkg/hal/mock"
	"github.com/bougou/go-ipmi/pkg/server"
	"github.com/bougou/go-ipmi/pkg/transport"
	"github.com/bougou/go-ipmi/pkg/transport/udp"
	"github.com/bougou/go-ipmi/pkg/types"

	"lock_gulmd/cmd/proctest"
)

// TestIPMI: chassis power has no suspended state. A machine is missing if its BMC does not answer.
func TestIPMI(t *testing.T) {
	proctest.Long(t)
	testDevice(t, device{
		agent: "fence_ipmilan", tools: []string{"ipmitool"}, attach: attachBMC,
		scenarios: []scenario{
			{title: "hung", failsAs: running, failover: true},
			{title: "hung, action off", failsAs: running, params: params{"action": "off"}, ends: off},
			{title: "powered off", failsAs: off},
			{title: "missing", failsAs: missing, params: params{"ipmitool_timeout": 1}, repair: reappear},
		},
	})
}

// board is the hardware behind the IPMI 2.0 server of go-ipmi.
type board struct {
	hal.HAL
	hal.ChassisHAL
	m *machine
}

var errDropped = errors.New("the request was dropped")

func (b board) Chassis() hal.ChassisHAL { return b }

func (b board) PowerState(context.Context) (bool, error) {
	found := b.m.power(query)
	if found == missing {
		return false, errDropped
	}
	return found != off, nil
}

func (b board) SetPower(_ context.Context, on bool) error {
	if b.m.power(map[bool]request{true: powerOn, false: powerOff}[on]) == missing {
		return errDropped
	}
	return nil
}

// cable loses all packets while the machine is missing.
type cable struct {
	transport.PacketConn
	m *machine
}

func (c cable) ReadFrom(buf []byte) (int, net.Addr, error) {
	for {
		if n, addr, err := c.PacketConn.ReadFrom(buf); err != nil || !c.m.now().hidden {
			return n, addr, err
		}
	}
}

func attachBMC(s *site, m *machine) params {
	hardware := mock.New()
	controller := bmc.New(bmc.DeviceInfo{DeviceID: 32, DeviceRevision: 1, FirmwareMajor: 1, IPMIVersion: 0x20}, [16]byte{1},
		board{hardware, hardware.Chassis(), m}, bmc.WithCipherSuites([]types.CipherSuiteID{3}))
	user, err := controller.Users.Add(2, username)
	s.Must(err)
	user.SetPassword([]byte(password))
	user.Enabled = true
	user.ChannelAccess[1] = bmc.UserChannelAccess{MaxPrivilege: bmc.PrivilegeLevelAdministrator, Enabled: true}

	conn, err := udp.Listen("127.0.0.1:0")
	s.Must(err)
	srv := server.NewServer(controller, cable{conn, m})
	var serving sync.WaitGroup
	serving.Go(func() { _ = srv.Serve(s.t.Context()) }) // ends with the test
	s.t.Cleanup(func() {
		_ = srv.Close()
		serving.Wait()
	})

	p := deviceAt(conn.LocalAddr())
	// ipmitool would send a request that is held again after ipmitool_timeout.
	p["lanplus"], p["cipher"], p["ipmitool_timeout"] = 1, 3, 45
	return p
}
