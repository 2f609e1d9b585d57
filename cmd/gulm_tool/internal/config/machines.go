package config

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
)

// fromInput as the value of a fence parameter stands for a line of standard input: other users see the
// command line.
const fromInput = "-"

// machineArgs are the arguments of commands that add machines: NAME ADDRESS, then for each fence method
// --fence DEVICE with the parameters for it, such as port=7, and --and DEVICE for each further device of that method.
type machineArgs struct {
	env    *tool.Env
	flags  *pflag.FlagSet
	fences []fenceArg
	// first is the number of leading arguments that describe no machine.
	first int
	// noSecrets rejects passwords on the command line.
	noSecrets bool

	// nodes and devices are what parse has read so far. The next parameter goes to params, which belong to owner.
	nodes   []ccs.Node
	devices []ccs.Device
	params  *[]ccs.Param
	owner   string
}

// fenceArg is one --fence, --and or --device.
type fenceArg struct {
	device  string
	after   int  // number of the arguments before it that are no flags
	defines bool // it is --device
	extends bool // it is --and
}

// andFlag is --and, whose place among the arguments matters like that of --fence.
type andFlag struct{ *machineArgs }

// Set notes an --and.
func (a andFlag) Set(device string) error {
	a.fences = append(a.fences, fenceArg{device: device, after: a.flags.NArg(), extends: true})
	return nil
}

func (m *machineArgs) addFlags(cmd *cobra.Command) *cobra.Command {
	m.flags = cmd.Flags()
	cmd.Flags().Var(m, "fence", "fence device `DEVICE`, followed by this host's parameters as key=value (key=- prompts for the value); repeat for fallback methods, in order")
	cmd.Flags().Var(andFlag{m}, "and", "further `DEVICE` of the --fence before it, with its parameters, such as the outlet of a second power supply; all must succeed")
	return cmd
}

// Set notes a --fence and its place among the other arguments.
func (m *machineArgs) Set(device string) error {
	m.fences = append(m.fences, fenceArg{device: device, after: m.flags.NArg()})
	return nil
}

// String returns the default, which is empty.
func (m *machineArgs) String() string { return "" }

// Type names the type of the value.
func (m *machineArgs) Type() string { return "DEVICE" }

// parse returns the machines that the arguments describe. One without an address has no interface.
func (m *machineArgs) parse(args []string) ([]ccs.Node, error) {
	for i := m.first; i <= len(args); i++ {
		for ; len(m.fences) > 0 && m.fences[0].after <= i; m.fences = m.fences[1:] {
			if err := m.begin(m.fences[0]); err != nil {
				return nil, err
			}
		}
		if i == len(args) {
			break
		}
		if err := m.parseWord(args[i]); err != nil {
			return nil, err
		}
	}
	return m.nodes, nil
}

// begin starts the fence method or device that the next parameters belong to.
func (m *machineArgs) begin(f fenceArg) error {
	if f.defines {
		m.devices = append(m.devices, ccs.Device{Name: f.device})
		m.params, m.owner = &m.devices[len(m.devices)-1].Params, f.device
		return nil
	}
	if f.extends && (len(m.nodes) == 0 || len(m.nodes[len(m.nodes)-1].Methods) == 0) {
		return tool.Usage("--and %s does not follow a --fence of the same machine", f.device)
	}
	if len(m.nodes) == 0 {
		return tool.Usage("--fence %s comes before the name of the machine", f.device)
	}
	node := &m.nodes[len(m.nodes)-1]
	if !f.extends {
		addMethod(node, f.device)
	}
	method := &node.Methods[len(node.Methods)-1]
	method.Uses = append(method.Uses, ccs.Use{Device: f.device})
	m.params, m.owner = &method.Uses[len(method.Uses)-1].Params, f.device+" for "+node.Name
	return nil
}

// parseWord reads a name, an address or a parameter.
func (m *machineArgs) parseWord(word string) error {
	key, value, isParam := strings.Cut(word, "=")
	addr, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(word, "["), "]"))
	switch {
	case err == nil && (len(m.nodes) == 0 || len(m.nodes[len(m.nodes)-1].Interfaces) > 0):
		return tool.Usage("%s appears where the name of a machine is expected", addr)
	case err == nil:
		m.nodes[len(m.nodes)-1].Interfaces = []ccs.Interface{{Addr: addr}}
		return nil
	case !isParam:
		m.nodes, m.params = append(m.nodes, ccs.Node{Name: word}), nil
		return nil
	case m.params == nil:
		return tool.Usage("%s does not follow --fence DEVICE", key+"=...") // the value may be a secret
	case !paramKey.MatchString(key):
		return tool.Usage("%q is not the name of a parameter", key)
	case value == fromInput:
		if value, err = m.askParam(key); err != nil {
			return err
		}
	case m.noSecrets && ccs.IsSecret(key, value):
		return tool.Usage("%s is a secret, and other users can see the command line: write %[1]s=- to enter it, or %[1]s_file=FILE", key)
	}
	m.adviseOnOutlet(key, value)
	*m.params = append(*m.params, ccs.Param{Key: key, Value: value})
	return nil
}

// paramKey matches what a .ccs file takes for one key.
var paramKey = regexp.MustCompile(`^[\w.-]+$`)

// adviseOnOutlet warns of a leading zero, which means something else here than in nodes.ccs.
func (m *machineArgs) adviseOnOutlet(key, value string) {
	if (key == "port" || key == "plug") && len(value) > 1 && value[0] == '0' && strings.Trim(value, "0123456789") == "" {
		fmt.Fprintf(m.env.Stderr, "warning: %s=%s has a leading zero, and the agent gets it as it is: omit the zero unless the device names the outlet so\n", key, value)
	}
}

// askParam lets the operator enter a parameter of a fence device.
func (m *machineArgs) askParam(key string) (string, error) {
	value, err := tool.AskSecret(m.env.Stdin, m.env.Stderr, fmt.Sprintf("%s of %s: ", key, m.owner))
	if err == nil && value == "" {
		err = tool.Usage("no %s was entered for %s", key, m.owner)
	}
	return value, err
}

// addMethod adds an empty fence method that is named after its first device.
func addMethod(n *ccs.Node, device string) {
	name := device
	for i := range n.Methods {
		if n.Methods[i].Name == name {
			name += "-again"
		}
	}
	n.Methods = append(n.Methods, ccs.Method{Name: name})
}
