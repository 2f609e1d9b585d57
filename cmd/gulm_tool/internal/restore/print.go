package restore

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/text"
)

// maxListed is how many items a message lists.
const maxListed = 50

// Print shows the age of both copies, and the nodes and outlets of the chosen one.
func (p *Plan) Print(w io.Writer) error {
	from := p.backup.Name
	if p.FromDirectory {
		from = "the directory"
	}
	fmt.Fprintf(w, "%s\nThe configuration of %s is used; later changes are lost:\n", p.ages(), from)
	rows := nodeRows(p.Config)
	for _, name := range p.Absent {
		rows = append(rows, []string{tool.Line(name), "-", "none in this configuration"})
	}
	if err := tool.Table(w, "  ", rows); err != nil {
		return err
	}
	printDevices(w, "  ", p.Config)
	if text := p.differences(); text != "" {
		fmt.Fprintf(w, "The copies differ:\n%s\n", tool.Clean(text))
	}
	if len(p.removed) > 0 {
		fmt.Fprintf(w, "Removed from the cluster while holding nothing, and not fenced: %s\n", some(p.removed, ", "))
	}
	if p.Config.LeasesOnly() {
		_, err := fmt.Fprintf(w, "The cluster has leases only: grants wait for %v, unless every machine reports earlier. "+
			"No machine is fenced, so a majority of the old lock servers must be stopped permanently, or both clusters run jobs.\n\n", p.Config.Lock.ClusterLease)
		return err
	}
	for _, name := range p.Absent {
		fmt.Fprintf(w, "Nothing is granted until you have verified that %s is off or retired, and run: gulm_tool ack %s\n", tool.Line(name), text.Operands(name))
	}
	_, err := fmt.Fprint(w, "If other hardware has taken the name of a machine, power the old one off yourself first.\n\n")
	return err
}

func printDevices(w io.Writer, indent string, c *ccs.Config) {
	for _, d := range c.Devices {
		fmt.Fprintf(w, "%sdevice %s: %s\n", indent, d.Name, tool.Line(describe(d.Agent, d.Params)))
	}
}

// differences has a line for each setting in which the copies differ.
func (p *Plan) differences() string {
	if p.saved == nil || p.files == nil {
		return ""
	}
	var lines []string
	for _, c := range ccs.Changes(p.saved, p.files) {
		lines = append(lines, fmt.Sprintf("  %s: %s in %s, %s in the directory", c.Key, cmp.Or(c.Before, "none"), p.backup.Name, cmp.Or(c.After, "none")))
	}
	return some(lines, "\n")
}

// ages has a line for each copy.
func (p *Plan) ages() string {
	text := p.backup.Name + ": no configuration"
	if last := p.backup.last(); last.Version > 0 {
		text = fmt.Sprintf("%s: version %d, applied %s", p.backup.Name, last.Version, when(last.At))
	}
	if p.backup.Written != 0 {
		text += "; file written " + when(p.backup.Written)
	}
	switch d := p.dir; {
	case p.files == nil:
	case d.History.Version > 0:
		text += fmt.Sprintf("\nthe directory: version %d, applied %s", d.Version, when(d.History.Applied[d.Version]))
	case d.Version > 0:
		text += fmt.Sprintf("\nthe directory: version %d, written %s", d.Version, when(d.Written))
	default:
		text += "\nthe directory: no version, as after init; written " + when(d.Written)
	}
	return text + "\n"
}

func when(ms int64) string {
	age := time.Now().UnixMilli() - ms
	if age < 0 {
		return tool.Stamp(ms) + " (in the future: check the clocks)"
	}
	return tool.Stamp(ms) + " (" + tool.Ago(age) + " ago)"
}

// nodeRows lists each node with the devices that fence it, and what it tells them apart from passwords.
func nodeRows(c *ccs.Config) [][]string {
	rows := [][]string{{"NODE", "ADDRESS", "OUTLETS"}}
	for _, n := range c.Nodes {
		var outlets []string
		for _, m := range n.Methods {
			for _, use := range m.Uses {
				outlets = append(outlets, describe(use.Device, use.Params))
			}
		}
		if c.Lock.FenceCommand != "" {
			outlets = []string{c.Lock.FenceCommand}
		}
		if len(outlets) == 0 {
			outlets = []string{"-"}
		}
		rows = append(rows, []string{n.Name, n.Address(), tool.Line(strings.Join(outlets, "; "))})
	}
	return rows
}

func describe(name string, params []ccs.Param) string {
	text := name
	for _, p := range params {
		if !p.Hidden {
			text += " " + p.Key + "=" + p.Value
		}
	}
	return text
}

// some joins the first items of a list.
func some(items []string, separator string) string {
	if more := len(items) - maxListed; more > 0 {
		items = append(slices.Clone(items[:maxListed]), fmt.Sprintf("and %d more", more))
	}
	return strings.Join(items, separator)
}
