package config

import (
	"fmt"
	"net/netip"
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
// --fence DEVICE with the parameters for it, such as port=7.
type machineArgs struct {
	env    *tool.Env
	flags  *pflag.FlagSet
	fences []fenceArg
}

// fenceArg is one --fence.
type fenceArg struct {
	device string
	after  int // number of the arguments before it that are no flags
}

func (m *machineArgs) addFlags(cmd *cobra.Command) *cobra.Command {
	m.flags = cmd.Flags()
	cmd.Flags().Var(m, "fence", "fence device `DEVICE`, followed by this host's parameters as key=value (key=- prompts for the value); repeat for fallback methods, in order")
	return cmd
}

// Set notes a --fence and its place among the other arguments.
func (m *machineArgs) Set(device string) error {
	m.fences = append(m.fences, fenceArg{device, m.flags.NArg()})
	return nil
}

// String returns the default, which is empty.
func (m *machineArgs) String() string { return "" }

// Type names the type of the value.
func (m *machineArgs) Type() string { return "DEVICE" }

// parse returns the machines that the arguments describe. One without an address has no interface.
func (m *machineArgs) parse(args []string) ([]ccs.Node, error) {
	var nodes []ccs.Node
	fences := m.fences
	for i := 0; i <= len(args); i++ {
		for ; len(fences) > 0 && fences[0].after == i; fences = fences[1:] {
			if len(nodes) == 0 {
				return nil, tool.Usage("--fence %s stands before the name of the machine", fences[0].device)
			}
			addMethod(&nodes[len(nodes)-1], fences[0].device)
		}
		if i == len(args) {
			break
		}

		key, value, isParam := strings.Cut(args[i], "=")
		addr, err := netip.ParseAddr(args[i])
		switch {
		case err == nil && (len(nodes) == 0 || len(nodes[len(nodes)-1].Interfaces) > 0):
			return nil, tool.Usage("%s stands where the name of a machine is expected", addr)
		case err == nil:
			nodes[len(nodes)-1].Interfaces = []ccs.Interface{{Addr: addr}}
		case !isParam:
			nodes = append(nodes, ccs.Node{Name: args[i]})
		case len(nodes) == 0 || len(nodes[len(nodes)-1].Methods) == 0:
			return nil, tool.Usage("%s does not follow --fence DEVICE", key+"=...") // the value may be a secret
		default:
			node := &nodes[len(nodes)-1]
			use := &node.Methods[len(node.Methods)-1].Uses[0]
			if value == fromInput {
				if value, err = m.askParam(node.Name, use.Device, key); err != nil {
					return nil, err
				}
			}
			m.adviseOnOutlet(key, value)
			use.Params = append(use.Params, ccs.Param{Key: key, Value: value})
		}
	}
	return nodes, nil
}

// adviseOnOutlet warns of a leading zero, which means something else here than in nodes.ccs.
func (m *machineArgs) adviseOnOutlet(key, value string) {
	if (key == "port" || key == "plug") && len(value) > 1 && value[0] == '0' && strings.Trim(value, "0123456789") == "" {
		fmt.Fprintf(m.env.Stderr, "warning: %s=%s has a leading zero, and the agent gets it as it is: omit the zero unless the device names the outlet so\n", key, value)
	}
}

// askParam lets the operator enter a parameter of a fence device for a machine.
func (m *machineArgs) askParam(machine, device, key string) (string, error) {
	value, err := tool.AskSecret(m.env.Stdin, m.env.Stderr, fmt.Sprintf("%s of %s for %s: ", key, device, machine))
	if err == nil && value == "" {
		err = tool.Usage("no %s was entered for %s", key, machine)
	}
	return value, err
}

// addMethod adds a fence method with one device, and its name.
func addMethod(n *ccs.Node, device string) {
	name := device
	for i := range n.Methods {
		if n.Methods[i].Name == name {
			name += "-again"
		}
	}
	n.Methods = append(n.Methods, ccs.Method{Name: name, Uses: []ccs.Use{{Device: device}}})
}
