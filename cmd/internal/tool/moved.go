package tool

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/settings"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
)

// acceptedLimit bounds the wait for the lock server's data directory: status must work while that disk hangs.
const acceptedLimit = time.Second

// Remembered returns what the node daemon with its settings in dir has recorded about the lock servers of a cluster.
func Remembered(dir, cluster string) settings.KnownServersRecord {
	var servers []string
	stateDir := host.NodeStateDir
	// The search for the node's certificate reports a faulty file.
	_ = settings.Peek(filepath.Join(dir, nodeSettings), []settings.Key{{Name: "servers", To: &servers}, {Name: "state_dir", To: &stateDir}})
	if len(servers) == 0 {
		return settings.KnownServersRecord{}
	}
	for i, host := range servers {
		servers[i], _ = new(Cluster).addPort(strings.TrimSpace(host)) // a faulty one fits no record
	}
	return settings.PeekKnownServers(fromRoot(stateDir), cluster, servers)
}

// listRemembered is listFrom for a record. It changes nothing unless a server of the recorded cluster answers.
func (c *Cluster) listRemembered(r settings.KnownServersRecord) bool {
	before := c.listed
	found := c.listIf(r.Servers, func(reply *gulmv1.LocateReply) bool { return transport.IsOfCluster(reply, r.ClusterID) })
	if !found {
		c.listed = before
	}
	return found
}

// followDaemons asks for the list of lock servers if this machine's daemons know other addresses than the .ccs files in dir.
func (c *Cluster) followDaemons(dir string) {
	var addresses []string
	for _, s := range c.configured() {
		addresses = append(addresses, s.Address)
	}
	isNew := func(a string) bool { return !slices.Contains(addresses, a) }
	accepted, remembered := c.acceptedAddresses(dir), Remembered(dir, c.Name)
	if !slices.ContainsFunc(slices.Concat(accepted, remembered.Servers), isNew) {
		return
	}
	if !c.listFrom(append(accepted, addresses...)) && !c.listRemembered(remembered) {
		c.listed = nil
	}
}

// acceptedAddresses returns those in the replicated configuration of the lock server with its settings in dir, if there is one.
func (c *Cluster) acceptedAddresses(dir string) (addresses []string) {
	if files, _ := daemonFiles(dir, serverSettings, "server"); files.Cert == "" || c.env.Accepted == nil {
		return nil
	}
	dataDir := "/var/lib/gulm"
	_ = settings.Peek(filepath.Join(dir, serverSettings), []settings.Key{{Name: "data_dir", To: &dataDir}}) // as in Remembered
	config := timing.CallWithin(acceptedLimit, nil, func() *ccs.Config {
		accepted, _ := c.env.Accepted(dir, fromRoot(dataDir)) // the files remain
		return accepted
	})
	if config == nil || config.Name != c.Name {
		return nil
	}
	for _, s := range config.Servers() {
		addresses = append(addresses, s.CoreAddr)
	}
	return addresses
}
