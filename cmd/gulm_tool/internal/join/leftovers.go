package join

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// localSettings is what join needs of lock_gulmd.toml and gulm_noded.toml.
type localSettings struct {
	DataDir       string `toml:"data_dir"`
	MembershipDir string `toml:"membership_dir"`
	CoreListen    string `toml:"core_listen"`
	RaftListen    string `toml:"raft_listen"`
	// Servers is a list, a string with commas, or nil.
	Servers any `toml:"servers"`
}

// readSettings reads a settings file in /etc/gulm, which may be missing. After an error the result has the defaults.
func (h *localHost) readSettings(name string) (localSettings, error) {
	var s localSettings
	text, err := content(h.file(name))
	if err == nil {
		err = toml.Unmarshal(host.DecodeText(text), &s)
	}
	s.DataDir, s.MembershipDir = h.path(cmp.Or(s.DataDir, "/var/lib/gulm")), h.path(cmp.Or(s.MembershipDir, "/var/lib/gulm-membership"))
	return s, err
}

// stateDirs returns the directories in which a lock server remembers its cluster.
func (h *localHost) stateDirs() (data, membership string) {
	s, _ := h.readSettings("lock_gulmd.toml") // the daemon's --check reports faults
	return s.DataDir, s.MembershipDir
}

func (h *localHost) adviceLeave() string {
	data, membership := h.stateDirs()
	return fmt.Sprintf("use this machine's bundle; to give it a new identity, first stop its services and empty %s, %s and %s", h.file(""), data, membership)
}

// configured reports whether the machine has the configuration of a role. A faulty one counts, so that it does not hold
// up a renewal.
func (h *localHost) configured(r *role) bool {
	if r.role == identity.Server {
		return slices.ContainsFunc(ccsFiles, func(name string) bool {
			_, err := os.Lstat(h.file(name))
			return err == nil
		})
	}
	s, err := h.readSettings(bundle.NodeSettings)
	return err != nil || s.Servers != nil
}

// checkNoData keeps a new lock server from resuming an earlier cluster, whose replicated configuration would take
// precedence over the bundle's.
func (h *localHost) checkNoData() error {
	data, membership := h.stateDirs()
	entries, err := os.ReadDir(data)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), ".") }) {
		return nil
	}
	return reject(fmt.Sprintf("if this server still belongs to the bundle's cluster, add --keep-data; if it was removed, or init was repeated, stop lock_gulmd and empty %s and %s", data, membership),
		"%s has the data of a lock server, which would take precedence over the bundle's configuration", data)
}

// checkServers keeps a new node daemon from using the lock servers of another cluster.
func (p *plan) checkServers() error {
	var offered localSettings
	if err := toml.Unmarshal(p.bundle.Files[bundle.NodeSettings], &offered); err != nil {
		return reject(adviceNewest, "the bundle's %s: %v", bundle.NodeSettings, err)
	}
	local, _ := p.readSettings(bundle.NodeSettings) // the daemon's --check reports faults
	ours, _ := serverAddresses(offered.Servers)
	theirs, hasNames := serverAddresses(local.Servers)
	path := p.file(bundle.NodeSettings)
	switch {
	case local.Servers == nil, slices.ContainsFunc(theirs, func(a netip.AddrPort) bool { return slices.Contains(ours, a) }):
	case hasNames: // an image may resolve them differently
		p.warn("%s keeps servers = %v: check that they are among this cluster's lock servers %v", path, local.Servers, ours)
	default:
		return reject("remove that setting, or add one of these addresses to it", "%s has servers = %v, but this cluster's lock servers are %v", path, local.Servers, ours)
	}
	return nil
}

// serverAddresses returns the IP addresses in the setting servers, and whether it also has host names.
func serverAddresses(setting any) (addresses []netip.AddrPort, hasNames bool) {
	items, isList := setting.([]any)
	if !isList {
		items = []any{setting}
	}
	for _, item := range items {
		for _, text := range host.SplitEndpoint(fmt.Sprint(item)) {
			text = strings.TrimSpace(text)
			if _, _, err := net.SplitHostPort(text); err != nil {
				text = net.JoinHostPort(strings.Trim(text, "[]"), fmt.Sprint(tool.DefaultPort))
			}
			if a, err := netip.ParseAddrPort(text); err == nil {
				addresses = append(addresses, a)
			} else {
				hasNames = true
			}
		}
	}
	return addresses, hasNames
}

// warnDisabled names the units of joined roles that are disabled although the bundle gives the machine that role. They
// stay so: it may be on purpose.
func (p *plan) warnDisabled() {
	systemctl, err := findProgram("systemctl", "")
	if err != nil || p.noServices {
		return
	}
	for _, r := range p.roles {
		if !r.joined || !r.offered || p.control(systemctl, "is-enabled", r.unit) == nil {
			continue
		}
		remedy := `run "systemctl enable --now ` + r.unit + `"`
		if r.role == identity.Server {
			data, membership := p.stateDirs()
			remedy += fmt.Sprintf("; if this server was removed and added again, instead delete %s, empty %s and %s, and repeat join", p.file("*.ccs"), data, membership)
		}
		p.warn("%s is not enabled, and join has not started it: %s", r.unit, remedy)
	}
}
