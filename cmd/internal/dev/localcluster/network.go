package localcluster

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
)

const (
	// A cluster has all addresses 127.N.x.y for one N from firstRange to 254.
	firstRange = 128
	ranges     = 255 - firstRange
	// Its ports are below those that Linux gives to outgoing connections, so a restarted server finds them free.
	firstPort = 20000
	ports     = 12000
	// hostsPerBlock is how many machines share the third number of their addresses.
	hostsPerBlock = 250

	claimPrefix = "@lock_gulmd/localcluster/"
)

// network is the addresses of one cluster. All its servers use the same ports.
type network struct {
	prefix           string // the first two numbers of every address
	core, raft, http int
	// claim is an abstract Unix socket that is named after prefix. It keeps other clusters out of the range, and
	// vanishes with this process. It is nil if the range is shared.
	claim net.Listener
}

// reserveNetwork finds a range of loopback addresses that no other cluster uses, and free ports in it.
func reserveNetwork() (*network, error) {
	var err error
	for _, i := range rand.Perm(ranges) {
		n := &network{prefix: fmt.Sprint("127.", firstRange+i)}
		if n.claim, err = net.Listen("unix", claimPrefix+n.prefix); err != nil {
			continue
		}
		n.core = firstPort + rand.IntN(ports)
		n.raft, n.http = n.core+1, n.core+2
		if err = n.checkPorts(); err == nil {
			return n, nil
		}
		n.release()
	}
	return nil, fmt.Errorf("no free range of loopback addresses: %w", err)
}

// Network is where a cluster listens.
type Network struct {
	// Prefix is the first two numbers of every address.
	Prefix string `json:"prefix"`
	// Port is the first of three.
	Port int `json:"port"`
}

// Network returns the value for Config.Resume.
func (c *Cluster) Network() Network { return Network{c.network.prefix, c.network.core} }

// resumeNetwork returns the addresses of an earlier cluster. Another one may have the range by now, but hardly the ports too.
func resumeNetwork(at Network) (*network, error) {
	n := &network{prefix: at.Prefix, core: at.Port, raft: at.Port + 1, http: at.Port + 2}
	if !net.ParseIP(n.ip(0)).IsLoopback() || at.Port < firstPort || at.Port >= firstPort+ports {
		return nil, fmt.Errorf("prefix %q with port %d is no address of a local cluster", at.Prefix, at.Port)
	}
	if err := n.checkPorts(); err != nil {
		return nil, err
	}
	n.claim, _ = net.Listen("unix", claimPrefix+n.prefix)
	return n, nil
}

// checkPorts tries one address: in a reserved range only a listener on all addresses can be in the way.
func (n *network) checkPorts() error {
	for _, port := range []int{n.core, n.raft, n.http} {
		l, err := net.Listen("tcp", hostPort(n.ip(0), port))
		if err != nil {
			return err
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	return nil
}

// ip returns the address of the machine with index i.
func (n *network) ip(i int) string {
	return fmt.Sprintf("%s.%d.%d", n.prefix, i/hostsPerBlock, i%hostsPerBlock+1)
}

func (n *network) release() {
	if n.claim != nil {
		_ = n.claim.Close() // fails only if it is closed already
	}
}

func hostPort(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }
