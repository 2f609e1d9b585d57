//go:build e2e

package agenttest

import (
	"encoding/asn1"
	"fmt"
	"net"
	"sync"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestAPCSNMP: the agent reports every answer but "on" as off. That includes the noSuchInstance of SNMPv2, for which
// snmpget exits with 0; in SNMPv1 a missing outlet is an error. Every outlet has reported on in the rehearsal.
func TestAPCSNMP(t *testing.T) {
	proctest.Long(t)
	v1 := params{"snmp_version": "1"}
	testDevice(t, device{
		agent: "fence_apc_snmp", tools: []string{"snmpget"}, attach: attachPDU,
		scenarios: []scenario{
			{title: "hung", failsAs: running, failover: true},
			{title: "hung, v1", failsAs: running, params: v1},
			{title: "powered off", failsAs: off},
			{title: "powered off, stays off, v1", failsAs: off, params: params{"snmp_version": "1", "action": "off"}, ends: off},
			{title: "missing", failsAs: missing, repair: reappear},
			{title: "missing, v1", failsAs: missing, params: v1, repair: reappear},
			{title: "unknown state", failsAs: missing, unknownState: true, repair: reappear},
			{title: "unknown state, v1", failsAs: missing, unknownState: true, params: v1, repair: reappear},
			{title: "missing after the off", failsAs: running, vanishes: true, repair: reappear},
			{title: "unknown state after the off, v1", failsAs: running, vanishes: true, unknownState: true, params: v1, repair: reappear},
		},
	})
}

// The object sPDUOutletCtl of APC's PowerNet MIB for outlet 1, and its values.
const (
	outletControl = "1.3.6.1.4.1.318.1.1.4.4.2.1.3.1"
	outletOn      = 1
	outletOff     = 2
	outletUnknown = 4
)

// Tags and an error status of RFC 3416.
const (
	snmpGetNext    = 1
	snmpResponse   = 2
	snmpSet        = 3
	noSuchInstance = 1
	noSuchName     = 2
)

type snmpMessage struct {
	Version   int // 0 is SNMPv1
	Community []byte
	Operation asn1.RawValue
}

type snmpOperation struct {
	ID, Error, ErrorIndex int
	Bindings              []struct {
		Name  asn1.ObjectIdentifier
		Value asn1.RawValue
	}
}

// attachPDU serves an APC MasterSwitch with one outlet.
func attachPDU(s *site, m *machine) params {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	s.Must(err)
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			packet := make([]byte, 1500)
			n, from, err := conn.ReadFrom(packet)
			if err != nil {
				return
			}
			serving.Go(func() {
				answer, err := answerSNMP(m, packet[:n])
				if err != nil {
					s.t.Errorf("%v: SNMP request %x: %v", m, packet[:n], err)
				}
				_, _ = conn.WriteTo(answer, from) // the agent may be dead
			})
		}
	})
	s.t.Cleanup(func() {
		_ = conn.Close()
		serving.Wait()
	})
	p := deviceAt(conn.LocalAddr())
	delete(p, "username")
	delete(p, "password")
	p["plug"], p["community"], p["snmp_version"] = 1, password, "2c"
	// A request that is held must not be repeated.
	p["snmpget_path"], p["snmpset_path"] = "snmpget -r 0 -t 45", "snmpset -r 0 -t 45"
	return p
}

func answerSNMP(m *machine, packet []byte) ([]byte, error) {
	var msg snmpMessage
	if _, err := asn1.Unmarshal(packet, &msg); err != nil {
		return nil, err
	}
	var op snmpOperation
	tag := msg.Operation.Tag
	if _, err := asn1.UnmarshalWithParams(msg.Operation.FullBytes, &op, fmt.Sprint("tag:", tag)); err != nil {
		return nil, err
	}

	binding, exists := &op.Bindings[0], false
	if binding.Name.String() == outletControl && tag != snmpGetNext {
		exists = serveOutlet(m, tag == snmpSet, &binding.Value)
	}
	switch {
	case exists:
	case msg.Version == 0 || tag == snmpSet:
		op.Error, op.ErrorIndex = noSuchName, 1
	default:
		binding.Value = asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: noSuchInstance}
	}

	var err error
	if msg.Operation.FullBytes, err = asn1.MarshalWithParams(op, fmt.Sprint("tag:", snmpResponse)); err != nil {
		return nil, err
	}
	return asn1.Marshal(msg)
}

// serveOutlet sets the outlet to value, or reads it into value. It reports whether the PDU has the outlet.
func serveOutlet(m *machine, set bool, value *asn1.RawValue) bool {
	if set {
		return m.power(map[byte]request{outletOn: powerOn, outletOff: powerOff}[value.Bytes[0]]) != missing || m.unknownState
	}
	found := m.power(query)
	number := map[state]byte{running: outletOn, rebooted: outletOn, off: outletOff, missing: outletUnknown}[found]
	*value = asn1.RawValue{Tag: asn1.TagInteger, Bytes: []byte{number}}
	return found != missing || m.unknownState
}
