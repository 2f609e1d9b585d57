package ccs

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/html/charset"

	"lock_gulmd/proto/host"
)

// ClusterConf is the name of the configuration of RHEL 4, which [Convert] reads.
const ClusterConf = "cluster.conf"

// element is an element of an XML file with all that is in it.
type element struct {
	XMLName  xml.Name
	Attrs    []xml.Attr `xml:",any,attr"`
	Children []element  `xml:",any"`
	// visited and read say that the element, and which of its attributes, were looked at. The rest is named in a note.
	visited bool
	read    []string
}

// attr returns an attribute, "" if the element does not have it.
func (e *element) attr(name string) string {
	e.read = append(e.read, name)
	for _, a := range e.Attrs {
		if a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}

// all returns the elements at a path below this one, in file order.
func (e *element) all(path ...string) []*element {
	e.visited = true
	if len(path) == 0 {
		return []*element{e}
	}
	var found []*element
	for i := range e.Children {
		if e.Children[i].XMLName.Local == path[0] {
			found = append(found, e.Children[i].all(path[1:]...)...)
		}
	}
	return found
}

// converter builds the three files of a cluster.conf.
type converter struct {
	conf    element
	resolve func(host string) (string, error)
	notes   []string
	former  map[string]string // names of fence devices, by the new ones
}

// Convert converts a cluster.conf of RHEL 4 to the contents of the three files, by their names.
// resolve returns the address of a host, which cluster.conf does not have. The notes say what was
// changed or left out, and what an operator has to add; they contain no secrets. The error says why
// data is no cluster.conf. The files may have faults that [Load] reports.
func Convert(data []byte, resolve func(host string) (string, error)) (files map[string][]byte, notes []string, err error) {
	c := &converter{resolve: resolve, former: map[string]string{}}
	decoder := newXMLDecoder(data)
	if err := decoder.Decode(&c.conf); errors.Is(err, io.EOF) {
		return nil, nil, fmt.Errorf("not a %s: it has no XML; for a corosync.conf, use gulm_tool init CLUSTER --corosync FILE", ClusterConf)
	} else if err != nil {
		return nil, nil, fmt.Errorf("not a %s: %w", ClusterConf, err)
	}
	if c.conf.XMLName.Local != "cluster" {
		return nil, nil, fmt.Errorf("not a %s: it begins with <%s>, not <cluster>", ClusterConf, c.conf.XMLName.Local)
	}

	files = map[string][]byte{}
	fill := map[string]func(*section){ClusterFile: c.cluster, NodesFile: c.nodes, FenceFile: c.devices}
	for _, file := range fileOrder {
		root := &section{file: file}
		fill[file](root.add(topSection[file]))
		var text bytes.Buffer
		fmt.Fprintf(&text, "# Converted from %s.\n", ClusterConf)
		if err := root.write(&text); err != nil {
			return nil, nil, err
		}
		if hasLostBytes(data, text.Bytes()) {
			return nil, nil, errors.New("it has bytes that are invalid in its encoding: correct the encoding in its first line")
		}
		files[file] = text.Bytes()
	}
	c.noteUnread()
	return files, c.notes, nil
}

// newXMLDecoder reads a file in the encoding that its first line names. A byte order mark takes precedence, as the standard says.
func newXMLDecoder(data []byte) *xml.Decoder {
	text := host.DecodeText(data)
	decoder := xml.NewDecoder(bytes.NewReader(text))
	decoder.CharsetReader = charset.NewReaderLabel
	if !bytes.Equal(text, data) {
		decoder.CharsetReader = func(_ string, decoded io.Reader) (io.Reader, error) { return decoded, nil }
	}
	return decoder
}

func (c *converter) note(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

// cluster fills in the lock servers and their timing. Defaults that have changed since are written
// down, so that the cluster keeps its timing.
func (c *converter) cluster(top *section) {
	top.set("name", stringValue(c.conf.attr("name")))
	lock := top.add("lock_gulm")

	var servers []string
	for _, s := range c.conf.all("gulm", "lockserver") {
		servers = append(servers, s.attr("name"))
	}
	for _, gulm := range c.conf.all("gulm") { // older files have one attribute
		servers = append(servers, strings.FieldsFunc(gulm.attr("servers"), func(r rune) bool { return r == ',' || r == ' ' })...)
	}
	if len(servers) == 0 {
		for _, n := range c.conf.all("clusternodes", "clusternode") {
			servers = append(servers, n.attr("name"))
		}
		if len(servers) >= 3 {
			servers = servers[:3]
		} else {
			servers = servers[:min(len(servers), 1)]
		}
		c.note("no <lockserver> is there, since this cluster used another lock manager: the lock servers are now %s", strings.Join(servers, ", "))
	}
	lock.set("servers", namesValue(servers))

	set := map[string]string{"heartbeat_rate": secondsValue(oldHeartbeatRate).text}
	for _, gulm := range c.conf.all("gulm") {
		for _, a := range gulm.Attrs {
			set[a.Name.Local] = gulm.attr(a.Name.Local)
		}
	}
	delete(set, "servers")
	c.expiry(set)
	c.startDelay(set)
	for _, s := range lockSettings {
		text, ok := set[s.key]
		delete(set, s.key)
		number, err := strconv.ParseFloat(text, 64)
		switch {
		case !ok:
		case err != nil || math.IsNaN(number) || math.IsInf(number, 0):
			c.note("%s = %q is left out: it is not a number", s.key, text)
		case s.count != nil && number != math.Trunc(number):
			c.note("%s = %q is left out: it is not an integer", s.key, text)
		case s.seconds != nil:
			lock.set(s.key, floatValue(number))
		default:
			lock.set(s.key, intValue(int(number)))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		c.note("the attribute %s of <gulm> is left out", key)
	}
}

// nodes fills in all nodes with their fence methods.
func (c *converter) nodes(top *section) {
	for _, n := range c.conf.all("clusternodes", "clusternode") {
		name := n.attr("name")
		node := top.add(ident(name))

		if id := n.attr("nodeid"); id != "" {
			if number, err := strconv.ParseUint(id, 10, 16); err == nil && number > 0 {
				node.set("nodeid", intValue(int(number)))
			} else {
				c.note("nodeid = %q of %s is left out: it is not 1 to 65535", id, name)
			}
		}
		c.addresses(node.add("ip_interfaces"), n)

		fence := node.add("fence")
		for _, m := range n.all("fence", "method") {
			method := fence.add(ident(m.attr("name")))
			for _, d := range m.all("device") {
				setAttrs(method.add(c.deviceName(d.attr("name"))), d)
			}
		}
	}
}

// addresses fills in the address of a node's name, and those of its names in further networks.
func (c *converter) addresses(interfaces *section, n *element) {
	for i, host := range append([]*element{n}, n.all("altname")...) {
		name := host.attr("name")
		addr, err := c.resolve(name)
		if err != nil {
			addr = "ADDRESS"
			c.note("the address of %s is not known (%v): write it into %s", name, err, NodesFile)
		} else if i > 0 && strings.Contains(addr, ":") != strings.Contains(interfaces.items[0].val.text, ":") {
			c.note("the address of %s is used only if it has the family (IPv4 or IPv6) of the node's first one", name)
		}
		interfaces.set(fmt.Sprint("eth", i), stringValue(addr))
	}
}

// devices fills in the fence devices.
func (c *converter) devices(top *section) {
	for _, d := range c.conf.all("fencedevices", "fencedevice") {
		name := d.attr("name")
		if now := c.deviceName(name); now != name {
			c.note("the fence device %q is now called %q", name, now)
		}
		setAttrs(top.add(c.deviceName(name)), d)
	}
}

// deviceName returns the new name of a fence device. Devices whose names differ only in characters that
// names cannot have any more stay apart: one of them switches another machine.
func (c *converter) deviceName(name string) string {
	base, number := ident(name), 1
	for now := base; ; now = fmt.Sprintf("%s_%d", base, number) {
		if former, taken := c.former[now]; !taken || former == name {
			c.former[now] = name
			return now
		}
		number++
	}
}

// setAttrs adds the attributes of an element to a section, except its name.
func setAttrs(s *section, e *element) {
	for _, a := range e.Attrs {
		if a.Name.Local != "name" {
			s.set(a.Name.Local, stringValue(e.attr(a.Name.Local)))
		}
	}
}

// ident returns a name with "_" in the place of characters that names in the new files cannot have.
func ident(name string) string {
	return strings.Map(func(r rune) rune {
		if badNameRune(r) {
			return '_'
		}
		return r
	}, name)
}
