package fence

import (
	"regexp"
	"slices"
	"strings"
)

// rawReader knows the replies of the devices of one agent. It is empty if they cannot tell off from unknown.
type rawReader []query

// query is a request for the state of an outlet. Its fields are regular expressions.
type query struct {
	// reply finds the request in a transcript, and captures the reply, whatever that is.
	reply string
	// state finds the parts of the reply that give the state. Only these are shown to the operator.
	state string
	// off matches these parts, joined by spaces, if the outlet is off.
	off string
}

const (
	// message matches the rest of one debug message.
	message = `[^\x00]*`
	// enterprises is the subtree of the vendors' MIBs.
	enterprises = ".1.3.6.1.4.1."
)

// snmp returns the query for a column of an SNMP table, in which one value means off.
func snmp(column, off string) query {
	return query{`'` + regexp.QuoteMeta(column) + `\.[^'\x00]*'\n\x00(` + message + `)`, `.+\s*$`, `^\S+\s+` + off + `$`}
}

// ambiguous lists the agents, without the prefix fence_, that report as off what may be running.
var ambiguous = []struct {
	agents string
	reader rawReader
	// groups: a plug that is an outlet's number is not affected.
	groups bool
}{
	// Every value but on is off, and so is a missing instance in SNMPv2 and v3.
	{agents: "apc_snmp tripplite_snmp", reader: rawReader{
		snmp(enterprises+"318.1.1.4.4.2.1.3", "2"), snmp(enterprises+"318.1.1.6.7.1.1.5", "2"), snmp(enterprises+"318.1.1.12.3.5.1.1.4", "2"),
		snmp(enterprises+"850.10.2.3.5.1.2", "1"), snmp(enterprises+"850.1.1.3.2.3.3.1.1.4", "1"),
	}},
	{agents: "emerson", reader: rawReader{snmp(enterprises+"476.1.42.3.8.50.20.1.95", "1")}},
	{agents: "ibmblade", reader: rawReader{snmp(enterprises+"2.3.51.2.22.1.5.1.1.4", "0")}},
	{agents: "intelmodular", reader: rawReader{snmp(enterprises+"343.2.19.1.2.10.202.1.1.6", "0")}},
	{agents: "ipdu", reader: rawReader{snmp(enterprises+"2.6.223.8.2.2.1.11", "0")}},
	{agents: "ifmib", reader: rawReader{snmp(".1.3.6.1.2.1.2.2.1.7", "2")}},
	{agents: "cisco_mds", reader: rawReader{snmp(".1.3.6.1.2.1.75.1.2.2.1.1", "2")}},

	// A missing or mismatched blade is off, and so is every power state but on.
	{agents: "cisco_ucs", reader: rawReader{{
		`(?i)(` + message + ` presence="` + message + `)`, `(?i) (presence|operPower)="[^"]*"`,
		`(?i)^(operPower="off" presence="equipped|presence="equipped[^"]*" operPower="off")`,
	}}},
	// A reply without a status is off.
	{agents: "rhevm", reader: rawReader{{`\x00command: \S*vms/\?search=` + message + `\x00(` + message + `)`, `(?i)<stat(us|e)>\w*</\w+>`, `(?i)>down<`}}},
	// The agents do not wait for the end of the line, so they may see only the first letters of "enabled" or "disabled".
	{agents: "ilo_mp ilo_ssh ilo3_ssh ilo4_ssh ilo5_ssh", reader: rawReader{{`(?i)(EnabledState=\w*)`, `.+`, `(?i)=d(i|$)`}}},

	// Errors and transitions are off.
	{agents: "virsh", reader: rawReader{{`virsh domstate ` + message + `\x00Received: (` + message + `)`, `(?m)^[a-z ]+$`, `\bshut off\b`}}},
	{agents: "lpar", reader: rawReader{{`Sent: lssyscfg ` + message + `--filter` + message + `\x00(` + message + `)`, `\bstate=[^,]*`, `^state=Not Activated$`}}},
	{agents: "skalar", reader: rawReader{{`VM_INFO:(` + message + `)`, `(?m)^ {16}"status": "\w*"`, `^"status": "STOPPED"`}}},

	// A suspended or hibernated machine is off. fence_pve also asks the hosts that do not have the machine, which fail.
	{agents: "pve", reader: rawReader{{
		`/status/current\x00RESULT \[200\]: (` + message + `)`, `"status": ?"\w*"|"lock": ?"suspend\w*"`, `^"status": ?"stopped"$`,
	}}},
	{agents: "vmware_rest", reader: rawReader{{`\x00result: (` + message + `'power_state'` + message + `)`, `'power_state': '\w*'`, `^'power_state': 'POWERED_OFF'`}}},
	// vCenter keeps the last state of a machine whose host it has lost.
	{agents: "vmware", reader: rawReader{{`(?i):((?:powered\w+|suspended):\w+)`, `.+`, `(?i)^poweredOff:connected$`}}},
	{agents: "amt", reader: rawReader{{`(Powerstate:\s*\w+)`, `(?s).+`, `S5$`}}},

	// A group is off if none of its outlets is known to be on, or by the last word of its summary.
	{agents: "wti", groups: true},
	{agents: "raritan_px3", groups: true, reader: rawReader{{`Single outlet: (\d+)`, `.+`, `.`}}},
	// The device itself only says that it has no such instance.
	{agents: "kubevirt zvmip"},
}

// outletNumbers matches plugs such as 3, B2 and 3,4.
var outletNumbers = regexp.MustCompile(`^([A-Za-z]?\d+,?)*$`)

// rawReaderFor reports whether an agent may report a plug as off whose state is unknown, and returns its reader.
func rawReaderFor(agent, plug string) (r rawReader, isAmbiguous bool) {
	for _, a := range ambiguous {
		if slices.Contains(strings.Fields(a.agents), strings.TrimPrefix(agent, "fence_")) {
			return a.reader, !a.groups || !outletNumbers.MatchString(plug)
		}
	}
	return nil, false
}

// rawState is what a device has replied.
type rawState int

// The states.
const (
	// rawUnseen: the transcript has no reply that the reader knows.
	rawUnseen rawState = iota
	// rawOff: every reply says off.
	rawOff
	// rawNotOff: a reply says something else.
	rawNotOff
)

// Read judges the transcript of a run that has switched nothing. For NotOff it also returns the device's words.
func (r rawReader) Read(transcript string) (state rawState, words string) {
	for _, q := range r {
		for _, reply := range regexp.MustCompile(q.reply).FindAllStringSubmatch(transcript, -1) {
			parts := regexp.MustCompile(q.state).FindAllString(reply[1], -1)
			words = strings.Join(strings.Fields(strings.Join(parts, " ")), " ")
			if !regexp.MustCompile(q.off).MatchString(words) {
				return rawNotOff, words
			}
			state = rawOff
		}
	}
	return state, ""
}
